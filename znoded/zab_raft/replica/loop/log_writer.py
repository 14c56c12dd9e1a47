"""The log as a running replica writes it: the queue to the log thread, the sync note, and how much is retained."""

from __future__ import annotations

import os
import shutil
from collections import deque
from collections.abc import Callable
from typing import Protocol

from znoded.zab_raft.core.node import Ready
from znoded.zab_raft.replica.driver import Driver
from znoded.zab_raft.replica.startup.startup import Recovered
from znoded.zab_raft.storage.log import Batch, Log, Readies
from znoded.zab_raft.storage.log_thread import LogThread
from znoded.zab_raft.storage.sync_note import SyncNote

#: A log that is never quiet for a tick is noted after so many.
BUSY_TICKS = 10
#: So many times as much is kept for a member that is connected.
CATCHING_UP_FACTOR = 8
#: So much, and twice the checkpoint, may be kept for a member that advances. What is written while a snapshot is on
#: its way has to be there when it has arrived, or the member would need another one, again and again.
ADVANCING_BYTES = 4 << 30
#: Writes are counted in steps of this part of the log, so that a long log of small writes takes little memory.
STEPS = 1024
#: Records given to the log thread and not durable: the disk has the next one when one is done, the rest is joined.
WRITES_UNDER_WAY = 2


class LogListener(Protocol):
    """What the log reports, in the reactor's thread."""

    def written(self, batch: Batch) -> None:
        """A write is durable."""

    def install(self, ready: Ready) -> None:
        """It is the turn of this Ready's snapshot: no write is under way."""

    def room_changed(self, has_room: bool) -> None:
        """The disk is full, or has room again."""


class LogWriter:
    """The log thread and the parts that feed it."""

    def __init__(
        self, recovered: Recovered, driver: Driver, make_thread: Callable[..., LogThread], listener: LogListener
    ) -> None:
        log, options = recovered.log, recovered.options
        self.thread = make_thread(log, driver.reactor, listener.written, listener.room_changed, driver.fail)
        self.queue = WriteQueue(self.thread.append, listener.install, driver.reactor.seconds)
        self.notes = NoteSchedule(log, self.thread.note)
        self.has_room = True
        self.retention = Retention(options.tail_bytes)
        for write in recovered.writes:
            self.retention.written(*write)


class Retention:
    """How much of the log is kept before the checkpoint, so that a member that lags needs no snapshot, or one."""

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


class WriteQueue:
    """Readies on their way to the log thread: in order, and joined where the disk is slower.

    `append(batch)` gives a record to the log thread; `install(ready)` begins to put a snapshot in place.
    A snapshot is put in place alone: it waits for what is under way, and what comes later waits until `installed`.
    """

    def __init__(
        self, append: Callable[[Batch], None], install: Callable[[Ready], None], seconds: Callable[[], float]
    ) -> None:
        self.is_installing = False
        #: Since when the log thread is at its present write; None if it has none.
        self.began_s: float | None = None
        self._ended_s = self._took_s = 0.0
        self._seconds = seconds
        self._append = append
        self._install = install
        self._waiting: deque[Ready] = deque()
        self._under_way: deque[Readies] = deque()
        self._stored_vote = (0, 0)

    @property
    def holds_snapshot(self) -> bool:
        """A snapshot waits for its turn, or is being put in place."""
        return self.is_installing or any(ready.snapshot for ready in self._waiting)

    def write_s(self, since_s: float) -> float | None:
        """The longer duration of the present write and the one before it; None if there was none since that time."""
        if self.began_s is not None:
            return max(self._took_s, self._seconds() - self.began_s)
        return self._took_s if self._ended_s > since_s else None

    def add(self, ready: Ready) -> None:
        """Have this stored."""
        self._waiting.append(ready)
        self._write()

    def written(self, batch: Readies) -> None:
        """The oldest write is durable."""
        self._under_way.popleft()
        self._ended_s = now_s = self._seconds()
        self._took_s, self.began_s = now_s - (self.began_s or 0.0), now_s if self._under_way else None
        self._write()

    def installed(self) -> None:
        """The snapshot is in place, and the log begins behind it."""
        self.is_installing = False
        self._write()

    def _write(self) -> None:
        while self._waiting and not self.is_installing:
            if self._waiting[0].snapshot:
                if not self._under_way:
                    self.is_installing = True
                    self._install(self._waiting.popleft())
                return
            if self._under_way and self._changes_nothing(self._waiting[0]):
                self._under_way[-1].readies.append(self._waiting.popleft())
                continue
            if len(self._under_way) == WRITES_UNDER_WAY:
                return
            self._begin_write()

    def _begin_write(self) -> None:
        readies = []
        while self._waiting and not self._waiting[0].snapshot:
            readies.append(self._waiting.popleft())
        batch = Readies.of_readies(readies)
        self._stored_vote = readies[-1].hard_state[:2]
        if not self._under_way:
            self.began_s = self._seconds()
        self._under_way.append(batch)
        self._append(batch)

    def _changes_nothing(self, ready: Ready) -> bool:
        """It only waits for what was written before: a new commit index alone need not be stored."""
        return not ready.entries and ready.hard_state[:2] == self._stored_vote


class NoteSchedule:
    """Has the sync note written as soon as the log is quiet, now and then while it is busy, and never when idle."""

    def __init__(self, log: Log, write: Callable[[SyncNote], None]) -> None:
        self._log = log
        self._write = write
        self._seen: SyncNote | None = None
        self._written: SyncNote | None = None
        self._ticks_behind = 0

    def tick(self, committed_index: int) -> None:
        """The entries up to `committed_index` are durable here."""
        note = self._log.durable.committed(committed_index)
        if note != self._written:
            self._ticks_behind += 1
            if note == self._seen or self._ticks_behind >= BUSY_TICKS:
                self._written, self._ticks_behind = note, 0
                self._write(note)
        self._seen = note
