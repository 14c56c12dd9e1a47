"""Deleting znodes."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import EventType
from znoded.jute.primitives import JuteError
from znoded.tree import quota, settings
from znoded.tree.acl import DELETE, Acls
from znoded.tree.history.block import PARENT_END
from znoded.tree.large_znodes import LARGE_BYTES
from znoded.tree.paths import NUL, parent_of
from znoded.tree.request_fields import path_and_version
from znoded.tree.tenants.state import AFTER_ROOT
from znoded.tree.znode import (
    BEFORE_CHILD_FIELDS,
    CHILD_COUNTS,
    INT32_MAX,
    NO_OWNER,
    NO_OWNER_BYTES,
    OLD_CHILD_COUNTS,
    OWNER_SLICE,
    data_bytes_of,
    next_count,
    owner_of,
    version_of,
)

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

#: The znodes that nobody may delete (protocol.md 5.4).
RESERVED = frozenset((b"/", b"/zookeeper", b"/zookeeper/quota", b"/zookeeper/config"))

_NODE_DELETED, _CHILDREN_CHANGED = int(EventType.NODE_DELETED), int(EventType.NODE_CHILDREN_CHANGED)
_unpack_counts, _pack_counts = OLD_CHILD_COUNTS.unpack, CHILD_COUNTS.pack


def delete(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a delete request. The reply is empty."""
    path, version, _ = path_and_version(command, at)
    if path is None:
        raise JuteError("delete of a null path")
    delete_node(tree, path, version)
    return b""


def delete_node(tree: Tree, path: bytes, version: int) -> None:
    """Delete a znode if it has `version` (-1: any). Raises Refused, with the error that ZooKeeper would give."""
    above, slash, _ = path.rpartition(b"/")
    if not slash or NUL in path or path in RESERVED:
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    is_reserved = settings.FIRST_RESERVED <= path < AFTER_ROOT
    if tree.tenants is not None or tree.moves.frozen or is_reserved:
        tree.require_role(DELETE, path)
    parent = above or b"/"
    parent_node = tree.nodes.get(parent)
    if parent_node is None:
        raise Refused(ErrorCode.NO_NODE)
    parent_acl = tree.acls.get(parent)
    if parent_acl is not None:
        tree.require(DELETE, parent)
    node = tree.nodes.get(path)
    if node is None:
        raise Refused(ErrorCode.NO_NODE)
    if is_reserved:
        settings.check_delete(tree, path)
    if version != -1 and version != version_of(node):
        raise Refused(ErrorCode.BAD_VERSION)
    if path in tree.children:
        raise Refused(ErrorCode.NOT_EMPTY)
    _remove(tree, path, node, parent, parent_node, parent_acl)


def remove_node(tree: Tree, path: bytes) -> None:
    """Remove a childless znode without any checks, as when its session ends or its TTL expires."""
    parent = parent_of(path)
    _remove(tree, path, tree.nodes[path], parent, tree.nodes[parent], tree.acls.get(parent))


def _remove(tree: Tree, path: bytes, node: bytes, parent: bytes, parent_node: bytes, parent_acl: Acls | None) -> None:
    zxid, nodes, dirty = tree.zxid, tree.nodes, tree.dirty
    if len(node) > LARGE_BYTES:
        node = tree.large.current(path)
    del nodes[path]
    acl = tree.acls.get(path)
    if (undo := tree.undo) is not None:
        undo.nodes.setdefault(path, node)
    size_bytes = len(path) + len(node)
    tree.keyspace_bytes -= size_bytes
    dirty.nodes[path] = None
    if tree.indexes.credit:
        tree.indexes.update(path, -1, -data_bytes_of(node))
    has_large_parent = len(parent_node) > LARGE_BYTES
    parent_end = tree.large.end_of(parent) if has_large_parent else parent_node[PARENT_END]
    cversion, middle, siblings = _unpack_counts(parent_end)
    cversion = cversion + 1 if cversion != INT32_MAX else next_count(cversion)
    new_end = _pack_counts(cversion, middle, siblings - 1, zxid)
    if has_large_parent:
        tree.large.set_end(parent, new_end)
    else:
        if undo is not None:
            undo.nodes.setdefault(parent, parent_node)
        nodes[parent] = dirty.nodes[parent] = parent_node[BEFORE_CHILD_FIELDS] + new_end
    tree.unlink(path, parent, NO_OWNER if node[OWNER_SLICE] == NO_OWNER_BYTES else owner_of(node))
    if acl is not None:
        tree.replace_acl(path, None)
    if path in tree.created:
        tree.replace_created(path, None)
    if (kind := tree.kinds.get(path)) is not None:
        tree.replace_kind(path, None)
    record = zxid, tree.time_ms, _NODE_DELETED, path, node, b"", acl, parent_end, tree.author, kind
    tree.history.log.add(record, size_bytes)
    tree.events.append((_NODE_DELETED, path, acl))
    tree.events.append((_CHILDREN_CHANGED, parent, parent_acl))
    if quota.ROOT_SLASH <= path < quota.AFTER_ROOT:
        quota.limits_changed(tree, path)
    if tree.quotas:
        quota.count(tree, path, -1, -data_bytes_of(node))
    if tree.tenants is not None:
        tree.tenants.changed(path, -1, -data_bytes_of(node))
