"""Sizes transactions so that each is answered within the timeout, also under a tenant's rate."""

from __future__ import annotations

import time

#: A rate may delay a transaction for the size of the one before it, so the size overshoots by a few doublings.
TIMEOUT_SHARE = 1 / 20


class BatchSize:
    """Starts at one, doubles while batches are quick and halves when one is slow."""

    def __init__(self, largest: int, timeout_s: float) -> None:
        self.size = 1
        self._largest = largest
        self._target_s = timeout_s * TIMEOUT_SHARE
        self._start_s = time.monotonic()

    def adjust(self) -> None:
        """Call it after each batch."""
        start_s, self._start_s = self._start_s, time.monotonic()
        is_quick = self._start_s - start_s < self._target_s
        self.size = max(min(self.size * 2 if is_quick else self.size // 2, self._largest), 1)
