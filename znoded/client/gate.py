"""A FIFO semaphore that works on any event loop."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable

from znoded.client.io import Io, Signal


class Gate:
    """A semaphore with `limit` slots, which are granted in arrival order."""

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
        """Wait for a free slot, and take it."""
        if not self.is_full:
            self._free -= 1
            return
        waiter = self._io.signal()
        self._waiting[waiter] = None
        try:
            await waiter.wait()
        except BaseException:
            if waiter in self._waiting:
                del self._waiting[waiter]
            else:
                self.leave()
            raise

    def take_spare(self, reserved: int) -> Callable[[], None]:
        """Acquire the semaphore if more than `reserved` slots are free. Return a function to release it, or a no-op."""
        if self._free <= reserved:
            return lambda: None
        self._free -= 1
        return self.leave

    def leave(self) -> None:
        """Release a slot, and wake the next waiter."""
        self._free += 1
        if self._is_waking:  # avoid deep recursion: Twisted runs a woken waiter at once, and it may leave too
            return
        self._is_waking = True
        while self._waiting and self._free > 0:
            self._free -= 1
            self._waiting.popitem(last=False)[0].set()
        self._is_waking = False
