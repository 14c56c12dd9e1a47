"""How much of the log is kept on disk before the checkpoint, so that a member that lags needs no snapshot, or one."""

from __future__ import annotations

import os
import shutil
from collections import deque

#: So many times as much is kept for a member that is connected.
CATCHING_UP_FACTOR = 8
#: So much, and twice the checkpoint, may be kept for a member that advances. What is written while a snapshot is on
#: its way has to be there when it has arrived, or the member would need another one, again and again.
ADVANCING_BYTES = 4 << 30
#: Writes are counted in steps of this part of the log, so that a long log of small writes takes little memory.
STEPS = 1024


class Retention:
    """Knows how large the log's writes were, and from where on they fit into `limit_bytes`."""

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._advancing_bytes = ADVANCING_BYTES
        self._writes: deque[tuple[int, int]] = deque()
        self._bytes = 0
        self._first_kept = 0

    def written(self, last_index: int, size_bytes: int) -> None:
        """Entries up to `last_index` were written."""
        self._bytes += size_bytes
        if self._writes and self._writes[-1][1] + size_bytes < self._bytes // STEPS:
            size_bytes += self._writes.pop()[1]
        self._writes.append((last_index, size_bytes))

    def measure_room(self, log_path: str, checkpoint_file: str) -> None:
        """The log for a member that advances may take half of the room that would be free without it. Blocks."""
        try:
            room_bytes = (self._bytes + shutil.disk_usage(log_path).free) // 2
            self._advancing_bytes = min(room_bytes, ADVANCING_BYTES + 2 * os.path.getsize(checkpoint_file))
        except OSError:
            self._advancing_bytes = 0

    def keep_from(self, checkpoint_index: int, needed_index: int, advancing_index: int | None = None) -> int:
        """The first entry to keep behind this checkpoint; all behind the checkpoint are kept.

        `needed_index` is the first one that a member which catches up needs, `advancing_index` one which advances.
        """
        while self._writes and self._writes[0][0] <= checkpoint_index:
            last_index, size_bytes = self._writes[0]
            limit_bytes = self._limit_bytes * (CATCHING_UP_FACTOR if last_index >= needed_index else 1)
            if advancing_index is not None and last_index >= advancing_index:
                limit_bytes = max(limit_bytes, self._advancing_bytes)
            if self._bytes <= limit_bytes:
                break
            self._writes.popleft()
            self._bytes -= size_bytes
            self._first_kept = last_index + 1
        return min(self._first_kept, checkpoint_index + 1)
