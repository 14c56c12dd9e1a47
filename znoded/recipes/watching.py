"""One watch for all recipes of a client.

Kazoo keeps what watches a znode until that changes, and the same one only once: those that gave up must not leave one
each behind, however many there were.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from znoded.common.kazoo_types import KazooLike


class Watching:
    """Gives events to whoever listens when they come; `happened` is what Kazoo is given as the watch."""

    def __init__(self, _client: KazooLike) -> None:
        self._listeners: dict[str | None, set[Callable[[Any], None]]] = {}
        self._guard = threading.Lock()

    @contextmanager
    def listening(self, listener: Callable[[Any], None], name: str | None = None) -> Iterator[None]:
        """Have `listener` called on one of Kazoo's threads: with every event, or those of znodes with this name."""
        with self._guard:
            self._listeners.setdefault(name, set()).add(listener)
        try:
            yield
        finally:
            with self._guard:
                self._listeners[name].discard(listener)
                if not self._listeners[name]:
                    del self._listeners[name]

    def happened(self, event: Any) -> None:
        """A znode that somebody watches has changed, or the connection."""
        names = {None, event.path and event.path.rpartition("/")[2]}
        with self._guard:
            listeners = [listener for name in names for listener in self._listeners.get(name, ())]
        for listener in listeners:
            listener(event)
