"""Queues a running replica's log writes, records how far the log is durable, and decides how much of it to keep."""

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

#: Ticks after which the sync note is written even though the log has not been idle for a tick.
BUSY_TICKS = 10
#: Multiplies the log's retention limit while a connected follower is catching up.
CATCHING_UP_FACTOR = 8
#: The retention limit for a follower that is making progress, on top of twice the checkpoint's size. Entries written
#: during a snapshot transfer must outlast it, or the follower would need one snapshot after another.
ADVANCING_BYTES = 4 << 30
#: Small writes are tracked in groups of up to 1/STEPS of the log's size, so that a long log takes little memory.
STEPS = 1024
#: Records in flight to the log thread. With two, the disk always has its next record; further Readies are merged.
MAX_WRITES_IN_FLIGHT = 2


class LogListener(Protocol):
    """The callbacks of the log writer, all called in the reactor's thread."""

    def written(self, batch: Batch) -> None:
        """Handle a batch that has become durable."""

    def install(self, ready: Ready) -> None:
        """Install this Ready's snapshot. No log write is in flight."""

    def space_changed(self, has_space: bool) -> None:
        """Handle the disk becoming full, or having free space again."""


class LogWriter:
    """Holds the objects that write the log, queue its writes, note how far it is synced, and decide what to keep."""

    def __init__(
        self, recovered: Recovered, driver: Driver, make_thread: Callable[..., LogThread], listener: LogListener
    ) -> None:
        log, options = recovered.log, recovered.options
        self.thread = make_thread(log, driver.reactor, listener.written, listener.space_changed, driver.fail)
        self.queue = WriteQueue(self.thread.append, listener.install, driver.reactor.seconds)
        self.notes = NoteSchedule(log, self.thread.note)
        self.has_space = True
        self.retention = Retention(options.tail_bytes)
        for write in recovered.writes:
            self.retention.written(*write)


class Retention:
    """Decides how much log to keep before the checkpoint, so that a lagging member needs at most one snapshot."""

    def __init__(self, limit_bytes: int) -> None:
        self._limit_bytes = limit_bytes
        self._advancing_bytes = ADVANCING_BYTES
        self._writes: deque[tuple[int, int]] = deque()
        self._bytes = 0
        self._first_kept = 0

    def written(self, last_index: int, size_bytes: int) -> None:
        """Record a log write of `size_bytes` that ends at `last_index`."""
        self._bytes += size_bytes
        if self._writes and self._writes[-1][1] + size_bytes < self._bytes // STEPS:
            size_bytes += self._writes.pop()[1]
        self._writes.append((last_index, size_bytes))

    def measure_space(self, log_path: str, checkpoint_file: str) -> None:
        """Limit the log kept for followers that make progress to half of the disk space that it could use. Blocks."""
        try:
            usable_bytes = (self._bytes + shutil.disk_usage(log_path).free) // 2
            self._advancing_bytes = min(usable_bytes, ADVANCING_BYTES + 2 * os.path.getsize(checkpoint_file))
        except OSError:
            self._advancing_bytes = 0

    def keep_from(self, checkpoint_index: int, needed_index: int, advancing_index: int | None = None) -> int:
        """Return the first log index to keep. Entries after the checkpoint are always kept.

        `needed_index` is the lowest index that any follower still needs. `advancing_index` is the same for only the
        followers that are making progress, for which more log is kept.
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
    """Queues Raft's `Ready` objects to be written to the log in order, and merges them when the disk falls behind.

    The callback `append` starts writing a batch, and the callback `install` starts installing a snapshot. A snapshot is
    a barrier: it waits for the writes in flight, and later writes wait until `installed` is called.
    """

    def __init__(
        self, append: Callable[[Batch], None], install: Callable[[Ready], None], seconds: Callable[[], float]
    ) -> None:
        self.is_installing = False
        #: When the log thread began its current write; None while it is idle.
        self.began_s: float | None = None
        self._ended_s = self._took_s = 0.0
        self._seconds = seconds
        self._append = append
        self._install = install
        self._waiting: deque[Ready] = deque()
        self._in_flight: deque[Readies] = deque()
        self._stored_vote = (0, 0)

    @property
    def holds_snapshot(self) -> bool:
        """Whether a snapshot is queued or being installed."""
        return self.is_installing or any(ready.snapshot for ready in self._waiting)

    def write_s(self, since_s: float) -> float | None:
        """Return how long log writes take: the last, or the current one if longer. None if idle since `since_s`."""
        if self.began_s is not None:
            return max(self._took_s, self._seconds() - self.began_s)
        return self._took_s if self._ended_s > since_s else None

    def add(self, ready: Ready) -> None:
        """Queue a Ready to be written to the log."""
        self._waiting.append(ready)
        self._write()

    def written(self, batch: Readies) -> None:
        """Record that the oldest write in flight is durable, and start the next write."""
        self._in_flight.popleft()
        self._ended_s = now_s = self._seconds()
        self._took_s, self.began_s = now_s - (self.began_s or 0.0), now_s if self._in_flight else None
        self._write()

    def installed(self) -> None:
        """Resume writing after a snapshot was installed and the log restarted."""
        self.is_installing = False
        self._write()

    def _write(self) -> None:
        while self._waiting and not self.is_installing:
            if self._waiting[0].snapshot:
                if not self._in_flight:
                    self.is_installing = True
                    self._install(self._waiting.popleft())
                return
            if self._in_flight and self._changes_nothing(self._waiting[0]):
                self._in_flight[-1].readies.append(self._waiting.popleft())
                continue
            if len(self._in_flight) == MAX_WRITES_IN_FLIGHT:
                return
            self._begin_write()

    def _begin_write(self) -> None:
        readies = []
        while self._waiting and not self._waiting[0].snapshot:
            readies.append(self._waiting.popleft())
        batch = Readies.of_readies(readies)
        self._stored_vote = readies[-1].hard_state[:2]
        if not self._in_flight:
            self.began_s = self._seconds()
        self._in_flight.append(batch)
        self._append(batch)

    def _changes_nothing(self, ready: Ready) -> bool:
        """Return whether a Ready has no entries and no new term or vote. A commit index need not be stored."""
        return not ready.entries and ready.hard_state[:2] == self._stored_vote


class NoteSchedule:
    """Schedules writes of the sync note, the file that records how far the log is durable and committed.

    The note is written as soon as log writes pause, periodically while they continue, and never while idle.
    """

    def __init__(self, log: Log, write: Callable[[SyncNote], None]) -> None:
        self._log = log
        self._write = write
        self._seen: SyncNote | None = None
        self._written: SyncNote | None = None
        self._ticks_behind = 0

    def tick(self, committed_index: int) -> None:
        """Record on disk how far the log is durable and committed, if writes have paused or `BUSY_TICKS` have passed.

        Entries up to `committed_index` must be durable at this member.
        """
        note = self._log.durable.committed(committed_index)
        if note != self._written:
            self._ticks_behind += 1
            if note == self._seen or self._ticks_behind >= BUSY_TICKS:
                self._written, self._ticks_behind = note, 0
                self._write(note)
        self._seen = note
