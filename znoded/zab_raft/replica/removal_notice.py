"""A removed member learns that its removal is committed before the leader disconnects it.

The leader commits the removal without that member, and closes the connection when it applies the entry. The client that
asked may be connected there and wait for its answer. So the leader applies the entry a moment later than the others.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from znoded.zab_raft.core.node import Node
from znoded.zab_raft.core.progress import Mode, Progress
from znoded.zab_raft.replica.driver import Driver

#: How often the leader checks. It is also the time that the commit notice has to leave.
POLL_S = 0.005
#: After the commit, a slow member is not waited for longer than this many polls.
MAX_POLLS = 100


class Removal(NamedTuple):
    """The entry at `entry_index`, proposed in `term`, removes these members."""

    term: int
    entry_index: int
    members: frozenset[int]


class RemovalNotice:
    """Delays the application of a removal at the leader, until the removed members were sent its commit."""

    def __init__(self, node: Node, driver: Driver, connected: Callable[[int], bool]) -> None:
        self._reactor = driver.reactor
        self._node = node
        self._driver = driver
        self._connected = connected

    def proposed(self, removal: Removal) -> None:
        """Everything before the entry is applied."""
        if self._listeners(removal):
            self._node.holds_committed = True
            self._reactor.callLater(POLL_S, self._poll, removal, MAX_POLLS)

    def _poll(self, removal: Removal, polls_left: int) -> None:
        node, index = self._node, removal.entry_index
        if self._driver.failed or node.leading_term != removal.term or not polls_left:
            node.holds_committed = False
            self._driver.wake()
            return
        if node.committed_index >= index:
            is_sent = all(_was_sent(progress, index) for progress in self._listeners(removal))
            polls_left = 0 if is_sent else polls_left - 1
        self._reactor.callLater(POLL_S, self._poll, removal, polls_left)

    def _listeners(self, removal: Removal) -> list[Progress]:
        return [
            progress
            for member, progress in self._node.progress.items()
            if member in removal.members and self._connected(member) and not progress.is_silent
        ]


def _was_sent(progress: Progress, index: int) -> bool:
    return progress.mode is Mode.REPLICATE and progress.next_index > index and not progress.lacks_commit(index)
