"""Reads ZooKeeper's transaction log format (protocol.md 14.3) from a seekable stream."""

from __future__ import annotations

import re
import struct
from collections.abc import Iterator
from typing import BinaryIO
from zlib import adler32

from znoded.jute.txns import TXN_HEADER
from znoded.migrate.errors import Corrupt
from znoded.migrate.files.snapshot import MAX_FIELD_BYTES

_MAGIC = b"ZKLG"
_HEADER_BYTES = 16
#: A record's prefix: the Adler-32 and the length of its payload.
_PREFIX = struct.Struct(">qi")
_END_MARK = b"B"
#: Matches the possible start of a record: a nonzero 32-bit checksum in eight bytes, then a nonzero length.
_CANDIDATE = re.compile(rb"(?=\0{4}(?!\0{4})....(?!\0{4})[\0-\x08]...)", re.DOTALL)
_CHUNK_BYTES = 1 << 20
#: The most bytes to checksum while searching for a valid record after a broken one. A torn record needs far fewer.
_MAX_SEARCH_BYTES = 1 << 30


class TxnLog:
    """Iterates over a transaction log file, yielding each record's offset and payload. Raises Corrupt.

    Afterwards, `torn_offset` is the offset of a last record that a crash truncated, or None if the log ends cleanly.
    """

    def __init__(self, file: BinaryIO) -> None:
        self.torn_offset: int | None = None
        self._file = file

    def __iter__(self) -> Iterator[tuple[int, bytes]]:
        file = self._file
        header = file.read(_HEADER_BYTES)
        offset = len(header)
        if header.startswith(_MAGIC):
            while (payload := self._record(offset)) is not None:
                yield offset, payload
                offset += _PREFIX.size + len(payload) + len(_END_MARK)
        elif header.strip(b"\0") and not _MAGIC.startswith(header):
            raise Corrupt(0, "this is not a transaction log of ZooKeeper 3.0 or later")
        else:
            offset = 0  # the server crashed before the header was synced
        self._check_tail(offset)

    def _record(self, offset: int) -> bytes | None:
        checksum, payload = self._read_frame()
        if payload is not None and adler32(payload) != checksum:
            raise Corrupt(offset, "the checksum of a record is wrong")
        return payload

    def _read_frame(self) -> tuple[int, bytes | None]:
        """Read the next record's checksum and payload, unverified. The payload is None if the record is incomplete."""
        prefix = self._file.read(_PREFIX.size)
        checksum, size_bytes = _PREFIX.unpack(prefix) if len(prefix) == _PREFIX.size else (0, 0)
        if not TXN_HEADER.size <= size_bytes <= MAX_FIELD_BYTES:
            return checksum, None
        payload = self._file.read(size_bytes)
        return checksum, payload if self._file.read(1) == _END_MARK else None

    def _check_tail(self, end: int) -> None:
        """Scan the bytes after offset `end`: set `torn_offset` if any is nonzero, and raise Corrupt at a valid record.

        ZooKeeper treats any broken record as the end of the log, and silently drops the valid records after it.
        """
        file, start, searched_bytes = self._file, end, 0
        while file.seek(start) == start and (chunk := file.read(_CHUNK_BYTES + _PREFIX.size)):
            if chunk.count(0) != len(chunk):
                self.torn_offset = end
                for candidate in _CANDIDATE.finditer(chunk):
                    offset = start + candidate.start()
                    checksum, size_bytes = _PREFIX.unpack_from(chunk, candidate.start())
                    file.seek(offset + _PREFIX.size + size_bytes)
                    if size_bytes < TXN_HEADER.size or file.read(1) != _END_MARK:
                        continue
                    searched_bytes += size_bytes
                    file.seek(offset + _PREFIX.size)
                    if searched_bytes > _MAX_SEARCH_BYTES or adler32(file.read(size_bytes)) == checksum:
                        raise Corrupt(end, f"a record is broken, and more records follow at offset {offset}")
            start += _CHUNK_BYTES


def zxid_of(payload: bytes) -> int:
    """Return a record's zxid, decoding only its header."""
    zxid: int = TXN_HEADER.unpack_from(payload)[2]
    return zxid
