"""When the log's sync note is written: as soon as the log is quiet, now and then while it is busy, never when idle."""

from __future__ import annotations

from collections.abc import Callable

from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.sync_note import SyncNote

#: A log that is never quiet for a tick is noted after so many.
BUSY_TICKS = 10


class NoteSchedule:
    """`write(note)` has a note written in the background."""

    def __init__(self, log: Log, write: Callable[[SyncNote], None]) -> None:
        self._log = log
        self._write = write
        self._seen: SyncNote | None = None
        self._written: SyncNote | None = None
        self._ticks_behind = 0

    def tick(self, applied_index: int) -> None:
        """What is applied is both committed and durable here."""
        note = self._log.durable.committed(applied_index)
        if note != self._written:
            self._ticks_behind += 1
            if note == self._seen or self._ticks_behind >= BUSY_TICKS:
                self._written, self._ticks_behind = note, 0
                self._write(note)
        self._seen = note
