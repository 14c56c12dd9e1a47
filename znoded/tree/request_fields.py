"""Fast decoders for write requests. They return tuples, since record objects would cost as much as the writes.

Each decoder starts at offset `at`, and returns null as None. Data stays an encoded buffer, as a znode stores it. They
raise JuteError for the same inputs as the record classes in `jute`.
"""

from __future__ import annotations

import struct
from functools import lru_cache
from typing import Any, TypeAlias

from znoded.jute.multi_header import MULTI_HEADER
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import INT, JuteError, Reader
from znoded.jute.records import ACL_VECTOR
from znoded.tree.acl import OPEN_ACL, OPEN_ACL_RECORD, Acls

#: Path, data, ACL, flags, TTL in ms, end offset.
CreateFields: TypeAlias = tuple[bytes | None, bytes, Acls | None, int, int | None, int]
#: (op, fields) for each operation, with the path as first field. A setData has only its path and its start offset.
MultiOps: TypeAlias = list[tuple[int, Any]]

DELETE, SET_DATA, CHECK, CREATE_TTL = map(int, (Op.DELETE, Op.SET_DATA, Op.CHECK, Op.CREATE_TTL))
_CREATES_WITHOUT_TTL = frozenset(map(int, (Op.CREATE, Op.CREATE2, Op.CREATE_CONTAINER)))
_FLAGS_WITHOUT_TTL = frozenset(range(CreateFlags.CONTAINER + 1))
_WITH_VERSION_ONLY = frozenset((DELETE, CHECK))
#: The encoded open ACL followed by encoded create flags -> those flags.
_OPEN_ACL_FLAGS = {OPEN_ACL_RECORD + INT.pack(flags): int(flags) for flags in CreateFlags}
_OPEN_ACL_AND_FLAGS_BYTES = len(OPEN_ACL_RECORD) + INT.size
#: Decoded ACLs up to this encoded size are cached: an application sends the same few with every create.
_CACHED_ACL_BYTES = 4096
_unpack_int, _unpack_header = INT.unpack_from, MULTI_HEADER.unpack_from
_unpack_two_ints = struct.Struct(">ii").unpack_from
_HEADER_BYTES = MULTI_HEADER.size


def path_and_version(record: bytes, at: int) -> tuple[bytes | None, int, int]:
    """Decode a delete or check request into (path, version, end offset)."""
    try:
        (size,) = _unpack_int(record, at)
        at += 4
        if size < 0:
            return _null(size), _unpack_int(record, at)[0], at + 4
        end = at + size
        return record[at:end], _unpack_int(record, end)[0], end + 4
    except struct.error:
        raise _truncated(record) from None


def create_fields(record: bytes, at: int) -> CreateFields:
    """Decode a create request at offset `at` into (path, data, ACL, flags, TTL, end offset). TTL is always None.

    As a fast path, an open ACL that is followed by valid flags is returned as the `OPEN_ACL` object itself.
    """
    try:
        (size,) = _unpack_int(record, at)
        at += 4
        data_at = at + size if size > 0 else at
        path = record[at:data_at] if size >= 0 else _null(size)
        (size,) = _unpack_int(record, data_at)
        if size < 0:
            _null(size)
            size = 0
        acl_at = data_at + 4 + size
        data = record[data_at:acl_at]
        end = acl_at + _OPEN_ACL_AND_FLAGS_BYTES
        flags = _OPEN_ACL_FLAGS.get(record[acl_at:end])
        if flags is not None:
            return path, data, OPEN_ACL, flags, None, end
        acl, end = _acl_at(record, acl_at)
        return path, data, acl, _unpack_int(record, end)[0], None, end + 4
    except struct.error:
        raise _truncated(record) from None


def set_acl_fields(record: bytes, at: int) -> tuple[bytes | None, Acls | None, int]:
    """Decode a setACL request into (path, ACL, version)."""
    path, _, after_count = path_and_version(record, at)  # the number of entries is where a version would be
    try:
        acl, end = _acl_at(record, after_count - 4)
        return path, acl, _unpack_int(record, end)[0]
    except struct.error:
        raise _truncated(record) from None


def create_ttl_fields(record: bytes, at: int) -> CreateFields:
    """Decode a createTTL request."""
    path, data, acl, flags, _, end = create_fields(record, at)
    return path, data, acl, flags, Reader(record, end).long(), end + 8


def multi_ops(record: bytes, at: int) -> MultiOps:
    """Decode the multi at offset `at` into (op, fields) pairs. Raises JuteError if malformed (protocol.md 8).

    As in ZooKeeper, a null path is malformed. So are a null ACL and invalid flags in a create, except in a createTTL.
    """
    ops: MultiOps = []
    fields: tuple[Any, ...]
    while True:
        try:
            op, is_done, _ = _unpack_header(record, at)
        except struct.error:
            raise _truncated(record) from None
        if is_done:
            return ops
        at += _HEADER_BYTES
        if op in _CREATES_WITHOUT_TTL:
            path, _, acl, flags, _, at = fields = create_fields(record, at)
            if acl is None or flags not in _FLAGS_WITHOUT_TTL:
                raise JuteError(f"a create with a null ACL or flags {flags} in a multi")
        elif op in _WITH_VERSION_ONLY:
            path, _, at = fields = path_and_version(record, at)
        elif op == SET_DATA:
            path, size, data_at = path_and_version(record, at)  # the length of the data is where a version would be
            if size < 0:
                _null(size)
                size = 0
            fields, at = (path, at), data_at + size + 4
        elif op == CREATE_TTL:
            path, _, _, _, _, at = fields = create_ttl_fields(record, at)
        else:
            raise JuteError(f"op {op} in a multi")
        if path is None:
            raise JuteError("a null path in a multi")
        ops.append((op, fields))


def _acl_at(record: bytes, at: int) -> tuple[Acls | None, int]:
    """Decode the ACL at offset `at`, and return it with its end offset. Raises struct.error or JuteError."""
    (entries,) = _unpack_int(record, at)
    end = at + 4
    for _ in range(entries):  # skip each entry's permissions, scheme and id
        _, size = _unpack_two_ints(record, end)
        end += 8 + size if size > 0 else 8
        (size,) = _unpack_int(record, end)
        end += 4 + size if size > 0 else 4
    return (_cached_acl if end - at <= _CACHED_ACL_BYTES else _acl)(record[at:end]), end


def _acl(encoded: bytes) -> Acls | None:
    return ACL_VECTOR.read(Reader(encoded))


_cached_acl = lru_cache(128)(_acl)


def _null(size: int) -> bytes | None:
    """Decode a field with a negative length: return None for -1 (null), and raise JuteError otherwise."""
    if size != -1:
        raise JuteError(f"a length of {size}: only -1 (null) may be negative")
    return None


def _truncated(record: bytes) -> JuteError:
    return JuteError(f"a request that does not end within its {len(record)} bytes")
