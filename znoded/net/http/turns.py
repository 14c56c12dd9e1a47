"""Semaphores that limit how much of each kind of HTTP work runs concurrently."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from twisted.internet.defer import Deferred
from twisted.internet.task import deferLater

from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduled

#: The scheduler queue for calls that resume after a wait.
WAKE_LANE = "HTTP waits"


class _Semaphore:
    """A weighted FIFO semaphore: it admits callers while their total cost is within the limit."""

    def __init__(self, limit: int) -> None:
        self.used = 0
        self.waiting: OrderedDict[Deferred[None], int] = OrderedDict()
        self._limit = limit

    def admit(self) -> None:
        while self.waiting and (not self.used or self.used + next(iter(self.waiting.values())) <= self._limit):
            acquired, cost = self.waiting.popitem(last=False)
            self.used += cost
            acquired.callback(None)


class Turns:
    """Limits concurrent work with one semaphore per kind of work. A kind is any name, and uses no memory when idle."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._by_kind: dict[Hashable, _Semaphore] = {}

    @asynccontextmanager
    async def take(self, kind: Hashable, limit: int = 1, cost: int = 1) -> AsyncIterator[None]:
        """Hold `cost` of the `limit` units for `kind` during the block. If `cost` exceeds `limit`, run alone."""
        semaphore = self._by_kind.setdefault(kind, _Semaphore(limit))
        acquired: Deferred[None] = Deferred()
        semaphore.waiting[acquired] = cost
        semaphore.admit()
        try:
            if not acquired.called:
                await acquired
                # Resume from the reactor. Otherwise thousands of quick waiters would recurse, each in the last's
                # release.
                await scheduled(self._reactor, deferLater(self._reactor, 0), WAKE_LANE)
            yield
        finally:
            if semaphore.waiting.pop(acquired, None) is None:
                semaphore.used -= cost
            semaphore.admit()
            if not semaphore.used:
                del self._by_kind[kind]
