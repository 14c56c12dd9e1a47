"""Decides which connections `znoded rebalance` closes next, and when it gives up. No I/O.

A server cannot redirect a client: the client picks the next address in its own list. So each step closes a few
connections at the overloaded members, and the next step is planned from where those clients reconnected.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

#: Session categories, by what the session holds. Sessions of an earlier category are moved first.
HOLDS = ("nothing", "ephemerals", "locks")
#: A session with this score is no longer moved. Each close adds 1, and a reconnect to the same member adds 1 more.
MAX_SCORE = 3
FIRST_STEP = 2
#: A run is stuck after this many closes per other member without progress, spread over at least STUCK_STEPS steps.
STUCK_CLOSES = 10
STUCK_STEPS = 3


class Load(NamedTuple):
    """A member's connection count, and some sessions that could be disconnected from it.

    `movable` maps each session, in random order, to what it holds: "nothing", "ephemerals" or "locks".
    """

    connections: int
    movable: Mapping[str, str]


def excess(counts: Mapping[int, int], tolerance: float) -> dict[int, int]:
    """Return how many connections should leave each overloaded member; empty if the counts are balanced.

    Counts are balanced if they differ by at most 1, or by at most `tolerance` times their mean.
    """
    if not counts:
        return {}
    mean, fullest = sum(counts.values()) / len(counts), max(counts.values())
    if fullest - min(counts.values()) <= max(1, tolerance * mean):
        return {}
    level = min(math.ceil(mean), fullest - 1)
    over = {number: count - level for number, count in counts.items() if count > level}
    # If no member is above the rounded-up mean, move only as many connections as the emptiest members lack.
    lacking = sum(max(0, math.floor(mean) - count) for count in counts.values())
    return over if fullest > math.ceil(mean) else shares(over, lacking)


def shares(wanted: Mapping[int, int], limit: int) -> dict[int, int]:
    """Return how many connections to close per member: at most its `wanted`, and `limit` in all. Largest go first."""
    left, taken = Counter(wanted), Counter[int]()
    for _ in range(min(limit, left.total())):
        ((number, _count),) = left.most_common(1)
        left[number] -= 1
        taken[number] += 1
    return dict(taken)


class Plan:
    """Chooses the ZooKeeper connections that one rebalance run closes. Call `next_step` and `record_step` in turn."""

    def __init__(self, tolerance: float, max_step_size: int, spares_ephemerals: bool) -> None:
        #: Underloaded members to which no client has reconnected. Further balancing ignores these members.
        self.unreached: set[int] = set()
        self.closed_count = self.bounced_count = 0
        self.tolerance = tolerance
        self.max_step_size = max_step_size
        self._holds = HOLDS[:1] if spares_ephemerals else HOLDS
        self._step_size = min(FIRST_STEP, max_step_size)
        self._scores = Counter[str]()
        self._bounced: set[str] = set()
        self._reached: set[int | None] = set()
        self._best: dict[frozenset[int], float] = {}
        self._stuck_closes = self._stuck_steps = 0

    def next_step(self, loads: Mapping[int, Load]) -> dict[str, int]:
        """Return the sessions to disconnect next, each with its member's number; empty if nothing more can be done."""
        counts = {number: load.connections for number, load in loads.items() if number not in self.unreached}
        if not (over := excess(counts, self.tolerance)):
            return {}
        mean = sum(counts.values()) / len(counts)
        self._note_progress(counts, mean)
        offered = {number: self._candidates(loads[number].movable)[:count] for number, count in over.items()}
        step = shares({number: len(sessions) for number, sessions in offered.items()}, self._step_size)
        is_stuck = self._stuck_closes >= STUCK_CLOSES * (len(counts) - 1) and self._stuck_steps >= STUCK_STEPS
        if step and not is_stuck:
            return {session: number for number, count in step.items() for session in offered[number][:count]}
        unreached = {number for number, count in counts.items() if count < mean} - self._reached
        if not (unreached and self.closed_count):
            return {}
        self.unreached |= unreached
        self._scores = Counter({each: self._scores[each] for each in self._bounced})
        return self.next_step(loads)

    def record_step(self, step: Mapping[str, int], back: Mapping[str, int | None]) -> None:
        """Record where clients went after a round of disconnects. `step` maps each session to its former member.

        `back` maps it to its new member, or None for a proxy. A session that is not in `back` had already disconnected.
        """
        self._stuck_steps += 1
        self.closed_count += len(back)
        for session, source in step.items():
            self._scores[session] += 1
            # Clients that keep returning to the same member must not make the whole run look stuck.
            self._stuck_closes += session not in self._bounced
            if session in back and back[session] == source:
                self._scores[session] += 1
                self._bounced.add(session)
                self.bounced_count += 1
            elif session in back:
                self._reached.add(back[session])

    def _note_progress(self, counts: Mapping[int, int], mean: float) -> None:
        """If the balance is the best so far, close twice as many connections per round, and postpone giving up."""
        spread, members = sum((count - mean) ** 2 for count in counts.values()), frozenset(counts)
        if spread < self._best.get(members, math.inf):
            if members in self._best:
                self._step_size = min(2 * self._step_size, self.max_step_size)
            self._best[members] = spread
            self._stuck_closes = self._stuck_steps = 0

    def _candidates(self, movable: Mapping[str, str]) -> Sequence[str]:
        allowed = [each for each, holds in movable.items() if holds in self._holds and self._scores[each] < MAX_SCORE]
        return sorted(allowed, key=lambda each: (HOLDS.index(movable[each]), self._scores[each]))
