"""Exponential backoff."""

from __future__ import annotations

from collections.abc import Callable
from math import inf


class Backoff:
    """A delay that doubles from `first` up to `maximum`. `random` adds jitter, which shortens it by up to half."""

    def __init__(self, first: float, maximum: float, random: Callable[[], float] = lambda: 0.0) -> None:
        self._first, self._maximum, self._random = min(first, maximum), maximum, random
        #: The next delay, before jitter.
        self.delay = self._first
        self._until = -inf

    def next(self) -> float:
        """Return the current delay with jitter, and double the delay for the next call."""
        delay, self.delay = self.delay, min(2 * self.delay, self._maximum)
        return delay * (1 - self._random() / 2)

    def is_due(self, now: float) -> bool:
        """Return whether the current delay has elapsed, and if so start the next, longer delay.

        If the delay ended more than `maximum` ago, start again from `first`.
        """
        if now < self._until:
            return False
        if now > self._until + self._maximum:
            self.reset()
        self._until = now + self.next()
        return True

    def reset(self) -> None:
        self.delay, self._until = self._first, -inf
