"""Reads durable entries that are not in memory back from the log's files, while the log is being written.

All calls block. Files are read and not mapped: a page fault would stall the reactor thread too, and an I/O error or a
segment that is recycled meanwhile would kill the process.
"""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from functools import partial

from znoded.zab_raft.core.messages import ENTRY_OVERHEAD_BYTES, Entry
from znoded.zab_raft.errors import LogDamaged
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.increment import yield_gil
from znoded.zab_raft.storage.segment import (
    HEADER_BYTES,
    RECORD_BYTES,
    Header,
    Record,
    decode_record,
    record_bytes,
    segment_name,
    sequence_of,
)

BUFFER_BYTES = 1 << 20
#: How many records to read before yielding the GIL: about a millisecond of work.
RECORDS_PER_YIELD = 256


class LogReader:
    """Reads log entries from disk sequentially, starting at `first_index`. It keeps no file open between calls.

    The files also hold entries that were replaced later. These are skipped by checking `term_runs`, the valid entries'
    terms as (first index, term) pairs from the Raft core.
    """

    def __init__(self, path: str, first_index: int, files: Files | None = None) -> None:
        #: The index of the next entry to return.
        self.next_index = first_index
        self._locate = partial((files or Files()).locate, path)
        self._position: tuple[int, int] | None = None  # the segment and the offset of the next record
        self._log_end = first_index  # the index after the last record read, whose entries may have been replaced
        self._unread: deque[Entry] = deque()  # the remaining entries of the last record read

    @property
    def _path(self) -> str:
        return self._locate()

    def read(self, end_index: int, max_bytes: int, term_runs: list[tuple[int, int]]) -> list[Entry]:
        """Return the next entries before `end_index`: as many as fit in `max_bytes`, but at least one.

        `term_runs` has each term's (first index, term), to skip overwritten entries. Raises `LogDamaged` or `OSError`;
        `next_index` is then the entry that cannot be read.
        """
        entries: list[Entry] = []
        records, runs = self._records(), deque(term_runs)
        while self.next_index < end_index:
            while len(runs) > 1 and runs[1][0] <= self.next_index:
                runs.popleft()
            if not self._unread:
                self._unread += next(records).entries()
                continue
            entry = self._unread[0]
            if (entry.index, entry.term) == (self.next_index, runs[0][1]):
                max_bytes -= len(entry.data) + ENTRY_OVERHEAD_BYTES
                if entries and max_bytes < 0:
                    break
                entries.append(entry)
                self.next_index += 1
            self._unread.popleft()
        return entries

    def _records(self) -> Iterator[Record]:
        """Yield the next records. Reaching the end raises `LogDamaged`, since only durable entries are requested."""
        if self._position:
            with suppress(LogDamaged, OSError):  # a checkpoint may have removed the segment of the last call
                yield from self._records_from(*self._position)
        yield from self._records_from(self._first_segment(), HEADER_BYTES)

    def _records_from(self, sequence: int, offset: int) -> Iterator[Record]:
        while True:
            for count, record in enumerate(_records_of(_path_of(self._path, sequence), offset), 1):
                offset += record.end - record.offset
                self._position = sequence, offset
                self._log_end = record.first_index + len(record.commands)
                yield record
                if count % RECORDS_PER_YIELD == 0:
                    yield_gil()
            following = _path_of(self._path, sequence + 1)
            if not os.path.exists(following) or _header_of(following).first_index > self._log_end:
                raise LogDamaged(f"{_path_of(self._path, sequence)} is damaged at offset {offset}")
            sequence, offset = sequence + 1, HEADER_BYTES

    def _first_segment(self) -> int:
        sequence = _segment_with(self._path, self.next_index)
        if sequence is None:
            raise LogDamaged(f"{self._path} has no segment with index {self.next_index}")
        return sequence


def trim_log(path: str, checkpoint_index: int, tail_bytes: int, files: Files) -> None:
    """Remove old segments that were kept only for lagging followers, before startup reads the log into memory.

    Keep the segment that holds `checkpoint_index`, all later ones, and just enough earlier ones to exceed `tail_bytes`.
    Raises `OSError`.
    """
    try:
        newest = _segment_with(path, checkpoint_index) or 0
    except LogDamaged:
        return  # recovery will report the damage
    older = [sequence for sequence in _sequences(path) if sequence < newest]
    while older and tail_bytes >= 0:
        tail_bytes -= os.path.getsize(_path_of(path, older.pop()))
    for sequence in older:
        files.remove(_path_of(path, sequence))


def _segment_with(path: str, index: int) -> int | None:
    """Return the number of the newest segment that starts at or before `index`, or None.

    An older segment may hold that index too, but the newer one overrides it.
    """
    newest_first = reversed(_sequences(path))
    return next((each for each in newest_first if _header_of(_path_of(path, each)).first_index <= index), None)


def _sequences(path: str) -> list[int]:
    return sorted(number for name in os.listdir(path) if (number := sequence_of(name)) is not None)


def _path_of(path: str, sequence: int) -> str:
    return os.path.join(path, segment_name(sequence))


def _header_of(path: str) -> Header:
    with open(path, "rb") as file:
        return Header.decode(file.read(HEADER_BYTES), path)


def _records_of(path: str, offset: int) -> Iterator[Record]:
    """Yield the records of a segment file from `offset` on, stopping at the first invalid one."""
    salt = _header_of(path).salt
    with open(path, "rb", buffering=BUFFER_BYTES) as file:
        left_bytes = os.fstat(file.fileno()).st_size - file.seek(offset)
        while RECORD_BYTES <= (size_bytes := record_bytes(head := file.read(RECORD_BYTES), 0, salt)) <= left_bytes:
            record = decode_record(head + file.read(size_bytes - RECORD_BYTES), 0, salt, path)
            if record is None:
                return
            left_bytes -= size_bytes
            yield record
