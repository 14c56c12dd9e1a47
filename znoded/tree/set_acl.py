"""Setting the ACL of znodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.tree import keyspace, memory, settings
from znoded.tree.acl import ADMIN
from znoded.tree.history.block import ChangeKind, kept_acl
from znoded.tree.paths import check_path
from znoded.tree.request_fields import set_acl_fields
from znoded.tree.tenants.writes import check_overhead
from znoded.tree.znode import aversion_of, stat_of, with_next_aversion

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree


def set_acl(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a setACL and return the new Stat, in which only aversion changes. No watch fires (protocol.md 4)."""
    path, requested, version = set_acl_fields(command, at)
    if path is None or not check_path(path):
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    acl = tree.requested_acl(requested)
    tree.require_role(ADMIN, path)
    node = tree.nodes.get(path)
    if node is None:
        raise Refused(ErrorCode.NO_NODE)
    tree.require(ADMIN, path)
    settings.check_set_acl(tree, path, acl)
    if version not in (-1, aversion_of(node)):
        raise Refused(ErrorCode.BAD_VERSION)
    added_bytes = keyspace.acl_bytes(acl) - keyspace.acl_bytes(tree.acls.get(path))
    freed_bytes = memory.acl_overhead(tree, path, tree.acls.get(path), is_set=True)
    overhead_bytes = memory.acl_overhead(tree, path, acl) - freed_bytes
    keyspace.check(tree, added_bytes, overhead_bytes)
    check_overhead(tree, path, 0, added_bytes, 0, overhead_bytes)
    before, node = node, with_next_aversion(node)
    tree.replace(path, node)
    acl_before = kept_acl(tree.acls.get(path))
    tree.history.record(ChangeKind.ACL_CHANGED, path, before, node, acl_before)
    tree.history.acl_changed(tree.zxid)
    tree.replace_acl(path, acl)
    return stat_of(node)
