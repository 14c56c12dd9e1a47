"""Holds linearizable reads until this member has applied the leader's commit index, as confirmed by a quorum."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from znoded.zab_raft.core.errors import Refused
from znoded.zab_raft.core.node import Node

ReadCallback = Callable[[bool], None]


class ReadBarrier:
    """Batches the reads of one loop iteration into a single read index request to the Raft core."""

    def __init__(self) -> None:
        #: The reads that wait for `request_index`.
        self.collected: list[ReadCallback] = []
        self._to_retry: list[ReadCallback] = []
        self._in_flight: dict[int, list[ReadCallback]] = {}
        self._count = 0
        self._can_wait = False

    def add(self, then: ReadCallback, can_wait: bool = False) -> None:
        """Queue a read. `then` is called with True when it may be served, or with False if there is no leader.

        With `can_wait`, the read may wait for the leader's next heartbeat instead of causing extra messages.
        """
        self._can_wait = can_wait and not self.collected
        self.collected.append(then)

    def request_index(self, node: Node) -> None:
        """Request one read index for all reads collected since the last call."""
        reads, self.collected = self.collected, []
        self._count += 1
        try:
            node.read_index(self._count, self._can_wait)
        except Refused:
            _notify(reads, False)
        else:
            self._in_flight[self._count] = reads

    def confirmed(self, contexts: Iterable[int]) -> None:
        """Let the reads proceed whose read index is confirmed and applied. `contexts` are read index request ids."""
        for context in contexts:
            _notify(self._in_flight.pop(context), True)

    def failed(self, contexts: Iterable[int]) -> None:
        """Retry at the next tick the reads whose read index request failed. `contexts` are the requests' ids."""
        for context in contexts:
            self._to_retry += self._in_flight.pop(context)

    def tick(self) -> None:
        """Requeue failed reads for the next read index request."""
        self._can_wait &= not self._to_retry
        self.collected += self._to_retry
        self._to_retry = []

    def fail_all(self) -> None:
        """Fail every pending read, at shutdown."""
        waiting = [*self._in_flight.values(), self._to_retry, self.collected]
        self._in_flight, self._to_retry, self.collected = {}, [], []
        for reads in waiting:
            _notify(reads, False)


def _notify(reads: list[ReadCallback], confirmed: bool) -> None:
    for then in reads:
        then(confirmed)
