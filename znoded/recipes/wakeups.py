"""Wakes the waiters of one client a few at a time.

Thousands of threads that wake at once all poll for the GIL, and Kazoo's connection thread would hardly get it.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Iterator
from contextlib import contextmanager

from znoded.common.kazoo_types import KazooLike
from znoded.recipes.clock import Event

MAX_WAKING = 4


class Wakeups:
    """Wakes the threads that wait for locks at most MAX_WAKING at a time, so that they do not all fight for the GIL."""

    def __init__(self, _client: KazooLike) -> None:
        self._guard = threading.Lock()
        self._present: set[Event] = set()
        self._waking: set[Event] = set()
        self._due: OrderedDict[Event, None] = OrderedDict()

    @contextmanager
    def registered(self, event: Event) -> Iterator[None]:
        """Let `wake` set a waiting thread's `event` during the `with` block.

        After each wait, the thread must call `woke`, which clears the event, and only then check what has changed.
        """
        self._present.add(event)
        try:
            yield
        finally:
            with self._guard:
                self._present.remove(event)
            self.woke(event)

    def wake(self, event: Event) -> None:
        """Set a waiting thread's `event`, once fewer than MAX_WAKING threads are signalled but have not yet run."""
        with self._guard:
            if event in self._present and event not in self._waking:
                self._due[event] = None
        self._wake_next()

    def woke(self, event: Event) -> None:
        """Record that the thread waiting on `event` has run: clear the event, and let the next thread be woken."""
        event.clear()
        with self._guard:
            self._waking.discard(event)
            self._due.pop(event, None)
        self._wake_next()

    def _wake_next(self) -> None:
        with self._guard:
            if not self._due or len(self._waking) >= MAX_WAKING:
                return
            event, _ = self._due.popitem(last=False)
            self._waking.add(event)
        event.set()
