"""A buffer of recently committed commands, which lets a proxy switch upstreams without a snapshot."""

from __future__ import annotations

from collections import deque

from znoded.jute.checksum import crc32c
from znoded.proxy.feed.wire import UNKNOWN, Position

#: Python's memory overhead per batch and per command.
BATCH_OVERHEAD_BYTES = 200
COMMAND_OVERHEAD_BYTES = 48

#: The log index of the first command, and the commands. Indexes may have gaps between batches.
Batch = tuple[int, list[bytes]]


class Backlog:
    """Buffers the newest committed batches in about `limit_bytes` of memory. The last batch is always kept."""

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self.reset(Position(0, UNKNOWN))

    def reset(self, position: Position) -> None:
        """Discard the buffered commands and continue from the log position `position`, after the tree was replaced."""
        self._batches: deque[tuple[int, list[bytes], int]] = deque()
        self._size_bytes = 0
        self._loaded = position
        self._dropped: Batch | None = None

    @property
    def oldest(self) -> Position:
        """The earliest position from which a proxy can resume."""
        return self._loaded if self._dropped is None else _end_of(*self._dropped)

    @property
    def newest(self) -> Position:
        """The log position (index and checksum) of the newest committed command."""
        return _end_of(*self._batches[-1][:2]) if self._batches else self.oldest

    def add(self, first_index: int, commands: list[bytes]) -> None:
        """Append a committed batch, and evict old batches if over the limit. Do not modify `commands` afterwards."""
        size_bytes = BATCH_OVERHEAD_BYTES + COMMAND_OVERHEAD_BYTES * len(commands) + sum(map(len, commands))
        batches = self._batches
        batches.append((first_index, commands, size_bytes))
        self._size_bytes += size_bytes
        while self._size_bytes > self._limit_bytes and len(batches) > 1:
            first_index, commands, size_bytes = batches.popleft()
            self._size_bytes -= size_bytes
            self._dropped = first_index, commands

    def after(self, position: Position) -> list[Batch] | None:
        """Return the commands after a proxy's log `position`, in batches; None if this buffer lacks that position."""
        later: list[Batch] = []
        found = self.oldest
        for first_index, commands, _ in reversed(self._batches):
            applied = position.log_index - first_index + 1
            if applied > 0:
                found = _end_of(first_index, commands[:applied])
                if applied < len(commands):
                    later.append((first_index + applied, commands[applied:]))
                break
            later.append((first_index, commands))
        is_same = found.checksum == position.checksum or UNKNOWN in (found.checksum, position.checksum)
        return later[::-1] if found.log_index == position.log_index and is_same else None


def _end_of(first_index: int, commands: list[bytes]) -> Position:
    return Position(first_index + len(commands) - 1, crc32c(commands[-1]))
