"""A read over HTTP waits until the leader has confirmed that this process is up to date."""

from types import SimpleNamespace

import pytest
from twisted.internet.task import Clock

from tests.admin.harness import Admin
from tests.tree.past import kept
from znoded.admin.routes.znodes import Znodes
from znoded.api.reads import LEADER_TIMEOUT_S, RETRY_S, Reads


@pytest.fixture
def follower():
    follower = SimpleNamespace(serving=True, rejects_clients=False, rounds=[], clock=Clock(), world=kept()[0])
    reads = Reads(follower.world.raw, follower, SimpleNamespace(confirm=follower.rounds.append), follower.clock)
    follower.admin = Admin(Znodes(reads), clock=follower.clock)
    return follower


@pytest.mark.parametrize("names_revision", [False, True])
def test_a_read_asks_again_after_a_failed_round_and_sees_what_was_applied_meanwhile(follower, names_revision):
    writer = follower.world.session(7)
    revision = follower.world.raw.zxid + 1
    client = follower.admin.send("/znode?path=/new" + f"&revision={revision}" * names_revision)
    follower.rounds.pop()(False)
    follower.clock.pump([0, RETRY_S, 0])
    assert not client.is_answered
    writer.create(b"/new")
    follower.rounds.pop()(True)
    follower.clock.advance(0)
    status, answer = client.answer()
    assert (status, answer["revision"]) == (200, revision)


def test_a_read_fails_if_the_leader_is_silent(follower):
    client = follower.admin.send("/znode?path=/")
    follower.clock.pump([0, LEADER_TIMEOUT_S - 0.5, 0])
    assert not client.is_answered
    follower.clock.pump([0.5, 0])
    follower.rounds.pop()(True)
    assert client.answer()[0] == 503


def test_a_confirmed_read_fails_if_the_process_has_stopped_serving_meanwhile(follower):
    client = follower.admin.send("/znode?path=/")
    follower.serving = False
    follower.rounds.pop()(True)
    follower.clock.pump([0, LEADER_TIMEOUT_S, 0])
    assert client.answer()[0] == 503
