"""Bounds what an HTTP port holds in memory for clients that have not read it yet."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from znoded.net.reactor.interface import Reactor


class SlowConsumer(Protocol):
    """A client that has not read everything that was written for it."""

    def cut(self) -> int:
        """Let go of what it has not read, and call `Unread.paid`: how many clients were cut off."""


class Unread:
    """Counts bytes that wait to be read, and cuts off who has kept some waiting for longest when they are too many.

    Streams that watch the same share what they are told, so it counts once, however many have yet to read it.
    """

    def __init__(self, reactor: Reactor, limit_bytes: int, were_cut: Callable[[int], None]) -> None:
        self._were_cut = were_cut
        self._reactor = reactor
        self._limit_bytes = limit_bytes
        self.total_bytes = 0
        #: How many were cut off for it.
        self.cut_count = 0
        self._shared: dict[int, tuple[bytes, int]] = {}
        #: In the order in which they began to owe.
        self._consumers: dict[SlowConsumer, None] = {}
        self._is_enforcing_later = False

    @property
    def is_half_full(self) -> bool:
        """Whether large answers should wait for the readers."""
        return self.total_bytes > self._limit_bytes // 2

    def hold(self, shared: bytes) -> None:
        """These bytes wait for one more reader."""
        _, holders = self._shared.get(id(shared), (shared, 0))
        self._shared[id(shared)] = shared, holders + 1
        if not holders:
            self.add(len(shared))

    def release(self, shared: bytes) -> None:
        """One reader less."""
        _, holders = self._shared.pop(id(shared))
        if holders > 1:
            self._shared[id(shared)] = shared, holders - 1
        else:
            self.total_bytes -= len(shared)

    def add(self, size_bytes: int) -> None:
        """So many bytes wait that are nobody else's; a negative number takes them back."""
        self.total_bytes += size_bytes
        if self.total_bytes > self._limit_bytes and not self._is_enforcing_later:
            self._is_enforcing_later = True
            self._reactor.callLater(0, self._enforce)

    def owe(self, consumer: SlowConsumer) -> None:
        """It has something to read, if it had not before."""
        self._consumers.setdefault(consumer)

    def paid(self, consumer: SlowConsumer) -> None:
        """It has read everything, or is gone."""
        self._consumers.pop(consumer, None)

    def _enforce(self) -> None:
        self._is_enforcing_later = False
        before = self.cut_count
        while self.total_bytes > self._limit_bytes and self._consumers:
            consumer = next(iter(self._consumers))
            self.cut_count += consumer.cut()
            assert consumer not in self._consumers, "who is cut owes nothing any more"
        if self.cut_count > before:
            self._were_cut(self.cut_count - before)
