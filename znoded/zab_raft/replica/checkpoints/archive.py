"""The backup archive: a checkpoint as one stream of bytes, written and read front to back.

    "znoded backup\\nformat 1\\n" · header frame (JSON) · chunk frames · end frame (SHA-256 of all before it)

A frame is a length and a payload. Chunks are those of a snapshot (`peers/snapshot_wire.py`), each with a checksum.
Everything here blocks.
"""

from __future__ import annotations

import hashlib
import json
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import NamedTuple

import lmdb

from znoded.jute.frames import frame
from znoded.jute.primitives import JuteError
from znoded.zab_raft.errors import CheckpointFailed, StorageError
from znoded.zab_raft.peers.identity import INCARNATION_BYTES
from znoded.zab_raft.peers.incoming_state import IncomingState
from znoded.zab_raft.peers.snapshot_send import ChunkReader
from znoded.zab_raft.peers.snapshot_wire import CHUNK_BYTES_LIMIT, FRAME_LENGTH_BYTES, Part, encode_part
from znoded.zab_raft.replica.checkpoints.spool import CheckpointView, SpoolingSource
from znoded.zab_raft.storage.checkpoint import TRANSACTION_BYTES

TITLE = b"znoded backup\n"
FORMAT = b"format 1\n"
MAX_HEADER_BYTES = 64 * 1024
_CHUNK, _END = bytes([Part.CHUNK]), bytes([Part.END])


class ArchiveDamaged(StorageError):
    """The file is not a complete, valid backup archive. Callers put the file's name before the message."""


class Header(NamedTuple):
    """An archive's metadata. The state is as of `log_index` and `term`, and its last change has `zxid`.

    `current`: a quorum confirmed that the state has every write acknowledged before the backup was requested.
    `created` is ISO 8601. `cluster_id` is hexadecimal; versions before 0.6 neither write nor read it.
    """

    zxid: int
    log_index: int
    term: int
    created: str
    version: str
    current: bool
    cluster_id: str = ""


class ArchiveWriter:
    """Encodes a verified checkpoint as an archive, piece by piece, at the consumer's pace. Thread-safe."""

    def __init__(self, source: CheckpointView, header: Header) -> None:
        """Create the writer. This reads the whole source once, to compute `size_bytes`."""
        self.header = header
        self._source = SpoolingSource(source)
        self._head = TITLE + FORMAT + frame(json.dumps(header._asdict()).encode())
        self._pieces = self._write()
        self._failure = ""
        self._lock = threading.Lock()
        self._chunks_bytes = sum(map(len, iter(ChunkReader(self._source).next, None)))
        self.size_bytes = len(self._head) + self._chunks_bytes + len(encode_part(Part.END, hashlib.sha256().digest()))

    def next(self) -> bytes:
        """Return the next piece of the archive, or empty bytes at the end. Raises CheckpointFailed."""
        with self._lock:
            self._failure = self._failure or self._source.failure
            if not self._failure:
                try:
                    return next(self._pieces, b"")
                except CheckpointFailed as error:
                    self._failure = str(error)
            raise CheckpointFailed(self._failure)

    def close(self) -> None:
        """Close the read view of the checkpoint that is being archived. `next` fails from then on."""
        self._failure = self._failure or "the backup was given up"
        self._source.close()

    def _write(self) -> Iterator[bytes]:
        digest = hashlib.sha256(self._head)
        yield self._head
        reader, left_bytes = ChunkReader(self._source), self._chunks_bytes
        for chunk in iter(reader.next, None):
            digest.update(chunk)
            left_bytes -= len(chunk)
            self._source.passed(reader.position, left_bytes)
            yield chunk
        yield encode_part(Part.END, digest.digest())


class ArchiveReader:
    """Reads an archive through `read(n)`, which returns fewer than n bytes only at the end. Raises ArchiveDamaged."""

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read
        self._digest = hashlib.sha256(TITLE + FORMAT)
        if read(len(TITLE)) != TITLE:
            raise ArchiveDamaged("is not a znoded backup archive")
        if (found := self._read_exactly(len(FORMAT))) != FORMAT:
            raise ArchiveDamaged(
                f"says {found.decode(errors='replace').strip()!r}, and this version reads {FORMAT.decode().strip()}: "
                "it is damaged, or needs the version that wrote it"
            )
        self.header = _decode_header(self._read_payload(MAX_HEADER_BYTES))

    def chunks(self) -> Iterator[bytes]:
        """Yield each chunk's payload. The archive's checksum is verified only after the last chunk."""
        while True:
            expected = _END + self._digest.digest()
            payload = self._read_payload()
            if payload[:1] == _END:
                break
            if payload[:1] != _CHUNK:
                raise ArchiveDamaged("is damaged: it has other bytes, such as zeros, where a chunk should begin")
            yield payload
        if payload != expected:
            raise ArchiveDamaged("is damaged: its SHA-256 checksum does not match")
        if self._read(1):
            raise ArchiveDamaged("is damaged: there are bytes after its end")

    def unpack(self, path: str) -> None:
        """Write the checkpoint into an empty directory, and verify it. Raises StorageError or OSError."""
        header = self.header
        try:
            with closing(IncomingState(path, header.log_index, header.term, bytes(INCARNATION_BYTES))) as state:
                for payloads in _transactions(self.chunks()):
                    state.write(payloads)
                state.finish()
        except (JuteError, lmdb.BadValsizeError, lmdb.DbsFullError) as error:
            raise ArchiveDamaged(f"is damaged: {error}") from error
        except lmdb.Error as error:
            raise CheckpointFailed(f"cannot write the checkpoint in {path}: {error}") from error

    def _read_payload(self, max_bytes: int = CHUNK_BYTES_LIMIT) -> bytes:
        length = self._read_exactly(FRAME_LENGTH_BYTES)
        if int.from_bytes(length) > max_bytes:
            raise ArchiveDamaged(f"is damaged: it has a frame of {int.from_bytes(length)} bytes")
        payload = self._read_exactly(int.from_bytes(length))
        self._digest.update(length)
        self._digest.update(payload)
        return payload

    def _read_exactly(self, count: int) -> bytes:
        data = self._read(count)
        if len(data) < count:
            raise ArchiveDamaged("is truncated or damaged: it ends before its checksum")
        return data


def _decode_header(payload: bytes) -> Header:
    try:
        fields = {"cluster_id": "", **json.loads(payload)}
        header = Header(*(fields[name] for name in Header._fields))
    except (ValueError, KeyError, TypeError, RecursionError) as error:
        raise ArchiveDamaged("is damaged: its header cannot be read") from error
    has_numbers = all(isinstance(number, int) and 0 <= number < 1 << 63 for number in header[:3])
    if not has_numbers or not isinstance(header.cluster_id, str):
        raise ArchiveDamaged("is damaged: its header cannot be read")
    return header


def _transactions(payloads: Iterator[bytes]) -> Iterator[list[bytes]]:
    """Group chunks into batches of about `TRANSACTION_BYTES`, so that several share one fsync."""
    group: list[bytes] = []
    size_bytes = 0
    for payload in payloads:
        group.append(payload)
        size_bytes += len(payload)
        if size_bytes >= TRANSACTION_BYTES:
            yield group
            group, size_bytes = [], 0
    if group:
        yield group
