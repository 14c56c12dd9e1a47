"""How many bytes a call may touch and return before it has to wait for a turn."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

#: What a key counts for in an answer, beside its path and value.
ITEM_BYTES = 256


class LargeCall(Exception):
    """The call exceeds its allowance. It has changed nothing, and is run again in its turn."""


class Allowance:
    """`limit_bytes` is None for the second run, which has no limit. The first has passed the read barrier for it."""

    def __init__(self, limit_bytes: Callable[[], int] | None = None) -> None:
        self._limit_bytes = limit_bytes
        self._spent_bytes = 0.0
        self.is_first_run = limit_bytes is not None

    def spend(self, size_bytes: float) -> None:
        """Count bytes before they are encoded or written. Raises LargeCall."""
        self._spent_bytes += size_bytes
        if self._limit_bytes is not None and self._spent_bytes > self._limit_bytes():
            raise LargeCall

    def search_history(self) -> None:
        """Count a search of the history, whose cost is not known beforehand. Raises LargeCall."""
        self.spend(inf)
