"""When a leader tells a follower of a commit in a message of its own, and when the next entries carry it.

A commit after a quiet moment is told to all at once. While commits follow each other closely, only the followers that
forward writes are told at once. The others learn of it with the next entries, or at the end of the period.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import NamedTuple

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.progress import Mode, Progress
from znoded.zab_raft.replica.driver import Driver

#: The time that the notice of a removal has to leave, and the longest that a slow member is waited for.
SEND_S, MAX_HOLD_S = 0.005, 0.5
#: No notice waits longer.
PERIOD_S = 0.002
#: A follower that forwarded a write so recently is taken to wait for its commit.
WAITING_S = 0.1


class CommitNotices:
    """Unless `delays` are on, every notice is sent at once."""

    def __init__(self, node: Node, driver: Driver, delays: bool) -> None:
        self._reactor = driver.reactor
        self._node = node
        self._driver = driver
        self._delays = delays
        self._forwarded_s: dict[int, float] = {}
        self._delayed: set[int] = set()
        self._is_in_period = False
        self._committed = 0
        #: When all followers were last told.
        self._told_s = -inf

    def forwarded(self, member: int) -> None:
        """The follower sent commands for this leader to propose."""
        self._forwarded_s[member] = self._reactor.seconds()
        if member in self._delayed:
            self._delay(self._delayed - {member})

    def turn(self) -> None:
        """Decide about the notices of a new commit, before the core sends them."""
        committed = self._node.raft.log.committed
        if committed == self._committed:
            return
        self._committed = committed
        if self._is_in_period or not self._delays or len(self._node.progress) <= 1:
            return
        now_s = self._reactor.seconds()
        if now_s >= self._told_s + PERIOD_S:
            self._told_s = now_s
            return
        self._forwarded_s = {member: at_s for member, at_s in self._forwarded_s.items() if at_s > now_s - WAITING_S}
        if delayed := self._node.progress.keys() - self._forwarded_s.keys() - {self._node.id}:
            self._is_in_period = True
            self._delay(delayed)
            self._reactor.callLater(self._told_s + PERIOD_S - now_s, self._end_period)

    def _end_period(self) -> None:
        if self._driver.failed:
            return
        self._delay(set())
        self._driver.turn()
        self._is_in_period, self._told_s = False, self._reactor.seconds()

    def _delay(self, members: set[int]) -> None:
        self._delayed = members
        self._node.delay_commit_notices(members)


class Removal(NamedTuple):
    """The entry at `entry_index`, proposed in `term`, removes these members."""

    term: int
    entry_index: int
    members: frozenset[int]


class RemovalNotice:
    """Delays the application of a removal at the leader, until the removed members were sent its commit.

    The leader closes their connections when it applies the entry, and the client that asked may wait at one of them.
    """

    def __init__(self, node: Node, driver: Driver, connected: Callable[[int], bool]) -> None:
        self._reactor = driver.reactor
        self._node = node
        self._driver = driver
        self._connected = connected
        self._removal: Removal | None = None
        self._until_s = inf

    def proposed(self, removal: Removal) -> None:
        """Everything before the entry is applied."""
        if self._listeners(removal):
            self._removal, self._until_s = removal, inf

    def holds(self) -> bool:
        """Whether the next committed entry has to wait. Each turn of the loop asks, and each tick takes a turn."""
        if (removal := self._removal) is None:
            return False
        now_s = self._reactor.seconds()
        if self._node.leading_term != removal.term or now_s >= self._until_s:
            self._removal = None
            return False
        self._until_s = min(self._until_s, now_s + MAX_HOLD_S)
        is_sent = all(_was_sent(progress, removal.entry_index) for progress in self._listeners(removal))
        if is_sent and now_s + SEND_S < self._until_s:
            self._until_s = now_s + SEND_S
            self._reactor.callLater(SEND_S, self._driver.wake)
        return True

    def _listeners(self, removal: Removal) -> list[Progress]:
        return [
            progress
            for member, progress in self._node.progress.items()
            if member in removal.members and self._connected(member) and not progress.is_silent
        ]


def _was_sent(progress: Progress, index: int) -> bool:
    return progress.mode is Mode.REPLICATE and progress.next_index > index and not progress.lacks_commit(index)
