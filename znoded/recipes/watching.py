"""One watch callback that all recipes of a client share.

Kazoo keeps each distinct callback until its znode changes. With separate callbacks, every waiter that gave up would
leak one.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from znoded.common.kazoo_types import KazooLike


class Watching:
    """Forwards watch events to the currently registered listeners. Pass `on_event` to Kazoo as the watch."""

    def __init__(self, _client: KazooLike) -> None:
        self._listeners: dict[str | None, set[Callable[[Any], None]]] = {}
        self._guard = threading.Lock()

    @contextmanager
    def listening(self, listener: Callable[[Any], None], name: str | None = None) -> Iterator[None]:
        """During the block, pass `listener` all watch events, or those of znodes named `name`, on a Kazoo thread."""
        with self._guard:
            self._listeners.setdefault(name, set()).add(listener)
        try:
            yield
        finally:
            with self._guard:
                self._listeners[name].discard(listener)
                if not self._listeners[name]:
                    del self._listeners[name]

    def on_event(self, event: Any) -> None:
        """Pass a watch event to the listeners for its znode's name, and to those that listen to all events."""
        names = {None, event.path and event.path.rpartition("/")[2]}
        with self._guard:
            listeners = [listener for name in names for listener in self._listeners.get(name, ())]
        for listener in listeners:
            listener(event)
