"""A member that is slower than the others has a fault; one that is as slow as they are has none."""

from __future__ import annotations

from types import SimpleNamespace

import pytest

from znoded.zab_raft.core.pace import Pace
from znoded.zab_raft.replica.leadership.health import DiskMonitor, StallDetector

ELECTION_TICKS = 10
WRITE_TICKS = 10 * ELECTION_TICKS


def verdicts(commit_ticks, writes=1):
    """What is found during the last of so many writes, each `WRITE_TICKS` here and `commit_ticks` at a quorum."""
    pace = Pace(ELECTION_TICKS)
    disk, stalls = DiskMonitor(ELECTION_TICKS), StallDetector(ELECTION_TICKS, lambda then: None)
    for index in range(1, writes + 1):
        found, write = set(), object()
        for tick in range(WRITE_TICKS):
            committed = index - (tick < commit_ticks)
            raft = SimpleNamespace(pace=pace, confirmed_index=0)
            node = SimpleNamespace(applied_index=index - 1, committed_index=committed, last_index=index, raft=raft)
            pace.tick(committed, index)
            disk.tick(write, pace)
            stalls.tick(node, True)
            now = {"hangs": disk.hangs, "hands over": disk.is_time_to_hand_over, "stalled": stalls.is_stalled}
            found |= {name for name, holds in now.items() if holds}
    return found


def test_the_only_slow_disk_is_a_fault():
    assert verdicts(commit_ticks=0, writes=3) == {"hangs", "hands over", "stalled"}


@pytest.mark.parametrize("commit_ticks", [WRITE_TICKS // 2, WRITE_TICKS])
def test_a_disk_that_is_about_as_slow_as_the_quorum_is_none(commit_ticks):
    assert verdicts(commit_ticks) <= {"hangs"}  # nobody knows yet that the first write will end
    assert verdicts(commit_ticks, writes=2) == set()


def test_a_member_that_does_not_hear_of_the_commit_finds_out_by_a_read():
    stalls = StallDetector(ELECTION_TICKS, lambda then: None)
    raft = SimpleNamespace(pace=Pace(ELECTION_TICKS), confirmed_index=9)
    for _ in range(WRITE_TICKS):
        stalls.tick(SimpleNamespace(applied_index=1, committed_index=1, last_index=2, raft=raft), True)
    assert stalls.is_stalled
