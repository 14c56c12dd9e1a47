"""Fetches the children of lock znodes. There can be thousands, so a client's waiters for one lock share a request."""

from __future__ import annotations

import threading
from functools import lru_cache
from typing import Any

from znoded.common.kazoo_types import KazooLike
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Reply
from znoded.recipes.names import Queue

#: Up to CACHED_QUEUES lock queues with more than LONG_QUEUE znodes are cached, so that only new names need parsing.
CACHED_QUEUES, LONG_QUEUE = 8, 100


@lru_cache(CACHED_QUEUES)
def _cache_slot(_path: str) -> list[Queue]:
    """Return a one-item list in which the caller keeps the last parsed queue of a lock. A race only costs parsing."""
    return [Queue(())]


def _parse_queue(path: str, children: list[str]) -> Queue:
    if len(children) <= LONG_QUEUE:
        return Queue(children)
    slot = _cache_slot(path)
    slot[0] = queue = Queue(children, slot[0])
    return queue


class Listings:
    """Coalesces getChildren requests for lock paths. Each path has at most one in flight and one queued."""

    def __init__(self, client: KazooLike) -> None:
        self._client = client
        self._dispatcher = per_client(client, Dispatcher)
        self._guard = threading.Lock()
        self._unsent: dict[str, Reply] = {}
        self._busy: set[str] = set()

    def fetch(self, path: str) -> Reply:
        """Return a future for the lock queue at `path`. The listing is never older than this call."""
        with self._guard:
            reply = self._unsent.setdefault(path, Reply())
            is_busy = path in self._busy
            self._busy.add(path)
        if not is_busy:
            self._submit(path, reply)
        return reply

    def _submit(self, path: str, shared: Reply) -> None:
        def send() -> list[Any]:
            with self._guard:
                del self._unsent[path]
            return [self._client.get_children_async(path)]

        def listed(reply: Reply) -> None:
            shared.finish([] if reply.error else [_parse_queue(path, reply.result())], reply.error)
            with self._guard:
                following = self._unsent.get(path)
                if following is None:
                    self._busy.remove(path)
            if following is not None:
                self._submit(path, following)

        self._dispatcher.submit(send).then(listed)
