"""The byte budget of an API call. A call that exceeds its budget must queue with the other large calls."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

#: The estimated size of a key in a response, without its path and value.
ITEM_BYTES = 256


class LargeCall(Exception):
    """Raised when a call exceeds its byte budget. The call has changed nothing, and is queued to run again."""


class Allowance:
    """A budget for the bytes that one run of an API call may touch and return.

    A call that exceeds `limit_bytes` is run again without a limit (None). The second run skips the read barrier, which
    the first run has passed.
    """

    def __init__(self, limit_bytes: Callable[[], int] | None = None) -> None:
        self._limit_bytes = limit_bytes
        self._spent_bytes = 0.0
        self.is_first_run = limit_bytes is not None

    def spend(self, size_bytes: float) -> None:
        """Charge bytes to the budget before they are encoded or written. Raises LargeCall if the budget is exceeded."""
        self._spent_bytes += size_bytes
        if self._limit_bytes is not None and self._spent_bytes > self._limit_bytes():
            raise LargeCall

    def search_history(self) -> None:
        """Charge for a search of the tree's history, which has no known cost. Raises LargeCall if there is a limit."""
        self.spend(inf)
