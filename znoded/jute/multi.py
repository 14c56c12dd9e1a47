"""The request and reply of multi: lists of ops or results, each with a header (docs/internals/protocol.md, 8)."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Annotated, TypeAlias

from znoded.jute.errors import ErrorCode
from znoded.jute.fields import Codec, Record, record
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import JuteError, Reader
from znoded.jute.records import (
    CheckRequest,
    Create2Reply,
    CreateReply,
    CreateRequest,
    CreateTtlRequest,
    DeleteRequest,
    EmptyRecord,
    ErrorReply,
    SetDataRequest,
    StatReply,
)

MultiItems: TypeAlias = tuple[tuple[Op, Record], ...]

_FLAGS_WITHOUT_TTL = range(CreateFlags.PERSISTENT, CreateFlags.PERSISTENT_WITH_TTL)

_WRITES: Mapping[int, type[Record]] = {
    Op.CREATE: CreateRequest,
    Op.DELETE: DeleteRequest,
    Op.SET_DATA: SetDataRequest,
    Op.CHECK: CheckRequest,
    Op.CREATE2: CreateRequest,
    Op.CREATE_CONTAINER: CreateRequest,
    Op.CREATE_TTL: CreateTtlRequest,
}
_WRITE_RESULTS: Mapping[int, type[Record]] = {
    Op.CREATE: CreateReply,
    Op.DELETE: EmptyRecord,
    Op.SET_DATA: StatReply,
    Op.CHECK: EmptyRecord,
    Op.CREATE2: Create2Reply,
    Op.ERROR: ErrorReply,
}


def reader_of_items(allowed: Mapping[int, type[Record]]) -> Callable[[Reader], MultiItems]:
    """Return a function that reads a multi's (op, record) items. It raises JuteError for an op not in `allowed`."""

    def read(reader: Reader) -> MultiItems:
        items: list[tuple[Op, Record]] = []
        while True:
            type_, done, _ = reader.unpack(MULTI_HEADER)
            if done:
                return tuple(items)
            if type_ not in allowed:
                raise JuteError(f"op {type_} in a multi; allowed are {', '.join(str(int(op)) for op in allowed)}")
            items.append((Op(type_), allowed[type_].decode(reader)))

    return read


_read_any_writes = reader_of_items(_WRITES)


def _read_writes(reader: Reader) -> MultiItems:
    """Read a multi's ops. As in ZooKeeper, invalid create flags make the whole request malformed.

    The exception is createTTL: ZooKeeper 3.9.5 fails only that op, with BAD_ARGUMENTS.
    """
    items = _read_any_writes(reader)
    for op, item in items:
        if isinstance(item, CreateRequest) and item.flags not in _FLAGS_WITHOUT_TTL:
            raise JuteError(f"op {op} with flags {item.flags} in a multi")
    return items


def encode_requests(items: MultiItems) -> bytes:
    return b"".join([MULTI_HEADER.pack(op, False, -1) + item.encode() for op, item in items]) + MULTI_END


def encode_results(items: MultiItems) -> bytes:
    parts: list[bytes] = []
    for op, item in items:
        err = item.err if isinstance(item, ErrorReply) else ErrorCode.OK
        parts.append(MULTI_HEADER.pack(op, False, err) + item.encode())
    return b"".join(parts) + MULTI_END


@record
class MultiRequest(Record):
    """A multi request: atomic writes and checks. Decoding raises JuteError for other ops or invalid create flags."""

    ops: Annotated[MultiItems, Codec(_read_writes, encode_requests, MULTI_HEADER.size)]


@record
class MultiReply(Record):
    """The reply to a multi: an (op, result) per operation. If any operation failed, every op is ERROR.

    Every kind of create that returns a Stat has the op CREATE2.
    """

    results: Annotated[MultiItems, Codec(reader_of_items(_WRITE_RESULTS), encode_results, MULTI_HEADER.size)]
