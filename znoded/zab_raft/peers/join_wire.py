"""Encodes and decodes the one request on a connection for `Purpose.ENTER`, and its response."""

from __future__ import annotations

from enum import IntEnum
from struct import Struct
from typing import NamedTuple, TypeVar

from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.zab_raft.causes import decode_reason, encode_reason
from znoded.zab_raft.core.conf_change import encode_bindings, read_bindings
from znoded.zab_raft.peers.bootstrap import (
    HISTORY_BYTES,
    Blocked,
    Denied,
    Empty,
    JoinRequest,
    Response,
    Seeded,
    SeedMark,
    Welcome,
)
from znoded.zab_raft.peers.handshake import ADDRESS_BYTES_LIMIT

REQUEST_BYTES_LIMIT = 64
RESPONSE_BYTES_LIMIT = 1 << 20

#: A `SeedMark`.
_MARK = Struct(f">{HISTORY_BYTES}sq")
#: A raft id.
_DENIED = Struct(">Q")
_BYTE = Struct(">B")
_JOIN_HEAD = Struct(">B?")
_WELCOME = Struct(">16sQ?I")
_MEMBER = Struct(">QI")
_Code = TypeVar("_Code", bound=IntEnum)


class Query(IntEnum):
    """A request for `server.N` lines of the responder's configuration."""

    #: The requester's line.
    OWN_LINE = 2
    #: All lines, if the responder has no data and may take over its member number at a new address.
    SERVER_LINES = 3


class Lines(NamedTuple):
    """The response to a `Query`. The text is empty if there are no such lines."""

    query: Query
    text: str


Request = JoinRequest | Query
_JOIN = 1


class Kind(IntEnum):
    """The kind of a response."""

    EMPTY = 1
    SEEDED = 2
    BLOCKED = 3
    WELCOME = 4
    DENIED = 5
    LINES = 6


def encode_request(request: Request) -> bytes:
    if isinstance(request, Query):
        return bytes([request])
    return bytes([_JOIN, request.wants_empty]) + (_MARK.pack(*request.seed) if request.seed else b"")


def decode_request(payload: bytes) -> Request:
    """Decode a request. Raises JuteError."""
    reader = Reader(payload)
    if payload[:1] != bytes([_JOIN]):
        return _decode_code(reader, Query)
    _, wants_empty = reader.unpack(_JOIN_HEAD)
    return JoinRequest(SeedMark(*reader.unpack(_MARK)) if reader.remaining else None, wants_empty)


def encode_response(response: Response | Lines) -> bytes:
    match response:
        case Empty(digest, voters):
            return bytes([Kind.EMPTY]) + encode_buffer(digest) + encode_buffer(voters)
        case Seeded(digest, zxid, history, was_standalone, voters):
            seed = _MARK.pack(history, zxid) + bytes([was_standalone])
            return bytes([Kind.SEEDED]) + encode_buffer(digest) + encode_buffer(voters) + seed
        case Blocked():
            return bytes([Kind.BLOCKED, response])
        case Welcome():
            return bytes([Kind.WELCOME]) + encode_bindings(response.bindings.items()) + _encode_welcome(response)
        case Denied(raft_id, reason):
            return bytes([Kind.DENIED]) + _DENIED.pack(raft_id) + encode_reason(reason)
        case Lines(query, text):
            return bytes([Kind.LINES, query]) + text.encode()


def decode_response(payload: bytes) -> Response | Lines:
    """Decode a response. Raises JuteError."""
    reader = Reader(payload)
    match _decode_code(reader, Kind):
        case Kind.EMPTY:
            return Empty(reader.buffer() or b"", reader.buffer() or b"")
        case Kind.SEEDED:
            digest, voters, (history, zxid) = reader.buffer() or b"", reader.buffer() or b"", reader.unpack(_MARK)
            return Seeded(digest, zxid, history, any(reader.unpack(_BYTE)), voters)
        case Kind.BLOCKED:
            return _decode_code(reader, Blocked)
        case Kind.WELCOME:
            bindings = dict(read_bindings(reader))
            return _decode_welcome(reader)._replace(bindings=bindings)
        case Kind.DENIED:
            (raft_id,) = reader.unpack(_DENIED)
            return Denied(raft_id, decode_reason(payload[reader.position :]))
        case Kind.LINES:
            return Lines(_decode_code(reader, Query), payload[reader.position :].decode(errors="replace"))


def _encode_welcome(welcome: Welcome) -> bytes:
    """Encode a `Welcome` without its bindings."""
    head = _WELCOME.pack(welcome.cell, welcome.raft_id, welcome.is_initial, len(welcome.members))
    members = [
        _MEMBER.pack(raft_id, number) + encode_buffer(address.encode())
        for raft_id, (number, address) in sorted(welcome.members.items())
    ]
    return b"".join((head, *members, welcome.membership))


def _decode_welcome(reader: Reader) -> Welcome:
    cell, raft_id, is_initial, count = reader.unpack(_WELCOME)
    if count * (_MEMBER.size + 4) > reader.remaining:
        raise JuteError(f"{count} members in {reader.remaining} bytes")
    members = {}
    for _ in range(count):
        member, number = reader.unpack(_MEMBER)
        address = reader.buffer() or b""
        if len(address) > ADDRESS_BYTES_LIMIT:
            raise JuteError(f"an address of {len(address)} bytes")
        members[member] = number, address.decode(errors="replace")
    return Welcome(cell, raft_id, is_initial, reader.data[reader.position :], members)


def _decode_code(reader: Reader, codes: type[_Code]) -> _Code:
    (code,) = reader.unpack(_BYTE)
    if code not in list(codes):
        raise JuteError(f"no {codes.__name__} has the code {code}")
    return codes(code)
