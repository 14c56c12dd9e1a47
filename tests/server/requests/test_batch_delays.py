"""One key switches off the batching delays and the scheduler policy, and metrics show both."""

from __future__ import annotations

import os

import pytest

from tests.member.follower import FollowerHarness
from tests.server.harness import ServerHarness, ping
from znoded.common.metrics.metric import monitor_values
from znoded.config import parse
from znoded.member.replication import replica_options
from znoded.server.requests import read_coalescing


@pytest.fixture
def policies(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The policies that the thread was given, after the one that it began with. Two connections are a burst."""
    given = [os.SCHED_OTHER]
    monkeypatch.setattr(os, "sched_getscheduler", lambda _pid: given[-1])
    monkeypatch.setattr(os, "sched_setscheduler", lambda _pid, policy, _param: given.append(policy))
    monkeypatch.setattr(read_coalescing, "BURST_CONNECTIONS", 2)
    return given


def poll_a_burst(server: ServerHarness) -> None:
    server.member.poller._serve([(client.connection, ping()) for client in (server.client(), server.client())])


def test_under_load_the_rest_and_the_policy_are_in_the_metrics(policies: list[int]) -> None:
    server = FollowerHarness()
    assert monitor_values(server.member.words.server.metrics())["sched_batch"] == 0
    poll_a_burst(server)
    assert policies[-1] == os.SCHED_BATCH
    assert monitor_values(server.member.words.server.metrics())["sched_batch"] == 1
    delays = [each for each in server.member.words.server.metrics() if each.name == "batch_delay_seconds"]
    assert {each.labels["kind"]: each.value > 0 for each in delays} == {"poll": True, "read": False, "write": False}


def test_switched_off_nothing_rests_and_the_scheduler_is_never_called(policies: list[int]) -> None:
    server = FollowerHarness(batch_delays=False)
    poll_a_burst(server)
    assert policies == [os.SCHED_OTHER]
    assert not any(each.value for each in server.member.words.server.metrics() if each.name == "batch_delay_seconds")
    assert not server.member.gate._delays


@pytest.mark.parametrize("batch_delays", [True, False])
def test_the_replica_gets_the_key(batch_delays: bool) -> None:
    assert replica_options(parse({"batch_delays": batch_delays})).batch_delays is batch_delays
