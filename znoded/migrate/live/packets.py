"""Encodes and decodes the packets of ZooKeeper's quorum port (docs/internals/protocol.md, 15.2 and 15.6). No I/O.

Neither a packet nor the snapshot after SNAP has a length prefix, so the reader parses both to find their end.
"""

from __future__ import annotations

import struct
from collections.abc import Generator
from enum import IntEnum
from typing import NamedTuple, TypeAlias

from znoded.jute.primitives import INT, LONG, NULL, encode_buffer
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.snapshot import MAX_FIELD_BYTES
from znoded.migrate.files.state import STORED_STAT

#: The size limit for a snapshot, which is held in memory until the sync ends.
MAX_SNAPSHOT_BYTES = 8 << 30
SASL_MAGIC = -0xA0DBCAFECAFE1234 % (1 << 64)

_HEAD = struct.Struct(">iq")
_SASL_HEAD = struct.Struct(">qi")
_SESSION_BYTES = 12
_MAX_IDENTITIES = 10_000
_SIGNATURE = encode_buffer(b"BenWasHere")


class Kind(IntEnum):
    REQUEST = 1
    PROPOSAL = 2
    ACK = 3
    COMMIT = 4
    PING = 5
    REVALIDATE = 6
    SYNC = 7
    INFORM = 8
    COMMITANDACTIVATE = 9
    NEWLEADER = 10
    FOLLOWERINFO = 11
    UPTODATE = 12
    DIFF = 13
    TRUNC = 14
    SNAP = 15
    OBSERVERINFO = 16
    LEADERINFO = 17
    ACKEPOCH = 18
    INFORMANDACTIVATE = 19


_KINDS = {int(kind): kind for kind in Kind}


class Packet(NamedTuple):
    """A quorum packet. For SNAP, `snapshot` holds the chunks of the snapshot that follows, including its signature."""

    kind: Kind
    zxid: int
    data: bytes | None = None
    snapshot: tuple[bytes, ...] = ()


class SaslPacket(NamedTuple):
    """A packet of the quorum SASL handshake. `status` is 0 for in progress, 1 for success and -1 for an error."""

    status: int
    token: bytes


class ProtocolError(MigrationError):
    """The other end is not a ZooKeeper leader, or does not behave like one."""


def encode_packet(kind: Kind, zxid: int, data: bytes | None = None, identities: bytes = NULL) -> bytes:
    """Encode a quorum packet. `identities` is an already encoded vector of auth ids, as found in commands."""
    return _HEAD.pack(kind, zxid) + encode_buffer(data) + identities


def encode_sasl(token: bytes, status: int = 0) -> bytes:
    return _SASL_HEAD.pack(SASL_MAGIC, status) + encode_buffer(token)


#: A parser step that yields whenever it needs more input.
_ParseStep: TypeAlias = Generator[None, None, None]


class PacketReader:
    """An incremental parser of quorum packets. With `has_sasl`, it first expects the packets of a SASL handshake."""

    def __init__(self, has_sasl: bool = False) -> None:
        self._buffer = bytearray()
        self._position = 0
        self._found: list[Packet | SaslPacket] = []
        #: The chunks parsed so far of the current snapshot; None outside a snapshot.
        self._snapshot: list[bytes] | None = None
        self.snapshot_bytes = 0
        self._walk = self._packets(has_sasl)

    def feed(self, data: bytes) -> list[Packet | SaslPacket]:
        """Add received bytes and return the completed packets. Raises ProtocolError, which ends all parsing."""
        self._buffer += data
        next(self._walk, None)
        found, self._found = self._found, []
        return found

    def _packets(self, has_sasl: bool) -> _ParseStep:
        while has_sasl:
            yield from self._need(_SASL_HEAD.size)
            magic, status = _SASL_HEAD.unpack(self._take(_SASL_HEAD.size))
            if magic != SASL_MAGIC:
                raise ProtocolError("it does not answer with quorum SASL")
            self._found.append(SaslPacket(status, (yield from self._bytes()) or b""))
            has_sasl = status == 0
        while True:
            yield from self._need(_HEAD.size)
            number, zxid = _HEAD.unpack(self._take(_HEAD.size))
            if number not in _KINDS:
                raise ProtocolError(f"a packet of the unknown type {number}; is this a quorum port, and is TLS set?")
            data = yield from self._bytes()
            for _ in range(2 * (yield from self._count(_MAX_IDENTITIES))):
                yield from self._bytes()
            snapshot = (yield from self._read_snapshot()) if number == Kind.SNAP else ()
            self._found.append(Packet(_KINDS[number], zxid, data, snapshot))

    def _read_snapshot(self) -> Generator[None, None, tuple[bytes, ...]]:
        self._drop_taken()
        chunks: list[bytes] = []
        self._snapshot = chunks
        yield from self._skip(_SESSION_BYTES * max(0, (yield from self._count(MAX_FIELD_BYTES // _SESSION_BYTES))))
        for _ in range((yield from self._count())):
            yield from self._skip(LONG.size)
            for _ in range((yield from self._count())):
                yield from self._skip(INT.size)
                yield from self._bytes()
                yield from self._bytes()
        while (yield from self._bytes()) != b"/":
            yield from self._skip(max(0, (yield from self._count())) + LONG.size + STORED_STAT.size)
            self._skip_whole_nodes()
        yield from self._need(len(_SIGNATURE))
        if self._take(len(_SIGNATURE)) != _SIGNATURE:
            raise ProtocolError("a snapshot without its signature")
        self._drop_taken()
        self._snapshot = None
        return tuple(chunks)

    def _skip_whole_nodes(self) -> None:
        """Skip the snapshot's znodes that are fully buffered. This is the hot loop: it runs once per znode."""
        buffer, unpack, position = self._buffer, INT.unpack_from, self._position
        size_bytes, rest_bytes = len(buffer), INT.size + LONG.size + STORED_STAT.size
        while position + INT.size <= size_bytes:
            path_bytes = unpack(buffer, position)[0]
            data_at = position + INT.size + path_bytes
            if path_bytes < 2 or data_at + INT.size > size_bytes:
                break
            data_bytes = unpack(buffer, data_at)[0]
            end = data_at + max(0, data_bytes) + rest_bytes
            if data_bytes < -1 or end > size_bytes:
                break
            position = end
        self._position = position

    def _count(self, limit: int = MAX_FIELD_BYTES) -> Generator[None, None, int]:
        """Read a length or an item count, where -1 means null. Raises ProtocolError if it is out of range."""
        yield from self._need(INT.size)
        count: int = INT.unpack(self._take(INT.size))[0]
        if not -1 <= count <= limit:
            raise ProtocolError(f"{count} is not a valid length")
        return count

    def _bytes(self) -> Generator[None, None, bytes | None]:
        size_bytes = yield from self._count()
        if size_bytes < 0:
            return None
        yield from self._need(size_bytes)
        return self._take(size_bytes)

    def _skip(self, size_bytes: int) -> _ParseStep:
        yield from self._need(size_bytes)
        self._position += size_bytes

    def _need(self, size_bytes: int) -> _ParseStep:
        while len(self._buffer) - self._position < size_bytes:
            self._drop_taken()
            yield

    def _take(self, size_bytes: int) -> bytes:
        self._position += size_bytes
        return bytes(self._buffer[self._position - size_bytes : self._position])

    def _drop_taken(self) -> None:
        if self._snapshot is not None and self._position:
            self._snapshot.append(bytes(self._buffer[: self._position]))
            self.snapshot_bytes += self._position
            if self.snapshot_bytes > MAX_SNAPSHOT_BYTES:
                raise ProtocolError(f"a snapshot of more than {MAX_SNAPSHOT_BYTES} bytes")
        del self._buffer[: self._position]
        self._position = 0
