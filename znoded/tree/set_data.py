"""Setting the data of znodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode
from znoded.tree import keyspace, quota
from znoded.tree.acl import WRITE
from znoded.tree.history.block import DATA_CHANGED
from znoded.tree.paths import check_path
from znoded.tree.refusal import Refused
from znoded.tree.request_fields import ends_of_path_and_data, int_at
from znoded.tree.tenants import writes as tenant_writes
from znoded.tree.tenants.state import BEHIND_ROOT, ROOT
from znoded.tree.znode import owner_of, stat_of, version_of, with_data

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree


def set_data(tree: Tree, time_ms: int, session: Session, identities: bytes, record: bytes) -> bytes:
    """op setData: the reply is the Stat. A null path is a bad path here, like an empty one.

    Raises Refused, in the order of protocol facts 3, or JuteError. `batch` has a fast path that has to do the same.
    """
    path_end, data_end = ends_of_path_and_data(record)
    path, data, version = record[4:path_end], record[path_end:data_end], int_at(record, data_end)
    concerns_tenants = tree.tenants is not None or ROOT <= path < BEHIND_ROOT
    if concerns_tenants:
        tree.require_role(WRITE, path, identities)
    before = tree.nodes.get(path)
    if before is None:
        raise Refused(ErrorCode.NO_NODE if check_path(path) else ErrorCode.BAD_ARGUMENTS)
    tree.require(WRITE, path, identities)
    node = with_data(before, data, tree.zxid, time_ms)
    added_bytes = len(node) - len(before)
    if tree.quotas:
        quota.check(tree, path, 0, added_bytes)
    if version != -1 and version != version_of(before):
        raise Refused(ErrorCode.BAD_VERSION)
    keyspace.check(tree, added_bytes)
    if concerns_tenants:
        tenant_writes.check_overhead(tree, path, 0, 0, len(data) - 4)
        is_plain = not owner_of(before) and path not in tree.kinds
        tenant_writes.check(tree, identities, path, data[4:], 0, added_bytes, is_plain)

    acl = tree.acls.get(path)
    tree.replace(path, node)
    tree.history.add((tree.zxid, time_ms, DATA_CHANGED, path, before, node, acl, b""))
    tree.events.append((DATA_CHANGED, path, acl))
    if tree.quotas:
        quota.count(tree, path, 0, added_bytes)
    if quota.ROOT_SLASH <= path < quota.BEHIND_ROOT:
        quota.node_set(tree, path)
    if tree.tenants is not None:
        tree.tenants.changed(path, 0, added_bytes)
    return stat_of(node)
