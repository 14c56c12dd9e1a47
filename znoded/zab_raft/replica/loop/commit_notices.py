"""Decides whether the leader announces a commit in a separate message (a notice) or with the next entries.

After an idle moment, all followers are notified at once. While commits come in quick succession, only followers that
forward writes are. The rest learn of the commit with the next entries, or after at most `PERIOD_S`.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import NamedTuple

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.progress import Mode, Progress
from znoded.zab_raft.replica.driver import Driver

#: The time allowed for a removal's commit notice to be sent, and the longest wait for a slow removed member.
SEND_S, MAX_HOLD_S = 0.005, 0.5
#: The longest delay of a commit notice.
PERIOD_S = 0.002
#: A follower that forwarded a write within this time is assumed to be waiting for the commit.
WAITING_S = 0.1


class CommitNotices:
    """If `delays` is set, tells followers of new commits up to `PERIOD_S` late, unless they await a write of theirs."""

    def __init__(self, node: Node, driver: Driver, delays: bool) -> None:
        self._reactor = driver.reactor
        self._node = node
        self._driver = driver
        self._delays = delays
        self._forwarded_s: dict[int, float] = {}
        self._delayed: set[int] = set()
        self._is_in_period = False
        #: When all followers were last notified.
        self._notified_s = -inf

    def forwarded(self, member: int) -> None:
        """Record that a follower forwarded writes. It is waiting for them, so it is told of commits without delay."""
        self._forwarded_s[member] = self._reactor.seconds()
        if member in self._delayed:
            self._delay(self._delayed - {member})

    def schedule(self) -> None:
        """After a commit, choose the idle followers that are told of it later. Call before taking Raft's output."""
        if self._is_in_period or not self._delays or len(self._node.progress) <= 1:
            return
        now_s = self._reactor.seconds()
        if now_s >= self._notified_s + PERIOD_S:
            self._notified_s = now_s
            return
        self._forwarded_s = {member: at_s for member, at_s in self._forwarded_s.items() if at_s > now_s - WAITING_S}
        if delayed := self._node.progress.keys() - self._forwarded_s.keys() - {self._node.id}:
            self._is_in_period = True
            self._delay(delayed)
            self._reactor.callLater(self._notified_s + PERIOD_S - now_s, self._end_period)

    def _end_period(self) -> None:
        if self._driver.failed:
            return
        self._delay(set())
        self._driver.run_once()
        self._is_in_period, self._notified_s = False, self._reactor.seconds()

    def _delay(self, members: set[int]) -> None:
        self._delayed = members
        self._node.delay_commit_notices(members)


class Removal(NamedTuple):
    """A log entry that removes `members` from the cluster, by its term and index."""

    term: int
    entry_index: int
    members: frozenset[int]


class RemovalNotice:
    """Delays applying a member's removal at the leader until that member has been told that the entry is committed.

    Applying the entry closes the connection to the member, where the client that requested the removal may be waiting.
    """

    def __init__(self, node: Node, driver: Driver, connected: Callable[[int], bool]) -> None:
        self._reactor = driver.reactor
        self._node = node
        self._driver = driver
        self._connected = connected
        self._removal: Removal | None = None
        self._until_s = inf

    def proposed(self, removal: Removal) -> None:
        """Note a proposed removal of members, so that `holds` can delay it. All earlier entries must be applied."""
        if self._listeners(removal):
            self._removal, self._until_s = removal, inf

    def holds(self) -> bool:
        """Return whether to delay applying a member's removal until it knows of the commit. Polled at every tick."""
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
