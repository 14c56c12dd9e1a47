"""A read view of the checkpoint that tolerates slow readers, such as snapshot transfers and backups.

An open read transaction keeps LMDB from reusing pages and from enlarging its memory map. When that hinders writes, the
data still to be read is copied (spooled) to an unnamed temporary file, and the transaction is closed.
"""

from __future__ import annotations

import errno
import os
import shutil
import sys
import tempfile
import threading
from bisect import bisect_right
from collections.abc import Callable
from contextlib import ExitStack, suppress
from operator import itemgetter
from typing import BinaryIO, Protocol

import lmdb

from znoded.jute.primitives import JuteError
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.peers.snapshot_send import ChunkReader, SnapshotSource
from znoded.zab_raft.peers.snapshot_wire import FRAME_LENGTH_BYTES, decode_chunk

Items = list[tuple[bytes, bytes]]


class CheckpointView(SnapshotSource, Protocol):
    """An open read view of a checkpoint: a `CheckpointSource`, which explains the methods, or a part of one."""

    path: str

    def used_bytes(self) -> int: ...

    def on_release_request(self, release: Callable[[int], None]) -> None: ...


class SpoolingSource:
    """Owns and reads the checkpoint view `source`, or a temporary copy once the view hinders writes. Thread-safe."""

    def __init__(self, source: CheckpointView) -> None:
        self.index, self.term = source.index, source.term
        self.is_open = True
        self._source = source
        self._tables = source.tables()
        self._left_bytes = source.used_bytes()
        self._needed_after = b"", b""
        self._spool: _Spool | None = None
        #: Why the source can no longer be read; empty while it can.
        self.failure = ""
        self._lock = threading.Lock()
        source.on_release_request(self._release)

    def tables(self) -> list[bytes]:
        return self._tables

    def items(self, table: bytes, after: bytes, count: int, max_bytes: int = sys.maxsize) -> Items:
        """Return up to `count` key-value pairs of `table` after the key `after`. Raises `CheckpointFailed`."""
        with self._lock:
            if self.failure:
                raise CheckpointFailed(self.failure)
            try:
                return (self._spool or self._source).items(table, after, count, max_bytes)
            except (JuteError, OSError, lmdb.Error) as error:
                raise CheckpointFailed(f"the checkpoint in {self._source.path} cannot be read: {error}") from error

    def passed(self, position: tuple[bytes, bytes], left_bytes: int) -> None:
        """Record the (table, key) read so far and the bytes left, so that a temporary copy can skip what was read."""
        self._needed_after, self._left_bytes = position, left_bytes

    def close(self) -> None:
        self.is_open = False
        self._source.close()  # first, since that ends any spooling
        with self._lock:
            self.failure = self.failure or "the checkpoint was closed"
            if self._spool:
                self._spool.close()

    def _release(self, grown_bytes: int) -> None:
        """Copy the unread data to a temporary file and release the LMDB view. Reading continues meanwhile.

        `grown_bytes` is how much the checkpoint file grew while the view was open. If the copy would take over half of
        the free disk space, the view stays open. If the growth then takes half, reading fails: the log needs it.
        """
        path = self._source.path
        try:
            path = path if os.path.isdir(path) else tempfile.gettempdir()  # the data directory may have been removed
            free_bytes = shutil.disk_usage(path).free
            if 2 * self._left_bytes <= free_bytes:
                self._move_to(_Spool(self._source, self._needed_after, path))
            elif grown_bytes > free_bytes:
                raise OSError(errno.ENOSPC, f"{self._left_bytes} bytes are left to send and {free_bytes} are free")
            else:
                return
        except (CheckpointFailed, OSError, ValueError, lmdb.Error) as error:
            self.failure = self.failure or f"its reader is slow, and the rest cannot be kept in {path}: {error}"
        self._source.close()

    def _move_to(self, spool: _Spool) -> None:
        with self._lock:
            self._spool = spool
            if not self.is_open:
                spool.close()


class _Spool:
    """A temporary file with the part of a checkpoint that a slow reader has yet to read. It has checksums."""

    def __init__(self, source: CheckpointView, after: tuple[bytes, bytes], folder: str) -> None:
        self._ends: list[tuple[bytes, bytes]] = []  # the last table and key of each chunk
        self._offsets = [0]
        self._loaded: tuple[int, Items] = -1, []
        self._file: BinaryIO = tempfile.TemporaryFile(dir=folder)  # noqa: SIM115
        with ExitStack() as on_error:
            on_error.callback(self.close)
            reader = ChunkReader(source)
            reader.seek(*after)
            for chunk in iter(reader.next, None):
                self._offsets.append(self._offsets[-1] + self._file.write(chunk))
                self._ends.append(reader.position)
            self._file.flush()
            on_error.pop_all()

    def items(self, table: bytes, after: bytes, count: int, max_bytes: int) -> Items:
        number = bisect_right(self._ends, (table, after))
        if number == len(self._ends) or self._ends[number][0] != table:
            return []
        items = self._load(number)
        first = bisect_right(items, after, key=itemgetter(0))
        found: Items = []
        for key, value in items[first : first + count]:
            found.append((key, value))
            max_bytes -= len(key) + len(value)
            if max_bytes <= 0:
                break
        return found

    def close(self) -> None:
        """Close the file in a thread: freeing gigabytes may take seconds, and the caller may be the reactor."""
        threading.Thread(target=self._close_file, name="spool", daemon=True).start()

    def _close_file(self) -> None:
        with suppress(OSError):  # a full disk refuses what is still buffered
            self._file.close()

    def _load(self, number: int) -> Items:
        if self._loaded[0] != number:
            start = self._file.seek(self._offsets[number] + FRAME_LENGTH_BYTES)
            self._loaded = number, decode_chunk(self._file.read(self._offsets[number + 1] - start))[1]
        return self._loaded[1]
