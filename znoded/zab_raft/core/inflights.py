"""A flow-control window: the batches of entries that are in flight, bounded by count and by bytes."""

from __future__ import annotations

from collections import deque

from znoded.zab_raft.core.errors import InvariantBroken


class Inflights:
    """A sliding window of in-flight batches. Each is identified by its last log index, which must increase.

    The window is `full` at `max_batches` batches or `max_bytes` in total. The last batch may overshoot `max_bytes`.
    """

    def __init__(self, max_batches: int, max_bytes: int) -> None:
        self.bytes = 0
        self.full = False
        self._max_batches = max_batches
        self._max_bytes = max_bytes
        self._batches: deque[tuple[int, int]] = deque()

    def __len__(self) -> int:
        return len(self._batches)

    def add(self, last_index: int, size_bytes: int) -> None:
        if self._batches and last_index <= self._batches[-1][0]:
            raise InvariantBroken(f"a batch up to {last_index} is added behind one up to {self._batches[-1][0]}")
        self._batches.append((last_index, size_bytes))
        self.bytes += size_bytes
        self.full = self._is_full()

    def free_to(self, index: int) -> None:
        """Free the batches whose last index is at or before `index`."""
        while self._batches and self._batches[0][0] <= index:
            self.bytes -= self._batches.popleft()[1]
        self.full = self.full and self._is_full()

    def clear(self) -> None:
        self._batches.clear()
        self.bytes, self.full = 0, False

    def _is_full(self) -> bool:
        return len(self._batches) >= self._max_batches or self.bytes >= self._max_bytes
