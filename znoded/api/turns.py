"""A bound on how much of one kind of work each client has under way."""

from __future__ import annotations

from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from twisted.internet.defer import DeferredSemaphore

from znoded.api.waiting import Waiting


class Turns:
    """Lets `limit` callers of each client in at a time, in the order of their arrival."""

    def __init__(self, waiting: Waiting, limit: int) -> None:
        self._waiting = waiting
        self._limit = limit
        self._by_client: dict[Hashable, DeferredSemaphore] = {}

    @asynccontextmanager
    async def of(self, client: Hashable) -> AsyncIterator[None]:
        """Wait for a turn, which lasts until the end of the block."""
        places = self._by_client.setdefault(client, DeferredSemaphore(self._limit))
        is_full = not places.tokens
        await places.acquire()
        try:
            if is_full:  # thousands that are done at once would each run inside the release of the one before
                await self._waiting.sleep(0)
            yield
        finally:
            places.release()
            if places.tokens == self._limit:
                self._by_client.pop(client, None)
