"""The durations of commits and elections."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any

from twisted.internet.task import Clock

from znoded.zab_raft.core.messages import NOBODY
from znoded.zab_raft.replica.timings import Timings


def ready(entries: range) -> Any:
    return SimpleNamespace(snapshot=None, entries=[SimpleNamespace(index=index) for index in entries])


def test_each_entry_is_timed_from_its_append_and_a_replaced_one_is_not() -> None:
    clock = Clock()
    timings = Timings(clock.seconds)
    timings.appended(ready(range(1, 4)))
    timings.appended(ready(range(4, 9)))
    clock.advance(1)
    timings.appended(ready(range(4, 6)))
    timings.committed(3)
    clock.advance(2)
    timings.committed(5)
    assert (timings.commits.count, timings.commits.sum_s) == (5, 3 * 1 + 2 * 2)


def test_an_election_lasts_from_the_loss_of_one_leader_to_the_next() -> None:
    clock = Clock()
    timings = Timings(clock.seconds)
    for leader, term in ((1, 1), (NOBODY, 1), (NOBODY, 2), (2, 2)):
        timings.leader_seen(leader, term)
        clock.advance(1)
    assert (timings.leader_changes, timings.elections.count, timings.elections.max_s) == (1, 2, 2)


def test_the_same_leader_heard_again_is_no_change() -> None:
    timings = Timings(Clock().seconds)
    for leader in (1, NOBODY, 1):
        timings.leader_seen(leader, 1)
    assert (timings.leader_changes, timings.elections.count, timings.leaderless_count) == (0, 1, 2)
