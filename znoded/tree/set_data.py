"""Setting the data of znodes."""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.primitives import INT, JuteError
from znoded.tree import keyspace, quota, settings
from znoded.tree.acl import WRITE
from znoded.tree.history.block import DATA_CHANGED
from znoded.tree.large_znodes import LARGE_BYTES
from znoded.tree.paths import check_path
from znoded.tree.tenants import writes as tenant_writes
from znoded.tree.tenants.state import AFTER_ROOT, ROOT, SETTING_BYTES
from znoded.tree.znode import (
    DATA_FIELDS,
    EMPTY_NODE_BYTES,
    INT32_MAX,
    KEPT_WITH_DATA,
    STAT_BYTES,
    next_version,
    owner_of,
)

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

_unpack_int, _unpack_kept, _pack_stat = INT.unpack_from, KEPT_WITH_DATA.unpack_from, DATA_FIELDS.pack
_STAT_AT = -STAT_BYTES


def set_data(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply the setData request at offset `at`, and return the new Stat. Raises JuteError or Refused.

    The checks run in ZooKeeper's order (protocol.md 3), and a null path is invalid. The request is decoded inline,
    because this is the most common write.
    """
    try:
        (path_bytes,) = _unpack_int(command, at)
        at += 4
        data_at = at + path_bytes if path_bytes > 0 else at
        (size,) = _unpack_int(command, data_at)
        data_bytes = size if size > 0 else 0
        version_at = data_at + 4 + data_bytes
        (wanted_version,) = _unpack_int(command, version_at)
    except struct.error:
        raise JuteError("a setData that is cut off") from None
    if path_bytes < -1 or size < -1:
        raise JuteError("a setData with a negative length")
    path, data = command[at:data_at], command[data_at:version_at]
    is_reserved = settings.FIRST_RESERVED <= path < AFTER_ROOT
    concerns_tenants = tree.tenants is not None or (is_reserved and path >= ROOT)
    if concerns_tenants:
        tree.require_role(WRITE, path)
    before = tree.nodes.get(path)
    if before is None:
        raise Refused(ErrorCode.NO_NODE if check_path(path) else ErrorCode.BAD_ARGUMENTS)
    acl = tree.acls.get(path)
    if acl is not None:
        tree.require(WRITE, path)
    if is_reserved:
        settings.check_set(tree, path)
    if tree.undo is not None and len(before) > LARGE_BYTES:
        before = tree.large.current(path)
    added_bytes = data_bytes + EMPTY_NODE_BYTES - len(before)
    if added_bytes > 0 and tree.quotas:
        quota.check(tree, path, 0, added_bytes)
    czxid, ctime, version, middle, tail = _unpack_kept(before, _STAT_AT)
    if wanted_version != -1 and wanted_version != version:
        raise Refused(ErrorCode.BAD_VERSION)
    if added_bytes > 0:
        keyspace.check(tree, added_bytes)
    if concerns_tenants:
        if data_bytes > SETTING_BYTES:
            tenant_writes.check_overhead(tree, path, 0, 0, data_bytes)
        is_plain = is_reserved and not owner_of(before) and path not in tree.kinds
        tenant_writes.check(tree, path, data[4:], 0, added_bytes, is_plain)

    zxid, time_ms = tree.zxid, tree.time_ms
    if tree.undo is not None:
        tree.undo.nodes.setdefault(path, before)
    version = version + 1 if 0 <= version < INT32_MAX else next_version(version)
    stat = _pack_stat(czxid, zxid, ctime, time_ms, version, middle, data_bytes, tail)
    tree.nodes[path] = tree.dirty.nodes[path] = node = data + stat
    record = zxid, time_ms, DATA_CHANGED, path, before, node, acl, b"", tree.author, tree.kinds.get(path)
    tree.history.log.add(record, len(path) + len(before) + len(node))
    tree.events.append((DATA_CHANGED, path, acl))
    if added_bytes:
        tree.keyspace_bytes += added_bytes
        if len(node) > tree.largest_bytes:
            tree.largest_bytes = len(node)
        if tree.indexes.credit:
            tree.indexes.update(path, 0, added_bytes)
    if tree.quotas:
        quota.count(tree, path, 0, added_bytes)
    if is_reserved and path < quota.AFTER_ROOT:
        quota.node_set(tree, path)
    if (added_bytes or is_reserved) and tree.tenants is not None:
        tree.tenants.changed(path, 0, added_bytes)
    return stat
