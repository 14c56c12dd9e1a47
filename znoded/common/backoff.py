"""Exponential backoff."""

from __future__ import annotations

from collections.abc import Callable
from math import inf


class Backoff:
    """A delay that doubles from `first` up to `maximum`. With `random`, up to half of each is taken off, as jitter."""

    def __init__(self, first: float, maximum: float, random: Callable[[], float] = lambda: 0.0) -> None:
        self._first, self._maximum, self._random = min(first, maximum), maximum, random
        #: The next delay, before jitter.
        self.delay = self._first
        self._until = -inf

    def next(self) -> float:
        """The delay to wait now. The one after it is twice as long."""
        delay, self.delay = self.delay, min(2 * self.delay, self._maximum)
        return delay * (1 - self._random() / 2)

    def is_due(self, now: float) -> bool:
        """Whether the last delay is over; if so, the next one begins. After `maximum` more, that is the first again."""
        if now < self._until:
            return False
        if now > self._until + self._maximum:
            self.reset()
        self._until = now + self.next()
        return True

    def reset(self) -> None:
        self.delay, self._until = self._first, -inf
