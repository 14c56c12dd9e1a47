"""Group commit: decides when the leader proposes a batch. Each batch costs every member an fsync and several messages.

A busy leader collects proposals while many entries are uncommitted (Nagle's rule, RFC 896).

After the commit of a large batch, the leader waits a moment for its clients to write again. That suits clients that
send a write for each reply. Independent clients do not come back in time, so each timeout suspends such waits.

A leader that is far from its quorum would be idle for most of such a wait, and each write would pay for another round
trip. It collects proposals only during its own fsync, and does not wait for clients.

A leader without other members pays one fsync per batch and no message. It never waits for clients: the proposals that
arrive during one fsync form the next batch.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from znoded.common.backoff import Backoff
from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.core.node import Node
from znoded.zab_raft.replica.loop.coalescing import BatchWindow, DelayTimer
from znoded.zab_raft.replica.loop.distance import Distance

#: The number of uncommitted entries at which a leader counts as busy.
BUSY_ENTRIES = 8
#: A batch of this many commands is proposed at once.
FULL_BATCH_COMMANDS = 128
#: The number of commands at which a batch counts as large. Only after a large batch does the leader wait for more.
LARGE_BATCH_COMMANDS = 32
#: Roughly how long a saturated machine takes to apply a write, answer it and receive the next.
TIMEOUT_PER_WRITE_S = 100e-6
#: For how long the leader stops waiting for clients after they did not come. It doubles with each timeout in a row.
MIN_SUSPENSION_S, MAX_SUSPENSION_S = 0.01, 5.0


class GroupCommit:
    """Decides when the next batch is proposed. `wake` is called when a wait times out.

    If `delays` is false, a leader with other members proposes every command at once.
    """

    def __init__(self, reactor: Reactor, node: Node, wake: Callable[[], None], delays: bool, timer: DelayTimer) -> None:
        self._node = node
        self._seconds = reactor.seconds
        self._wake = wake
        self._delays = delays
        self._timer = timer
        self._writers = BatchWindow(
            reactor, LARGE_BATCH_COMMANDS, FULL_BATCH_COMMANDS, TIMEOUT_PER_WRITE_S, self._writers_stayed_away
        )
        self._suspension = Backoff(MIN_SUSPENSION_S, MAX_SUSPENSION_S)
        self._suspended_until_s = -inf
        self._committed_index = 0
        self.distance = Distance(node, reactor.seconds)

    def should_propose(self, waiting: int, batch_clients: int) -> bool:
        """Return whether to propose the `waiting` proposals now. Call this whenever there are any, and after a commit.

        `batch_clients` is the number of distinct clients in the last batch. If there were many, the leader waits
        briefly for their next writes. Many writes from a single client cause no such wait.
        """
        node = self._node
        if not waiting and batch_clients < LARGE_BATCH_COMMANDS:
            if self._timer.is_holding:
                self._timer.note(False)
            self._committed_index = node.raft.log.committed
            return False
        if len(node.progress) == 1:
            self._timer.note(False)
            return waiting > 0 and node.last_index == node.committed_index
        if not self._delays:
            return waiting > 0
        is_ready = self._is_batch_ready(node, waiting, batch_clients)
        self._timer.note(waiting > 0 and not is_ready)
        return is_ready

    def stop(self) -> None:
        """Note that this member no longer leads, and so holds nothing back."""
        self._timer.note(False)

    def proposed(self) -> None:
        """Note that a batch was just proposed. Only a busy leader times it, so a lone write pays nothing for that."""
        if not self.distance.timed_index and self._node.last_index - self._committed_index >= BUSY_ENTRIES:
            self.distance.start()

    def _is_batch_ready(self, node: Node, waiting: int, batch_clients: int) -> bool:
        is_far = self.distance.is_far
        if committed := node.committed_index - self._committed_index:
            self._committed_index += committed
            if node.leader == node.id and not is_far and self._seconds() >= self._suspended_until_s:
                self._writers.expect(min(committed, batch_clients) + waiting)
        if not waiting:
            return False
        if self._writers.is_waiting:
            if not self._writers.is_ready(waiting):
                return False
            self._suspension.reset()
        if is_far and node.raft.log.stable_index == node.last_index:
            return True
        return waiting >= FULL_BATCH_COMMANDS or node.last_index - self._committed_index < BUSY_ENTRIES

    def _writers_stayed_away(self) -> None:
        self._suspended_until_s = self._seconds() + self._suspension.next()
        self._wake()
