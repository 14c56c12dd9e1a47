"""Writes the log to segment files, which are preallocated, filled in order, and removed once a checkpoint covers them.

The preallocated file that becomes the next segment is called the spare.
"""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from znoded.common.metrics.histogram import Histogram
from znoded.zab_raft.core.messages import Entry, HardState, LogEnd
from znoded.zab_raft.core.node import Ready
from znoded.zab_raft.core.quorum import MAX_INDEX
from znoded.zab_raft.errors import DiskFull, LogDamaged
from znoded.zab_raft.storage.files import ABSENT, Files
from znoded.zab_raft.storage.segment import (
    HEADER_BYTES,
    MAGIC,
    PREFIX_BYTES,
    SALT_BYTES,
    SALT_OFFSET,
    Header,
    SegmentReader,
    encode_entries,
    record_prefix,
    segment_name,
    sequence_of,
)
from znoded.zab_raft.storage.sync_note import EARLIER_SALTS, NoteFile, SyncNote

DISK_FULL = (errno.ENOSPC, errno.EDQUOT)
#: How much of the next segment is filled with zeros in one step, between two batches.
FILL_BYTES = 1 << 19
#: Records that are copied into a new segment are written in pieces of about this size.
COPY_BYTES = 4 << 20
#: If a whole segment does not fit on the disk at startup, the segment size is divided by each of these in turn.
SEGMENT_DIVISORS = (2, 4, 8, 16)


@dataclass(frozen=True, slots=True)
class Batch:
    """One atomic write to the log: encoded entries and their hard state.

    `last_index` and `last_term` are the end of the log after the write. `last_term` is 0 if it is unknown.
    """

    first_index: int
    last_index: int
    hard_state: HardState
    payload: bytes
    last_term: int = field(default=0, kw_only=True)


@dataclass(frozen=True, slots=True)
class Readies(Batch):
    """A log write that stores the entries and hard state of several Raft `Ready` objects as one record.

    While it is in flight, a `Ready` with nothing to store may be added to `readies`, just to wait for this write.
    """

    readies: list[Ready]

    @classmethod
    def of_readies(cls, readies: list[Ready]) -> Readies:
        """Merge the entries and hard state of `readies` into one log record. None of them may have a snapshot."""
        entries: list[Entry] = []
        for ready in readies:
            if ready.entries:
                first = ready.entries[0].index
                while entries and entries[-1].index >= first:
                    entries.pop()
                entries += ready.entries
        state = readies[-1].hard_state
        log_end, term = readies[-1].log_end
        first_index = entries[0].index if entries else log_end + 1
        return cls(first_index, log_end, state, encode_entries(first_index, state, entries), readies, last_term=term)


@dataclass(frozen=True, slots=True)
class Restart(Batch):
    """A log write that discards the whole log, and restarts it after a snapshot that is already durable."""

    ready: Ready

    @classmethod
    def after_snapshot(cls, ready: Ready) -> Restart:
        index, term = ready.log_end
        return cls(index + 1, index, ready.hard_state, b"", ready, last_term=term)


@dataclass(slots=True, eq=False)
class Written:
    """What shows that a segment's file still has what this process wrote: its identity, and the salt at two offsets.

    An older copy that is written over the file lacks the record that was the newest at the last check, or the newest.
    """

    status: os.stat_result
    salt: int
    checked_offset: int = SALT_OFFSET
    newest_offset: int = SALT_OFFSET

    @classmethod
    def found_at(cls, path: str) -> Written:
        """Describe a segment that an earlier process wrote."""
        with closing(SegmentReader(path)) as reader:
            return cls(os.stat(path), reader.header.salt)

    def has_salt(self, descriptor: int, offset: int) -> bool:
        return os.pread(descriptor, SALT_BYTES, offset) == self.salt.to_bytes(SALT_BYTES)

    def is_in(self, descriptor: int) -> bool:
        """Return whether an open file is the one that was written, and still has those records."""
        for offset in (self.checked_offset, self.newest_offset):
            self.checked_offset = offset  # a missing record is looked for again
            if not self.has_salt(descriptor, offset):
                return False
        return os.path.samestat(os.fstat(descriptor), self.status)


class Sealed(NamedTuple):
    """A log segment that is no longer appended to: it is full, or an earlier process wrote it."""

    path: str
    last_index: int
    size_bytes: int
    #: None until a `Log` takes the segment over.
    written: Written | None = None


class Log:
    """Appends to the log's segment files in one directory. Only one thread at a time may use it.

    A copy-on-write file system or a quota can fail any operation for lack of space, even within an allocated file. That
    raises `DiskFull`, and the call may be retried. A file whose write or sync failed is never written again, since a
    second sync could report success without the lost pages. Instead, the preallocated next segment is deleted, and the
    current segment is replaced by a copy.

    After any other `OSError` the log's state on disk is unknown, and it must not be written again.
    """

    def __init__(self, path: str, segment_bytes: int, files: Files) -> None:
        #: The durations of synced writes, in seconds.
        self.syncs = Histogram()
        #: The durable end of the log, set from `begin` on. Any thread may read it, and write it to `note_file`.
        self.durable: SyncNote
        self.note_file = NoteFile(path, files)
        self._path = path
        self._segment_bytes = segment_bytes
        self._files = files
        self._spare_path = os.path.join(path, "spare")
        self._next_spare_path = os.path.join(path, "spare.next")
        self._spare: int | None = None
        self._spare_bytes = 0
        self._filled_bytes = 0
        self._has_next_spare = False
        self._descriptor = -1
        self._needs_copy = False  # the current segment, or its name, may not be durable
        self._header: Header
        self._written: Written
        self._offset = 0
        self._size_bytes = 0
        self._salts: tuple[int, ...] = ()  # of the newest segments
        self._sealed: list[Sealed] = []
        self._current: Sealed | None = None  # None while its file is replaced
        # The segments that this process has found or made. A path is added before its file, and dropped after it.
        self._known_paths: set[str] = set()

    @property
    def has_spare(self) -> bool:
        """Whether the file for the next segment is allocated."""
        return self._spare is not None

    @property
    def has_unfilled_spare(self) -> bool:
        """Whether the preallocated file for the next segment is due to be filled with zeros.

        It is not due until the current segment is half full, because a checkpoint may free a segment for reuse first.
        """
        is_half_full = 2 * self._offset > self._size_bytes
        return self._spare is not None and self._filled_bytes < self._spare_bytes and is_half_full

    def begin(
        self,
        sequence: int,
        hard_state: HardState,
        first_index: int,
        last_index: int,
        tail: Sequence[bytes],
        segments: Sequence[Sealed] = (),
        last_term: int = 0,
    ) -> None:
        """Start segment number `sequence` with the hard state and the records in `tail`, and remove all older segments.

        `tail` holds the entries `first_index` .. `last_index`. They are rewritten because the old segments may end in a
        torn record, or may have been read from a page cache that never reached the disk.

        On a full disk, keep the old `segments` and append to the last instead. Raises `DiskFull` if even that fails.
        """
        self._known_paths.update(self._listed_paths() if self._descriptor < 0 else ())
        base_bytes = HEADER_BYTES + sum(PREFIX_BYTES + len(payload) for payload in tail)
        try:
            with self._detect_disk_full():
                if not self._has_next_spare:
                    with suppress(FileNotFoundError):  # left by an earlier process, perhaps with another size
                        self._files.remove(self._next_spare_path)
                self._make_spare(self._segment_bytes + base_bytes - HEADER_BYTES)
                while self._filled_bytes < self._spare_bytes:
                    self._fill_part()  # synced all at once below: nothing else needs the disk yet
                self._install(Header(sequence, self._new_salt(), first_index, hard_state, base_bytes), tail)
        except DiskFull:
            if not segments or self._needs_copy:
                raise
            with self._detect_disk_full():
                self._resume_in_copy(segments)
        else:
            self._remove_before(sequence)
        self._set_durable(hard_state, last_term, last_index)

    def resume(self, segments: Sequence[Sealed], hard_state: HardState, last_index: int, last_term: int) -> None:
        """At startup, reopen the existing segments for appending, without rewriting them all. Raises `DiskFull`."""
        self._known_paths.update(self._listed_paths())
        with self._detect_disk_full():
            self._resume_in_copy(segments)
        self._set_durable(hard_state, last_term, last_index)

    def _listed_paths(self) -> list[str]:
        names = sorted(os.listdir(self._files.locate(self._path)))
        return [os.path.join(self._path, name) for name in names if sequence_of(name) is not None]

    def _set_durable(self, hard_state: HardState, last_term: int, last_index: int) -> None:
        header, log_end = self._header, LogEnd(last_term, last_index)
        self.durable = SyncNote(header.sequence, header.salt, self._offset, hard_state, log_end, self._salts[:-1])

    def _remove_before(self, sequence: int) -> None:
        self._sealed.clear()
        with suppress(DiskFull), self._detect_disk_full():  # leftovers are ignored, and removed at the next start
            for path in sorted(self._known_paths - {self._segment_path(sequence)}):
                with suppress(FileNotFoundError):
                    self._files.remove(path)
                self._known_paths.remove(path)
            self._files.sync_directory(self._path)

    def _resume_in_copy(self, segments: Sequence[Sealed]) -> None:
        """Replace the last segment with a synced copy, and continue appending to that copy. Raises `DiskFull`.

        Only the last segment can be torn or unsynced: every other was durable before its successor began. The copy
        usually fits even on a full disk, because the segment's unused space is freed first. That is most of the
        segment, since a full disk stops writes just after a new segment has begun.
        """
        *sealed, last = segments
        with closing(SegmentReader(last.path)) as reader:
            end = max((record.end for record in reader.records()), default=HEADER_BYTES)
        descriptor = self._files.open(last.path)
        try:
            self._files.truncate(descriptor, end)  # removes only zeros or a torn record, which readers ignore
            self._files.sync(descriptor)
        finally:
            self._files.close(descriptor)
        self._make_small_spare(end)
        self._sealed = [each._replace(written=Written.found_at(each.path)) for each in sealed]
        with closing(SegmentReader(last.path)) as reader:
            self._install(replace(reader.header, salt=self._new_salt()), (each.payload for each in reader.records()))

    def _make_small_spare(self, copied_bytes: int) -> None:
        *divisors, last_divisor = SEGMENT_DIVISORS
        for divisor in divisors:
            with suppress(DiskFull):
                self._make_spare(copied_bytes + self._segment_bytes // divisor)
                return
        self._make_spare(copied_bytes + self._segment_bytes // last_divisor)

    def append(self, batch: Batch) -> None:
        """Write and sync a batch. Raises `DiskFull`; the next call must then retry the same batch.

        A file that lacks the previous record was emptied or overwritten, and gets nothing. `lost_segment` reports it.
        """
        if isinstance(batch, Restart):
            sequence = self._header.sequence + 1
            self.begin(sequence, batch.hard_state, batch.first_index, batch.last_index, (), last_term=batch.last_term)
            return
        if self._needs_copy:
            with self._detect_disk_full():
                self._copy_segment()
        payload = batch.payload
        if self._offset + PREFIX_BYTES + len(payload) > self._size_bytes:
            with self._detect_disk_full():
                self._rotate(batch.first_index, len(payload))
        prefix = record_prefix(self._header.salt, payload)
        if self._written.has_salt(self._descriptor, self._written.newest_offset):
            try:
                began_s = time.monotonic()
                self._files.write_synced(self._descriptor, self._offset, (prefix, payload))
                self.syncs.observe(time.monotonic() - began_s)
            except OSError as error:
                self._needs_copy = True
                self._raise_if_full(error)
                raise
            self._written.newest_offset = self._offset
        self._offset += len(prefix) + len(payload)
        self._set_durable(batch.hard_state, batch.last_term, batch.last_index)

    def _copy_segment(self) -> None:
        """Replace the current segment, after a failed write or sync, with a new file that holds its durable records."""
        path = self._segment_path(self._header.sequence)
        if self._current and self._is_lost(self._current, 0):
            self._needs_copy = False  # no start will read it
            return
        with closing(SegmentReader(self._files.locate(path))) as reader:
            end = max((each.end for each in reader.records() if each.end <= self._offset), default=HEADER_BYTES)
            if end != self._offset:
                raise LogDamaged(f"{reader.path} is damaged at offset {end}: the record there was durable")
            self._make_spare(max(self._segment_bytes, end))
            payloads = (each.payload for each in reader.records() if each.end <= end)
            self._install(replace(self._header, salt=self._new_salt()), payloads)

    def lost_segment(self, checkpoint_index: int) -> Sealed | None:
        """Return the newest segment that was removed, replaced or overwritten. Thread-safe; raises OSError if unknown.

        A start does not miss a removed segment that ends at or before `checkpoint_index`, but it reads a truncated one.
        """
        lost = (each for each in reversed(self._segments()) if self._is_lost(each, checkpoint_index))
        return next((each for each in lost if each in self._segments()), None)

    def foreign_segment(self) -> str:
        """Return the path of a segment that this process did not write, or "". An emptied file is nobody's.

        Thread-safe; raises OSError if unknown.
        """
        added = (path for path in self._listed_paths() if path not in self._known_paths and self._has_header(path))
        overwritten = (
            each.path
            for each in self._segments()
            if self._is_lost(each, MAX_INDEX) and self._has_header(each.path) and each in self._segments()
        )
        return next(added, "") or next(overwritten, "")

    def _has_header(self, path: str) -> bool:
        with suppress(*ABSENT), open(self._files.locate(path), "rb", buffering=0) as file:
            return file.read(len(MAGIC)) == MAGIC
        return False

    def _segments(self) -> list[Sealed]:
        current = self._current  # read first: it joins the sealed ones before it has a successor
        return [*self._sealed, current] if current else [*self._sealed]

    def _is_lost(self, segment: Sealed, checkpoint_index: int) -> bool:
        try:
            with open(self._files.locate(segment.path), "rb", buffering=0) as file:
                if os.fstat(file.fileno()).st_size < segment.size_bytes or file.read(len(MAGIC)) != MAGIC:
                    return True
                return segment.written is not None and not segment.written.is_in(file.fileno())
        except ABSENT:
            return segment.last_index > checkpoint_index

    def drop_lost(self, checkpoint_index: int) -> None:
        """Go on in a new segment if the current one is lost, and remove the lost ones that the checkpoint covers."""
        with suppress(DiskFull), self._detect_disk_full():  # the next call continues the work
            if (lost := self.lost_segment(checkpoint_index)) and lost is self._current:
                durable = self.durable
                self._rotate(durable.log_end.index + 1)
                self._set_durable(durable.hard_state, *durable.log_end)
            elif lost:
                self._forget(min(lost.last_index, checkpoint_index))

    def prepare(self) -> None:
        """Preallocate the next segment. Raises `DiskFull` if there is no space for it."""
        with self._detect_disk_full():
            self._make_spare(self._segment_bytes)

    def fill_spare(self) -> None:
        """Write zeros over a part of the next segment.

        The first write to an allocated block changes the file's metadata, and a sync has to wait until the file system
        has committed that, too. Blocks that were written before are synced in about half the time. Raises `DiskFull`.
        """
        assert self._spare is not None
        with self._detect_disk_full():
            self._fill_part()
            self._files.sync(self._spare)

    def _fill_part(self) -> None:
        assert self._spare is not None
        size_bytes = min(FILL_BYTES, self._spare_bytes - self._filled_bytes)
        if not self._files.is_taken(self._spare_path):
            self._files.write(self._spare, self._filled_bytes, [bytes(size_bytes)])
        self._filled_bytes += size_bytes

    def forget(self, index: int) -> None:
        """Remove or recycle the segments whose entries are all at or before `index`, except the current segment.

        Recycling a file as a future segment saves filling a new one with zeros, which would double the bytes written.
        Up to two files are kept for that, because a checkpoint frees several at once, and the next checkpoint often
        comes more than one segment later.
        """
        with suppress(DiskFull), self._detect_disk_full():  # the next call continues the work
            self._forget(index)

    def _forget(self, index: int) -> None:
        while self._sealed and self._sealed[0].last_index <= index:
            sealed = self._sealed[0]
            if self._has_next_spare or sealed.size_bytes != self._segment_bytes:
                self._files.remove(sealed.path)
            else:
                self._files.rename(sealed.path, self._next_spare_path)
                self._has_next_spare = True
            del self._sealed[0]
            self._known_paths.discard(sealed.path)
            self._use_next_spare()
            self._files.sync_directory(self._path)

    def _use_next_spare(self) -> None:
        """Use a recycled file as the next segment. It needs no zeroing: a new salt invalidates its old records."""
        is_filled = self._spare is not None and self._filled_bytes == self._spare_bytes
        if is_filled or not self._has_next_spare:
            return
        if self._spare is not None:
            self._files.close(self._spare)
            self._spare = None
        self._files.rename(self._next_spare_path, self._spare_path)
        self._has_next_spare = False
        self._spare = self._files.open(self._spare_path)
        self._spare_bytes = self._filled_bytes = self._segment_bytes

    def close(self) -> None:
        self._files.close(self._descriptor)
        if self._spare is not None:
            self._files.close(self._spare)

    def _rotate(self, first_index: int, payload_bytes: int = 0) -> None:
        self._make_spare(max(self._segment_bytes, HEADER_BYTES + PREFIX_BYTES + payload_bytes))
        sequence = self._header.sequence + 1
        # Use the previous hard state: the batch's own must become durable only together with its entries.
        header = Header(sequence, self._new_salt(), first_index, self.durable.hard_state, base_bytes=0)
        assert self._current is not None
        self._install(header, (), self._current._replace(last_index=self.durable.log_end.index))

    def _install(self, header: Header, payloads: Iterable[bytes], *sealed: Sealed) -> None:
        """Make the preallocated file the current segment, with these records, durably. `sealed` is its predecessor."""
        assert self._spare is not None
        offset, piece = 0, bytearray(header.encode())
        for payload in payloads:
            if len(piece) >= COPY_BYTES:
                self._files.write(self._spare, offset, [bytes(piece)])
                offset, piece = offset + len(piece), bytearray()
            piece += record_prefix(header.salt, payload)
            piece += payload
        self._files.write(self._spare, offset, [bytes(piece)])
        self._files.sync(self._spare)
        current = self._current
        written = Written(os.fstat(self._spare), header.salt)
        new = Sealed(self._segment_path(header.sequence), MAX_INDEX, self._spare_bytes, written)
        self._current = current if sealed else None
        self._known_paths.add(new.path)
        try:
            self._files.rename(self._spare_path, new.path)
            self._sealed += sealed
            current = new
        finally:
            self._current = current
        if self._descriptor >= 0:
            self._files.close(self._descriptor)
        self._descriptor, self._size_bytes = self._spare, self._spare_bytes
        self._spare = None
        self._header, self._offset, self._written = header, offset + len(piece), written
        self._salts = (*self._salts[-EARLIER_SALTS:], header.salt)
        self._needs_copy = True
        self._files.sync_directory(self._path)
        self._needs_copy = False

    def _make_spare(self, size_bytes: int) -> None:
        self._use_next_spare()
        if self._spare is not None:
            status = os.fstat(self._spare)  # a clean-up may have removed or truncated it
            is_own = status.st_nlink and not self._files.is_taken(self._spare_path)
            if is_own and status.st_size >= self._spare_bytes >= size_bytes:
                return
            self._files.close(self._spare)
            self._spare = None
        with self._detect_disk_full(size_bytes):
            self._spare, self._spare_bytes, self._filled_bytes = self._files.create(self._spare_path), size_bytes, 0
            self._files.allocate(self._spare, size_bytes)
            self._files.sync(self._spare)

    @contextmanager
    def _detect_disk_full(self, size_bytes: int = 0) -> Iterator[None]:
        """Convert an out-of-space `OSError` in the `with` block to `DiskFull`."""
        try:
            yield
        except OSError as error:
            self._raise_if_full(error, size_bytes)
            raise

    def _raise_if_full(self, error: OSError, size_bytes: int = 0) -> None:
        """If `error` means that the disk is full, remove the preallocated segment files and raise `DiskFull`.

        Those files cannot be trusted after the error, and the checkpoint may need their space more.
        """
        if error.errno not in DISK_FULL:
            return
        if self._spare is not None:
            self._files.close(self._spare)
        self._spare, self._has_next_spare = None, False
        for path in (self._spare_path, self._next_spare_path):
            with suppress(OSError):  # missing, or even removal needs space; a leftover is never read
                self._files.remove(path)
        raise DiskFull(
            f"{self._path} has no room for a log segment of {size_bytes or self._segment_bytes} bytes; free disk space"
        ) from error

    def _segment_path(self, sequence: int) -> str:
        return os.path.join(self._path, segment_name(sequence))

    @staticmethod
    def _new_salt() -> int:
        # Not zero in any byte: preallocated zeros must not look like the start of a record.
        return int.from_bytes(os.urandom(8)) | 0x0101010101010101
