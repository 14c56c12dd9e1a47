"""A simulated member's disk: real files on an in-memory file system, with simulated log and checkpoint threads.

A crash loses the records that are queued for the log and not yet written. It may leave a torn write: a part of the
oldest of those records. A pending sync note, the file that says how far the log is durable, is lost or torn likewise.
"""

from __future__ import annotations

import errno
import os
import random
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.python.failure import Failure

from tests.methods.simulation.world import Process
from znoded.zab_raft.storage.held_files import HeldFiles
from znoded.zab_raft.storage.log import Batch, Log
from znoded.zab_raft.storage.sync_note import SyncNote

#: Smaller than a real one, as the simulated records are.
SECTOR_BYTES = 64


class TornRecord(Exception):
    """Raised by a write that a simulated crash interrupts.

    `is_whole`: the record is complete anyway, because the file already had the missing bytes (zeros, for example).
    """

    def __init__(self, is_whole: bool) -> None:
        self.is_whole = is_whole


class QuickFiles(HeldFiles):
    """The storage layer's file operations, with torn writes and without fsync, which files in memory do not need.

    While `torn_bytes` is set, a synced write stores only that many bytes and raises `TornRecord`. If `scatter` is set
    too, the write stores a random subset of its sectors instead.
    """

    def __init__(self) -> None:
        super().__init__()
        self.torn_bytes: int | None = None
        self.scatter: random.Random | None = None

    def sync(self, descriptor: int) -> None: ...

    def sync_directory(self, path: str) -> None: ...

    def write_synced(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        if self.torn_bytes is not None:
            record = b"".join(pieces)
            if self.scatter is None:
                self.write(descriptor, offset, [record[: self.torn_bytes]])
            else:
                for start in range(0, len(record), SECTOR_BYTES):
                    if self.scatter.random() < 0.5:
                        self.write(descriptor, offset + start, [record[start : start + SECTOR_BYTES]])
            raise TornRecord(os.pread(descriptor, len(record), offset) == record)
        self.write(descriptor, offset, pieces)


class Disk:
    """The current condition of one machine's disk: its write latency, and whether it is full, failing or hung."""

    def __init__(self) -> None:
        self.files = QuickFiles()
        self.write_s = 0.002
        self.is_full = False
        self.fails = False
        self.hangs = False


class WorldLogThread:
    """Replaces a process's log thread: writes each batch to the real log after the disk's simulated latency.

    `on_durable(batch)` is called as soon as a record is on the disk, before the member learns of it.
    """

    def __init__(
        self,
        process: Process,
        disk: Disk,
        on_durable: Callable[[Batch], None],
        log: Log,
        reactor: object,
        on_synced: Callable[[Batch], None],
        on_writable: Callable[[bool], None],
        on_fatal: Callable[[BaseException], None],
    ) -> None:
        self.on_writable = on_writable
        self.on_synced = on_synced
        self.log = log
        #: When the last record was written, or the disk last kept a note waiting.
        self.busy_s = process.world.now_s
        self._process = process
        self._disk = disk
        self._on_durable = on_durable
        self._on_fatal = on_fatal
        self._waiting: deque[Batch] = deque()
        self._note: SyncNote | None = None
        self._is_writing = False
        self._is_over = False
        self._stopped: Deferred[None] | None = None

    def start(self) -> None:
        self.log.prepare()

    def append(self, batch: Batch) -> None:
        self._waiting.append(batch)
        self.go_on()

    def note(self, note: SyncNote) -> None:
        if self._note is None:
            self._process.at(self._disk.write_s, self._write_note, f"{self._process.name} notes")
        self._note = note

    def _write_note(self) -> None:
        if self._is_over or self._note is None:
            return
        if self._disk.hangs or self._disk.fails:
            self.busy_s = self._process.world.now_s
            self._process.at(0.1, self._write_note, f"{self._process.name} note hangs")
            return
        self.log.note_file.write(self._note)
        self._note = None

    def forget(self, index: int) -> None:
        if not self._is_over:
            self.log.forget(index)

    def drop_lost(self, checkpoint_index: int) -> None:
        if not (self._is_over or self._disk.hangs):
            self.log.drop_lost(checkpoint_index)

    def stop(self) -> Deferred[None]:
        if not self._waiting or self._disk.is_full or self._is_over:
            self._close_cleanly()
            return succeed(None)
        self._stopped = Deferred()
        return self._stopped

    def crash(self, torn_share: float | None) -> None:
        """Drop the queued writes, as the process ends. With a `torn_share`, that share of the oldest is stored."""
        if self._is_over:
            return
        if self._waiting and torn_share is not None:
            batch = self._waiting[0]
            self._disk.files.torn_bytes = int((len(batch.payload) + 16) * torn_share)
            try:
                self.log.append(batch)
            except TornRecord as torn:
                if torn.is_whole:
                    self._on_durable(batch)
        if self._note and torn_share is not None:
            self._disk.files.torn_bytes = int(SECTOR_BYTES * torn_share)
            with suppress(TornRecord):
                self.log.note_file.write(self._note)
        self._disk.files.torn_bytes = None
        self._close()

    def go_on(self) -> None:
        """Schedule the next queued write, unless one is in progress or the disk is full or hung."""
        if self._waiting and not self._is_writing and not self._disk.is_full and not self._disk.hangs:
            self._is_writing = True
            delay_s = self._disk.write_s * self._process.world.chance.uniform(0.2, 2.0)
            self._process.at(delay_s, self._write, f"{self._process.name} writes")

    def _write(self) -> None:
        self._is_writing = False
        if self._is_over or self._disk.is_full or self._disk.hangs:
            return
        if self._disk.fails:
            self._is_over = True
            self.log.close()
            self._on_fatal(OSError(errno.EIO, "the disk fails"))
            return
        self.busy_s = self._process.world.now_s
        batch = self._waiting.popleft()
        self.log.append(batch)
        if not self.log.has_spare:
            self.log.prepare()
        self._on_durable(batch)
        self._process.at(0, partial(self._report, batch), f"{self._process.name} wrote")
        self.go_on()

    def _report(self, batch: Batch) -> None:
        self.on_synced(batch)
        if self._stopped and not self._waiting:
            self._close_cleanly()
            stopped, self._stopped = self._stopped, None
            stopped.callback(None)

    def _close_cleanly(self) -> None:
        if not self._is_over:
            self.log.note_file.write(self.log.durable._replace(is_final=True))
        self._close()

    def _close(self) -> None:
        if not self._is_over:
            self._is_over = True
            self.log.close()


class WorldPool:
    """Replaces a process's checkpoint thread: runs tasks in order after a random delay, unless the disk hangs."""

    def __init__(self, process: Process, disk: Disk) -> None:
        self._process = process
        self._disk = disk
        self._tasks: deque[tuple[Callable[[bool, Any], None], Callable[..., Any], Any]] = deque()

    def start(self) -> None: ...

    def stop(self) -> None: ...

    def callInThreadWithCallback(
        self, on_result: Callable[[bool, Any], None], call: Callable[..., Any], *arguments: Any
    ) -> None:
        delay_s = self._process.world.chance.uniform(0.001, 0.05)
        self._tasks.append((on_result, call, arguments))
        self._process.at(delay_s, self._work, f"{self._process.name} pool")

    def _work(self) -> None:
        if self._disk.hangs:
            self._process.at(0.1, self._work, f"{self._process.name} pool hangs")
            return
        on_result, call, arguments = self._tasks.popleft()
        try:
            result = call(*arguments)
        except Exception:
            on_result(False, Failure())
        else:
            on_result(True, result)
