"""This version makes the same of a log as the last release. `make replay` tries more logs."""

import pytest

from tests.contract.upgrade.conftest import COMMITS, LAST
from tests.methods.replay.compare import differences, logs_of, release

pytestmark = pytest.mark.tier("releases")


#: Writes with no feature, with ACLs, with quotas and tenants, with limits, and with all of them.
SEEDS = (0, 1, 6, 8, 15)


@pytest.fixture
def last_release():
    with release(COMMITS[LAST]) as level_and_replays:
        yield level_and_replays


@pytest.mark.tier("ci")
def test_state_replies_and_events_are_those_of_the_last_release(last_release):
    level, replays = last_release
    assert differences(logs_of(SEEDS, level), replays[:1]) == []


def test_a_release_that_does_otherwise_is_reported_with_the_part_and_both_values(last_release):
    level, (replay, _) = last_release
    with (replay.source / "znoded/tree/tree.py").open("a") as source:
        source.write("del CLIENT_OPS[Op.DELETE]\nCLIENT_OPS[Op.DELETE] = lambda *arguments: b'not deleted'\n")
    logs = {name: log[:100] for name, log in logs_of([1], level).items() if name.startswith("writes")}
    (report,) = differences(logs, [replay])
    assert "reply and events at" in report
    assert "stored nodes at" in report
    assert "not deleted" in report
