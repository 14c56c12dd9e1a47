"""Lists the queues of locks. Waiters for one lock share a listing, which can have thousands of names."""

from __future__ import annotations

import threading
from functools import lru_cache
from typing import Any

from znoded.common.kazoo_types import KazooLike
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Reply
from znoded.recipes.names import Queue

#: For so many paths with more than `LONG` children, the process keeps the latest queue, to parse only new names.
REMEMBERED, LONG = 8, 100


@lru_cache(REMEMBERED)
def _latest(_path: str) -> list[Queue]:
    """A cell for one queue. It needs no mutex, since any queue serves as the earlier one."""
    return [Queue(())]


def _parsed(path: str, children: list[str]) -> Queue:
    if len(children) <= LONG:
        return Queue(children)
    cell = _latest(path)
    cell[0] = queue = Queue(children, cell[0])
    return queue


class Listings:
    """At most one listing of a path is under way, and one more waits for it."""

    def __init__(self, client: KazooLike) -> None:
        self._client = client
        self._dispatcher = per_client(client, Dispatcher)
        self._guard = threading.Lock()
        self._unsent: dict[str, Reply] = {}
        self._busy: set[str] = set()

    def ask(self, path: str) -> Reply:
        """The `Queue` at `path`, from a request that is sent after this call has begun."""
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
            shared.finish([] if reply.error else [_parsed(path, reply.result())], reply.error)
            with self._guard:
                following = self._unsent.get(path)
                if following is None:
                    self._busy.remove(path)
            if following is not None:
                self._submit(path, following)

        self._dispatcher.submit(send).then(listed)
