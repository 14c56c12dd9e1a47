"""A fair semaphore over any `Io`."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from znoded.client.io import Io, Signal, new_signal


class Gate:
    """Lets `limit` callers in at a time, in the order of their arrival."""

    def __init__(self, io: Io, limit: int) -> None:
        self._io = io
        self._free = limit
        self._waiting: OrderedDict[Signal, None] = OrderedDict()
        self._is_waking = False

    @property
    def is_full(self) -> bool:
        """Whether `enter` would wait."""
        return self._free <= 0 or bool(self._waiting)

    async def enter(self) -> None:
        """Wait for a place."""
        if not self.is_full:
            self._free -= 1
            return
        turn = new_signal(self._io)
        self._waiting[turn] = None
        try:
            await turn.wait()
        except BaseException:
            if turn in self._waiting:
                del self._waiting[turn]
            else:
                self.leave()
            raise

    def take_spare(self, kept: int) -> Callable[[], None]:
        """Take a place if more than `kept` are free, and otherwise go without. What is returned undoes it."""
        if self._free <= kept:
            return lambda: None
        self._free -= 1
        return self.leave

    def leave(self) -> None:
        """Give the place to the next caller."""
        self._free += 1
        if self._is_waking:  # Twisted runs a woken caller at once, and thousands in a row may leave at once
            return
        self._is_waking = True
        while self._waiting and self._free > 0:
            self._free -= 1
            self._waiting.popitem(last=False)[0].set()
        self._is_waking = False
