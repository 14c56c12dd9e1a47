"""Which connections `znoded rebalance` closes next, and when it gives up. No I/O.

A server cannot tell a client where to go: the client takes the next address of its own list. So each step closes a few
connections at the members that have too many, and the next step starts from where they went.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from typing import NamedTuple

#: What a session may hold, in the order in which sessions are moved.
HOLDS = ("nothing", "ephemerals", "locks")
#: A session is left alone at this score. A close counts one, and a return to the same member one more.
SCORE_MOST = 3
FIRST_STEP = 2
#: The spread has stopped shrinking after so many closes for each other member, in at least so many steps.
VAIN_CLOSES = 10
VAIN_STEPS = 3


class Load(NamedTuple):
    """One member. `movable` has what some of its sessions hold, in random order."""

    connections: int
    movable: Mapping[str, str]


def excess(counts: Mapping[int, int], tolerance: float) -> dict[int, int]:
    """How many connections should leave each member that has too many; empty if the counts are even.

    They are if they differ by at most one, or by the part `tolerance` of their mean.
    """
    if not counts:
        return {}
    mean, fullest = sum(counts.values()) / len(counts), max(counts.values())
    if fullest - min(counts.values()) <= max(1, tolerance * mean):
        return {}
    level = min(math.ceil(mean), fullest - 1)
    over = {number: count - level for number, count in counts.items() if count > level}
    # If the fullest have the mean, rounded up, no more need to leave than the emptiest lack.
    lacking = sum(max(0, math.floor(mean) - count) for count in counts.values())
    return over if fullest > math.ceil(mean) else shares(over, lacking)


def shares(wanted: Mapping[int, int], most: int) -> dict[int, int]:
    """At most `most` of what is wanted for each member, always from the one for which most is left."""
    left, taken = Counter(wanted), Counter[int]()
    for _ in range(min(most, left.total())):
        ((number, _count),) = left.most_common(1)
        left[number] -= 1
        taken[number] += 1
    return dict(taken)


class Plan:
    """One run, for the connections of ZooKeeper clients. Call `next_step`, and `moved` after each step."""

    def __init__(self, tolerance: float, step_most: int, spares_ephemerals: bool) -> None:
        #: The members to which no client came although they have too few. The others are balanced without them.
        self.unreached: set[int] = set()
        self.closed_count = self.bounced_count = 0
        self.tolerance = tolerance
        self.step_most = step_most
        self._holds = HOLDS[:1] if spares_ephemerals else HOLDS
        self._step_size = min(FIRST_STEP, step_most)
        self._scores = Counter[str]()
        self._bounced: set[str] = set()
        self._reached: set[int | None] = set()
        self._best: dict[frozenset[int], float] = {}
        self._vain_closes = self._vain_steps = 0

    def next_step(self, loads: Mapping[int, Load]) -> dict[str, int]:
        """The sessions to close, each with its member; empty if nothing more can be done."""
        counts = {number: load.connections for number, load in loads.items() if number not in self.unreached}
        if not (over := excess(counts, self.tolerance)):
            return {}
        mean = sum(counts.values()) / len(counts)
        self._note_progress(counts, mean)
        offered = {number: self._in_order(loads[number].movable)[:count] for number, count in over.items()}
        step = shares({number: len(sessions) for number, sessions in offered.items()}, self._step_size)
        is_stuck = self._vain_closes >= VAIN_CLOSES * (len(counts) - 1) and self._vain_steps >= VAIN_STEPS
        if step and not is_stuck:
            return {session: number for number, count in step.items() for session in offered[number][:count]}
        unreached = {number for number, count in counts.items() if count < mean} - self._reached
        if not (unreached and self.closed_count):
            return {}
        self.unreached |= unreached
        self._scores = Counter({each: self._scores[each] for each in self._bounced})
        return self.next_step(loads)

    def moved(self, step: Mapping[str, int], back: Mapping[str, int | None]) -> None:
        """`back` has the member to which each session came, or None for a proxy. The others had left by themselves."""
        self._vain_steps += 1
        self.closed_count += len(back)
        for session, source in step.items():
            self._scores[session] += 1
            self._vain_closes += session not in self._bounced  # a few such clients must not hide all the others
            if session in back and back[session] == source:
                self._scores[session] += 1
                self._bounced.add(session)
                self.bounced_count += 1
            elif session in back:
                self._reached.add(back[session])

    def _note_progress(self, counts: Mapping[int, int], mean: float) -> None:
        """Steps grow only while they help."""
        spread, members = sum((count - mean) ** 2 for count in counts.values()), frozenset(counts)
        if spread < self._best.get(members, math.inf):
            if members in self._best:
                self._step_size = min(2 * self._step_size, self.step_most)
            self._best[members] = spread
            self._vain_closes = self._vain_steps = 0

    def _in_order(self, movable: Mapping[str, str]) -> Sequence[str]:
        allowed = [each for each, holds in movable.items() if holds in self._holds and self._scores[each] < SCORE_MOST]
        return sorted(allowed, key=lambda each: (HOLDS.index(movable[each]), self._scores[each]))
