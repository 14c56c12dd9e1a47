"""Translates the commands in znoded's Raft log into requests to ZooKeeper's leader. No I/O.

The leader trusts its observers, and one malformed record stops all writes of a 3.9 ensemble. So every record is fully
decoded and re-encoded. A command that ZooKeeper must not or need not see is replaced by a no-op (a multi of one check).
When ZooKeeper commits the no-op, znoded builds the real reply, which keeps the session's replies in order.
"""

from __future__ import annotations

from typing import NamedTuple

from znoded.common.login_schemes import AUTH
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.fields import Record
from znoded.jute.multi import MultiRequest
from znoded.jute.multi_header import MULTI_END
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import JuteError, Reader, encode_int, encode_ustring, readable
from znoded.jute.records import (
    CheckRequest,
    CreateRequest,
    CreateTtlRequest,
    DeleteRequest,
    PathRequest,
    SetAclRequest,
    SetDataRequest,
)
from znoded.tree.commands import ATTACH, Command
from znoded.tree.create import MAX_TTL_MS
from znoded.tree.migration.commands import TxnRequest

PLACEHOLDER = MultiRequest(((Op.CHECK, CheckRequest(b"/", -1)),)).encode()
_REQUEST_HEADER_BYTES = 8
_WITH_TTL = (CreateFlags.PERSISTENT_WITH_TTL, CreateFlags.PERSISTENT_SEQUENTIAL_WITH_TTL)
_RECORDS: dict[int, type[Record]] = {
    Op.CREATE: CreateRequest,
    Op.CREATE2: CreateRequest,
    Op.CREATE_CONTAINER: CreateRequest,
    Op.CREATE_TTL: CreateTtlRequest,
    Op.DELETE: DeleteRequest,
    Op.SET_DATA: SetDataRequest,
    Op.SET_ACL: SetAclRequest,
}


class Request(NamedTuple):
    """A write to forward to ZooKeeper. `txn_request` is kept, to reply to the client once ZooKeeper has committed."""

    op: int
    record: bytes
    txn_request: TxnRequest


class Abilities(NamedTuple):
    """Describes the requests that the ensemble accepts. ZooKeeper 3.4 disconnects on a container or TTL create."""

    max_buffer_bytes: int
    has_extended_types: bool = True


def to_request(op: int, record: bytes, abilities: Abilities) -> Request:
    """Translate a client's write for ZooKeeper. Never raises: an invalid one becomes a no-op with an error reply."""
    try:
        return _request(op, record, abilities)
    except Refused as refused:
        return _placeholder(op, refused.err)
    except JuteError:
        return _placeholder(op, ErrorCode.MARSHALLING_ERROR)


def _placeholder(op: int, error: int = 0, detail: bytes = b"") -> Request:
    return Request(Op.MULTI, PLACEHOLDER, TxnRequest(op, error, True, detail))


def _request(op: int, record: bytes, abilities: Abilities) -> Request:
    if len(record) + _REQUEST_HEADER_BYTES > abilities.max_buffer_bytes:
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    reader = Reader(record)
    if op in _RECORDS:
        request = _RECORDS[op].decode(reader)
        _check(op, request, abilities)
        return Request(_portable_op(Op(op)), request.encode(), TxnRequest(op))
    if op == Op.MULTI:
        operations = MultiRequest.decode(reader).ops
        if not operations:
            return _placeholder(op, detail=MULTI_END)
        for each, request in operations:
            _check(each, request, abilities)
        multi = MultiRequest(tuple((_portable_op(each), request) for each, request in operations))
        return Request(op, multi.encode(), TxnRequest(op, detail=bytes(each == Op.CREATE2 for each, _ in operations)))
    if op == Op.CREATE_SESSION:
        return Request(op, encode_int(reader.int()), TxnRequest(op))
    if op == Op.CLOSE_SESSION:
        return Request(op, b"", TxnRequest(op))
    if op == Op.SYNC:
        path = PathRequest.decode(reader).path
        return _placeholder(op, detail=encode_ustring(None if path is None else readable(path)))
    if op == ATTACH:
        return _placeholder(op, detail=encode_int(reader.int()))
    if op in (Command.BARRIER, Command.CUTOVER):
        return _placeholder(op, detail=record)
    if op == Command.DECIDED_RECONFIG:  # only a refused reconfig is forwarded
        return _placeholder(op, reader.int())
    raise Refused(ErrorCode.RECONFIG_DISABLED if op == Op.RECONFIG else ErrorCode.UNIMPLEMENTED)


def _portable_op(op: Op) -> Op:
    """Replace create2, which ZooKeeper 3.4 lacks, with create. The two differ only in their reply."""
    return Op.CREATE if op == Op.CREATE2 else op


def _check(op: int, request: Record, abilities: Abilities) -> None:
    """Raise Refused or JuteError for a null path, bad flags, TTL or ACL, or a znode type that ZooKeeper lacks."""
    match request:
        case SetDataRequest(None) | SetAclRequest(None):
            raise Refused(ErrorCode.BAD_ARGUMENTS)
        case CreateRequest(None) | CreateTtlRequest(None) | DeleteRequest(None) | CheckRequest(None):
            raise JuteError("a null path")
        case CreateRequest(flags=flags) if not CreateFlags.PERSISTENT <= flags <= CreateFlags.CONTAINER:
            raise Refused(ErrorCode.BAD_ARGUMENTS)
        case CreateTtlRequest(flags=flags, ttl_ms=ttl_ms) if flags not in _WITH_TTL or not 0 < ttl_ms <= MAX_TTL_MS:
            raise Refused(ErrorCode.BAD_ARGUMENTS)
    if isinstance(request, CreateRequest | CreateTtlRequest):
        is_extended = op == Op.CREATE_CONTAINER or request.flags >= CreateFlags.CONTAINER
        if is_extended and not abilities.has_extended_types:
            raise Refused(ErrorCode.UNIMPLEMENTED)
    if isinstance(request, CreateRequest | CreateTtlRequest | SetAclRequest):
        if not request.acl or any(entry.scheme is None for entry in request.acl):
            raise Refused(ErrorCode.INVALID_ACL)
        if any(entry.id is None and entry.scheme != AUTH.name for entry in request.acl):
            raise JuteError("an ACL entry without an id")
