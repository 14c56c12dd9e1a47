"""Decodes ZooKeeper's transactions, as its logs store them and its leader sends them (protocol.md 14.3).

A transaction holds a write's outcome in absolute values, such as a sequential znode's final name or the new version.
"""

from __future__ import annotations

import struct
from typing import NamedTuple, TypeAlias

from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import Op
from znoded.jute.primitives import JuteError, Reader
from znoded.jute.records import ACL_VECTOR, Acl

#: Session, cxid, zxid, time in ms, type.
TXN_HEADER = struct.Struct(">qiqqi")
DIGEST_VERSION = 2
#: The `parent_cversion` of a create from a very old log, which has none. It means: increment the parent's count.
NEXT_CVERSION = -1
_DIGEST = struct.Struct(">iq")
_MULTI_ITEM_BYTES = 8
_CREATES = ops_with(Trait.CREATE)


class Create(NamedTuple):
    """A txn that creates a znode. `op` is the kind of create, such as createContainer or createTTL.

    `parent_cversion` is the number of children ever created under the parent, including this one.
    """

    op: int
    path: bytes
    data: bytes | None
    acl: tuple[Acl, ...] | None
    is_ephemeral: bool
    parent_cversion: int
    ttl_ms: int


class Delete(NamedTuple):
    path: bytes


class SetData(NamedTuple):
    """A change of a znode's data, by a setData or by a reconfig, which sets /zookeeper/config."""

    path: bytes
    data: bytes | None
    version: int


class SetAcl(NamedTuple):
    path: bytes
    acl: tuple[Acl, ...] | None
    aversion: int


class Check(NamedTuple):
    path: bytes
    version: int


class Failed(NamedTuple):
    """A refused write, or a skipped op of a failed multi. It uses a zxid but changes nothing."""

    error: int


class CreateSession(NamedTuple):
    timeout_ms: int


class CloseSession(NamedTuple):
    """The end of a session. `paths` lists its ephemerals, and is empty before ZooKeeper 3.6."""

    paths: tuple[bytes, ...]


Change: TypeAlias = Create | Delete | SetData | SetAcl | Check | Failed | CreateSession | CloseSession


class Txn(NamedTuple):
    """A ZooKeeper transaction: one change, or several for a multi. `digest` is the resulting tree's digest, if sent."""

    session: int
    cxid: int
    zxid: int
    time_ms: int
    op: int
    changes: tuple[Change, ...]
    digest: int | None

    @property
    def has_failed(self) -> bool:
        """Whether any op failed. No change is then applied, although a failed multi still lists its earlier ops."""
        return any(type(change) is Failed for change in self.changes)


def decode_txn(payload: bytes) -> Txn:
    """Decode a transaction: its header, its record and an optional digest. Raises JuteError."""
    reader = Reader(payload)
    session, cxid, zxid, time_ms, op = reader.unpack(TXN_HEADER)
    changes: tuple[Change, ...]
    if op == Op.MULTI:
        changes = tuple(reader.vector(_multi_item, _MULTI_ITEM_BYTES) or ())
    elif op == Op.CREATE_SESSION:
        changes = (CreateSession(reader.int()),)
    elif op == Op.CLOSE_SESSION:
        changes = (_close_session(reader),)
    else:
        changes = (_change(op, reader),)
    digest = None
    if reader.remaining == _DIGEST.size:
        version, value = reader.unpack(_DIGEST)
        digest = value if version == DIGEST_VERSION else None
    return Txn(session, cxid, zxid, time_ms, op, changes, digest)


def _multi_item(reader: Reader) -> Change:
    op = reader.int()
    return _change(op, Reader(reader.buffer() or b""))


def _close_session(reader: Reader) -> CloseSession:
    """Read a closeSession txn, in which both the list of ephemeral paths and the trailing digest are optional.

    Exactly 12 remaining bytes could be either. If their first int is 2 or more they are a digest, because a list of two
    paths would be longer.
    """
    is_digest = reader.remaining == _DIGEST.size and _DIGEST.unpack_from(reader.data, reader.position)[0] > 1
    return CloseSession(tuple(reader.strings() or ()) if reader.remaining and not is_digest else ())


def _change(op: int, reader: Reader) -> Change:
    if op in (Op.SET_DATA, Op.RECONFIG):
        return SetData(_path(reader), reader.buffer(), reader.int())
    if op in _CREATES:
        path, data, acl = _path(reader), reader.buffer(), ACL_VECTOR.read(reader)
        is_ephemeral = op in (Op.CREATE, Op.CREATE2) and reader.boolean()
        parent_cversion = reader.int() if reader.remaining else NEXT_CVERSION
        return Create(op, path, data, acl, is_ephemeral, parent_cversion, reader.long() if op == Op.CREATE_TTL else 0)
    if op in (Op.DELETE, Op.DELETE_CONTAINER):
        return Delete(_path(reader))
    if op == Op.SET_ACL:
        return SetAcl(_path(reader), ACL_VECTOR.read(reader), reader.int())
    if op == Op.CHECK:
        return Check(_path(reader), reader.int())
    if op == Op.ERROR:
        return Failed(reader.int())
    raise JuteError(f"a transaction of the unknown type {op}")


def _path(reader: Reader) -> bytes:
    path = reader.ustring()
    if path is None:
        raise JuteError("a transaction without a path")
    return path or b"/"
