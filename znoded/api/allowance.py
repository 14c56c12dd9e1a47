"""Detects API calls that read or write many bytes, so that only a few of them run at once."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

#: The estimated size of a key in a response, without its path and value.
ITEM_BYTES = 256


class LargeCall(Exception):
    """Raised when an API call proves too large to run right away. It has changed nothing, and is rerun in its turn."""


class Allowance:
    """Counts the bytes that an API call reads and writes, and interrupts the call if it exceeds `limit_bytes`.

    The call then waits in the queue for large calls, which bounds their memory, and is run again with no limit (None).
    The second run skips the read barrier, which the first run has passed.
    """

    def __init__(self, limit_bytes: Callable[[], int] | None = None) -> None:
        self._limit_bytes = limit_bytes
        self._spent_bytes = 0.0
        self.is_first_run = limit_bytes is not None

    def spend(self, size_bytes: float) -> None:
        """Count bytes that the API call is about to encode or write. Raises LargeCall if it exceeds its limit."""
        self._spent_bytes += size_bytes
        if self._limit_bytes is not None and self._spent_bytes > self._limit_bytes():
            raise LargeCall

    def search_history(self) -> None:
        """Treat the API call as large, since a history search has no known cost. Raises LargeCall on its first run."""
        self.spend(inf)
