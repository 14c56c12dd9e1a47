"""When a leader hands over because of packet loss. `make partitions` has it happen with real packets."""

from __future__ import annotations

from types import SimpleNamespace

from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.core.raft import Role
from znoded.zab_raft.replica.leadership.handover import (
    GOOD_ELECTIONS,
    PAUSE_ELECTIONS,
    TRYING_ELECTIONS,
    LossyLeader,
)

ELECTION_TICKS = 10


class Bench:
    def __init__(self):
        self._lossy, self._tries = set(), []
        self._leader = LossyLeader(ELECTION_TICKS, lambda: self._lossy, lambda: self._tries.append(None))

    def tries(self, elections, lossy=(), role=Role.LEADER):
        self._lossy, self._tries = set(lossy), []
        for _ in range(elections * ELECTION_TICKS):
            self._leader.tick(SimpleNamespace(role=role, configuration=Configuration.of([1, 2, 3, 4, 5])))
        return len(self._tries)


def test_a_leader_with_a_quorum_of_good_links_stays():
    assert Bench().tries(100, {4, 5}) == 0


def test_one_without_tries_a_few_times_and_then_pauses():
    bench = Bench()
    assert bench.tries(GOOD_ELECTIONS) == 0
    assert bench.tries(PAUSE_ELECTIONS, {3, 4, 5}) == TRYING_ELECTIONS
    assert bench.tries(1, {3, 4, 5}) == 1


def test_one_that_was_elected_under_loss_stays():
    bench = Bench()
    bench.tries(GOOD_ELECTIONS)
    assert bench.tries(1, {2, 3, 4, 5}, Role.FOLLOWER) == 0
    bench.tries(GOOD_ELECTIONS - 1)
    assert bench.tries(100, {2, 3, 4, 5}) == 0
