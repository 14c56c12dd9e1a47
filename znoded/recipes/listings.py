"""Lists the queues of locks. Waiters for one lock share a listing, which can have thousands of names."""

from __future__ import annotations

import threading
from typing import Any

from znoded.recipes.dispatcher import Dispatcher, Reply
from znoded.recipes.names import Queue
from znoded.recipes.per_client import per_client


class Listings:
    """At most one listing of a path is under way, and one more waits for it."""

    def __init__(self, client: Any) -> None:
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
            shared.finish([] if reply.error else [Queue(reply.result())], reply.error)
            with self._guard:
                following = self._unsent.get(path)
                if following is None:
                    self._busy.remove(path)
            if following is not None:
                self._submit(path, following)

        self._dispatcher.submit(send).then(listed)
