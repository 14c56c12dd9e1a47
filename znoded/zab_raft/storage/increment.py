"""Sorts an increment (one atomic update of the checkpoint) into chunks, and writes and reads the increment file.

An increment that is too large for one LMDB transaction, whose dirty pages take anonymous memory, is first written
durably to a file. Several transactions then apply it. It is still atomic: after a crash, startup replays the file.

    file      magic, format, crc32c of the rest, log index, term, chunks
    chunk     table length, number of changes, table, changes
    change    key length, value length (-1: the key is deleted), key, value
"""

from __future__ import annotations

import mmap
import os
import time
from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from itertools import chain, islice
from struct import Struct
from struct import error as StructError
from typing import NamedTuple

from znoded.common.atomic_file import replacing
from znoded.jute.checksum import crc32c
from znoded.zab_raft.errors import CheckpointDamaged
from znoded.zab_raft.storage.files import UNFINISHED, Files

#: A key and its new value; `None` when the key is deleted.
Item = tuple[bytes, bytes | None]
#: Table name -> key -> new value, or None for a deleted key.
Changes = Mapping[bytes, Mapping[bytes, bytes | None]]

MAGIC = b"zincrmnt"
FORMAT = 1
#: The number of changes per chunk; transactions are made of whole chunks. With fewer, reacquiring the GIL for each
#: chunk and step would take longer than the work.
CHUNK_ITEMS = 256
CHUNK_BYTES = 1 << 19
YIELD_GIL_S = 0.0001
#: Up to this many items need no pause: they take almost no time, and large values are copied without the GIL.
FEW_ITEMS = 64
#: How much of the file is synced at a time. Each sync delays the log's syncs, which clients wait for.
SYNC_BYTES = 1 << 18

_START = Struct(">8sII")
_POSITION = Struct(">QQ")
_CHUNK = Struct(">II")
_ITEM = Struct(">Ii")
_SORTED_RUN_KEYS = 2048
#: `_sorted_keys` samples one key in this many.
_SAMPLE_STEP = 32


class Chunk(NamedTuple):
    """A small batch of changes to one table, sorted by key."""

    table: bytes
    items: list[Item]
    size_bytes: int


def yield_gil(items: int = CHUNK_ITEMS) -> None:
    """Sleep briefly so that the reactor thread gets the GIL. Call this at least every 0.5 ms of background work.

    Without a real sleep, this thread would retake the GIL before the reactor wakes up. The sleep is skipped if only a
    few `items` were just processed: waking from it would interrupt the reactor again, for very little work.
    """
    if items > FEW_ITEMS:
        time.sleep(YIELD_GIL_S)


class SortedChunks:
    """Iterates over a checkpoint's changes in small batches, sorted by key so that they share LMDB page writes.

    It can be iterated repeatedly. To save memory, it holds only the sorted keys, and looks the values up as it goes.
    """

    def __init__(self, changes: Changes) -> None:
        self._changes = changes
        self._keys = {table: _sorted_keys(values) for table, values in changes.items()}
        self.item_count = sum(map(len, self._keys.values()))

    def __iter__(self) -> Iterator[Chunk]:
        for table, keys in self._keys.items():
            value_of = self._changes[table].__getitem__
            for start in range(0, len(keys), CHUNK_ITEMS):
                some_keys = keys[start : start + CHUNK_ITEMS]
                values = list(map(value_of, some_keys))
                items = list(zip(some_keys, values, strict=True))
                size_bytes = sum(map(len, some_keys)) + sum(map(len, filter(None, values)))
                if size_bytes < CHUNK_BYTES:
                    yield Chunk(table, items, size_bytes)
                else:
                    yield from _cut_by_size(table, items)
                yield_gil(len(items))


def _cut_by_size(table: bytes, items: list[Item]) -> Iterator[Chunk]:
    start = size_bytes = 0
    for end, (key, value) in enumerate(items, 1):
        size_bytes += len(key) + len(value or b"")
        if size_bytes >= CHUNK_BYTES or end == len(items):
            yield Chunk(table, items[start:end], size_bytes)
            start, size_bytes = end, 0


def _sorted_keys(keys: Iterable[bytes]) -> list[bytes]:
    """Sort keys in many short steps, because one large sort would hold the GIL and stall the reactor.

    Short runs are sorted first. A sample of the runs gives bounds that split the keys into ranges of about a run's
    length, and each range is sorted separately. That is several times as fast as a merge in Python.
    """
    rest, runs = iter(keys), []
    while run := sorted(islice(rest, _SORTED_RUN_KEYS)):
        runs.append(run)
        yield_gil(len(run))
    if len(runs) < 2:
        return runs[0] if runs else []
    # Sample each run from a different offset, or the samples of similar runs would lie close together.
    sample = _sorted_keys(key for i, run in enumerate(runs) for key in run[i % _SAMPLE_STEP :: _SAMPLE_STEP])
    step = _SORTED_RUN_KEYS // _SAMPLE_STEP
    merged: list[bytes] = []
    for bound in sample[step::step]:
        in_range: list[bytes] = []
        for run in runs:
            if run and run[0] < bound:
                end = bisect_left(run, bound)
                in_range += run[:end]
                del run[:end]
        merged += sorted(in_range)
        yield_gil(len(in_range))
    merged += sorted(chain.from_iterable(runs))
    return merged


def write_increment(files: Files, path: str, parts: Iterable[Chunk], index: int, term: int) -> None:
    """Write a checkpoint update to the increment file, durably. A crash or `OSError` leaves the whole file or none."""
    with replacing(files, path, path + UNFINISHED) as descriptor:
        position = _POSITION.pack(index, term)
        checksum = crc32c(position)
        offset = _START.size + len(position)
        unsynced_bytes = 0
        for chunk in parts:
            content = _encode(chunk)
            checksum = crc32c(content, checksum)
            files.write(descriptor, offset, [content])
            offset += len(content)
            unsynced_bytes += len(content)
            if unsynced_bytes >= SYNC_BYTES:
                files.sync(descriptor)
                unsynced_bytes = 0
            yield_gil()
        files.write(descriptor, 0, [_START.pack(MAGIC, FORMAT, checksum), position])


class IncrementReader:
    """Reads a checkpoint update from an increment file. `index` and `term` are the log position after the update."""

    def __init__(self, path: str) -> None:
        """Map the file and verify its checksum. Raises `CheckpointDamaged`."""
        self._damaged = CheckpointDamaged(f"{path} is not valid: the increment is damaged")
        if os.path.getsize(path) < _START.size + _POSITION.size:
            raise self._damaged
        with open(path, "rb") as file:
            self._data = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_READ)
        magic, version, checksum = _START.unpack_from(self._data)
        with memoryview(self._data) as view:
            valid = crc32c(view[_START.size :]) == checksum
        if magic != MAGIC or version != FORMAT or not valid:
            raise self._damaged
        self.index, self.term = _POSITION.unpack_from(self._data, _START.size)

    def chunks(self) -> Iterator[Chunk]:
        """Yield the file's chunks of changes in the order in which they were written. Raises `CheckpointDamaged`."""
        offset = _START.size + _POSITION.size
        while offset < len(self._data):
            try:
                chunk, offset = self._chunk_at(offset)
            except StructError as error:
                raise self._damaged from error
            yield chunk

    def close(self) -> None:
        self._data.close()

    def _chunk_at(self, offset: int) -> tuple[Chunk, int]:
        table_bytes, count = _CHUNK.unpack_from(self._data, offset)
        offset += _CHUNK.size + table_bytes
        table = self._data[offset - table_bytes : offset]
        start, items = offset, []
        for _ in range(count):
            key_bytes, value_bytes = _ITEM.unpack_from(self._data, offset)
            offset += _ITEM.size + key_bytes
            key = self._data[offset - key_bytes : offset]
            value = None
            if value_bytes >= 0:
                offset += value_bytes
                value = self._data[offset - value_bytes : offset]
            items.append((key, value))
        return Chunk(table, items, offset - start), offset


def _encode(chunk: Chunk) -> bytes:
    pieces = [_CHUNK.pack(len(chunk.table), len(chunk.items)), chunk.table]
    for key, value in chunk.items:
        pieces.append(_ITEM.pack(len(key), -1 if value is None else len(value)))
        pieces.append(key)
        if value:
            pieces.append(value)
    return b"".join(pieces)
