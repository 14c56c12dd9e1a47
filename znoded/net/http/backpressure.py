"""Limits the memory that an HTTP port uses for responses that clients have not read yet."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from znoded.net.reactor.interface import Reactor


class SlowConsumer(Protocol):
    """A client that has not read everything that was written for it."""

    def cut(self) -> int:
        """Abort this slow client, and any others waiting for the same buffers, to free them. Return the number aborted.

        This must call `Unread.remove_consumer`.
        """


class Unread:
    """Counts unread response bytes. Over the limit, it cuts off the clients that have been lagging the longest.

    Watch streams that get the same events share one buffer, which is counted once however many readers it has.
    """

    def __init__(self, reactor: Reactor, limit_bytes: int, on_cut: Callable[[int], None]) -> None:
        self._on_cut = on_cut
        self._reactor = reactor
        self._limit_bytes = limit_bytes
        self.total_bytes = 0
        #: The number of clients cut off so far.
        self.cut_count = 0
        self._shared: dict[int, tuple[bytes, int]] = {}
        #: The consumers with unread output, longest-lagging first.
        self._consumers: dict[SlowConsumer, None] = {}
        self._is_enforcing_later = False

    @property
    def is_half_full(self) -> bool:
        """Whether unread responses use over half of their memory limit, in which case large ones should be delayed."""
        return self.total_bytes > self._limit_bytes // 2

    def hold(self, shared: bytes) -> None:
        """Count a buffer that is queued for several clients. Only its first reference adds to the unread bytes."""
        _, holders = self._shared.get(id(shared), (shared, 0))
        self._shared[id(shared)] = shared, holders + 1
        if not holders:
            self.add(len(shared))

    def release(self, shared: bytes) -> None:
        """Drop a reference to a shared buffer. The last reference subtracts its size from the total."""
        _, holders = self._shared.pop(id(shared))
        if holders > 1:
            self._shared[id(shared)] = shared, holders - 1
        else:
            self.total_bytes -= len(shared)

    def add(self, size_bytes: int) -> None:
        """Add `size_bytes`, which may be negative, to the total of response bytes that clients have not read yet."""
        self.total_bytes += size_bytes
        if self.total_bytes > self._limit_bytes and not self._is_enforcing_later:
            self._is_enforcing_later = True
            self._reactor.callLater(0, self._enforce)

    def add_consumer(self, consumer: SlowConsumer) -> None:
        """Register a client with unread output, unless it is registered. Over the limit, the earliest are cut first."""
        self._consumers.setdefault(consumer)

    def remove_consumer(self, consumer: SlowConsumer) -> None:
        """Unregister a consumer that has read all its output or has disconnected."""
        self._consumers.pop(consumer, None)

    def _enforce(self) -> None:
        self._is_enforcing_later = False
        before = self.cut_count
        while self.total_bytes > self._limit_bytes and self._consumers:
            consumer = next(iter(self._consumers))
            self.cut_count += consumer.cut()
            assert consumer not in self._consumers, "who is cut owes nothing any more"
        if self.cut_count > before:
            self._on_cut(self.cut_count - before)
