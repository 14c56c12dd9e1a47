"""A restart delays the end of the history's retention by at most the assumed skew between clocks."""

import pytest

from tests.server.harness import ServerHarness, create
from znoded.net.reactor.interface import wall_ms
from znoded.server.monitors import housekeeping
from znoded.tree.ages import SKEW_MS

HOUR_MS = 3_600_000
WEEK_MS = 7 * 24 * HOUR_MS


@pytest.mark.parametrize(
    ("is_standalone", "down_ms", "step_ms", "expires"),
    [
        (True, WEEK_MS - HOUR_MS, 0, False),
        (True, WEEK_MS + HOUR_MS, 0, True),
        (False, WEEK_MS + SKEW_MS - HOUR_MS, 0, False),
        (False, WEEK_MS + SKEW_MS + HOUR_MS, 0, True),
        (True, 0, 10 * WEEK_MS, False),
        (False, 0, 10 * WEEK_MS, False),
    ],
)
def test_the_time_before_a_start_counts_and_a_later_step_of_the_clock_does_not(
    monkeypatch, is_standalone, down_ms, step_ms, expires
):
    server = ServerHarness()
    server.client().send(create(1, b"/a"))
    server.replica.commit()
    server.member._housekeeping.stop()
    server.replica.standalone = is_standalone
    monkeypatch.setattr(housekeeping, "wall_ms", lambda: wall_ms() + down_ms)
    server.member._housekeeping.start()
    monkeypatch.setattr(housekeeping, "wall_ms", lambda: wall_ms() + down_ms + step_ms)
    server.clock.advance(0.2)
    assert server.member.tree.history.oldest == (server.member.tree.zxid if expires else 0)


def test_a_quiet_trees_history_is_checked_once_a_second_and_a_changing_one_at_each_tick(monkeypatch):
    server, checks = ServerHarness(), []
    client = server.client()
    server.clock.pump([housekeeping.DELAYS_CHECK_S] * 5)
    monkeypatch.setattr(type(server.member.tree.history), "expire", lambda *_: checks.append(server.clock.seconds()))
    server.clock.pump([housekeeping.DELAYS_CHECK_S] * 10)
    assert len(set(checks)) == 2
    checks.clear()
    for xid in range(1, 6):
        client.send(create(xid, b"/%d" % xid))
        server.replica.commit()
        server.clock.advance(housekeeping.DELAYS_CHECK_S)
    assert len(set(checks)) == 5
