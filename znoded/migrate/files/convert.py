"""Converts ZooKeeper's state to a znoded tree, and a tree to a ZooKeeper snapshot. No I/O.

ZooKeeper stores the number of children ever created as the cversion, and marks containers and TTL nodes in the owner
field. The tree stores the Stat as clients see it, and keeps that number and the znode's kind in separate tables.
"""

from __future__ import annotations

from collections.abc import Iterator

from znoded.jute.primitives import INT, encode_buffer
from znoded.jute.stat import STAT
from znoded.migrate.files.snapshot import write_snapshot
from znoded.migrate.files.state import (
    CONTAINER_MARK,
    ROOT,
    STAT_AT,
    STORED_STAT,
    TTL_MARK,
    TTL_MASK,
    ZooKeeperState,
    node_digest,
)
from znoded.tree import keyspace, memory, quota
from znoded.tree.acl import SharedAcls
from znoded.tree.create import CONTAINER
from znoded.tree.paths import names_bytes
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import Session, as_long, split_id, zookeeper_password
from znoded.tree.tables import mark_all_dirty
from znoded.tree.tree import Tree
from znoded.tree.znode import STAT_BYTES, lead, with_data_only

_NO_DATA = encode_buffer(b"")
#: An empty /zookeeper/config, as on a new server. The imported value would send Curator to the old servers.
_NEW_CONFIG = _NO_DATA + STORED_STAT.pack(0, 0, 0, 0, 0, 0, -1, 0, 0)


def to_tree(state: ZooKeeperState) -> Tree:
    """Build a tree from `state`, marked dirty for the next checkpoint. Consumes `state`, to avoid a second copy."""
    tree = Tree()
    state.add_reserved()
    if CONFIG not in state.nodes:
        state.set_acl(CONFIG, tree.acls[CONFIG])
    state.add(CONFIG, _NEW_CONFIG)
    tree.zxid, tree.time_ms = state.zxid, state.time_ms
    tree.history.log.load(lambda _table: (), state.zxid)
    for session_id, timeout_ms in state.sessions.items():
        tree.sessions[session_id] = Session(session_id, timeout_ms, zookeeper_password(session_id), attach=0)
    for member, number in sorted(map(split_id, (*state.sessions, *state.ended_sessions.values()))):
        tree.session_numbers[member] = number
    tree.nodes, tree.acls, tree.shared_acls = state.nodes, state.acls, SharedAcls()
    for path, acl in tree.acls.items():
        tree.acls[path] = tree.shared_acls.add(acl)
    tree.children = {parent: paths for parent, paths in state.children.items() if paths}
    tree.children_bytes = {parent: names_bytes(parent, paths) for parent, paths in tree.children.items()}
    for path, node in tree.nodes.items():
        tree.nodes[path] = _import_node(tree, path, node)
    quota.find_quotas(tree)
    quota.recount(tree)
    tree.keyspace_bytes = keyspace.measure(tree)
    tree.overhead_bytes = memory.measure_overhead(tree)
    mark_all_dirty(tree)
    return tree


def _import_node(tree: Tree, path: bytes, node: bytes) -> bytes:
    """Convert a znode from ZooKeeper's stored form, and add its owner, kind and count of created children to `tree`.

    ZooKeeper's owner field holds a session id, or else flag bits for a container or TTL znode. The ids of sessions
    opened at server 255 can look like those bits, so the sessions are searched first.
    """
    czxid, mzxid, ctime, mtime, version, creates, aversion, owner, pzxid = STORED_STAT.unpack(node[STAT_AT:])
    if owner and owner in tree.sessions:
        tree.sessions[owner].add_ephemeral(path)
    elif owner:
        tree.kinds[path] = CONTAINER if owner == CONTAINER_MARK else max(1, owner & TTL_MASK)
        owner = 0
    if creates:
        tree.created[path] = creates
    data = node[:STAT_AT]
    children = len(tree.children.get(path, ()))
    cversion = lead(2 * creates, children)
    return data + STAT.pack(
        czxid, mzxid, ctime, mtime, version, cversion, aversion, owner, len(data) - INT.size, children, pzxid
    )


def to_snapshot(tree: Tree, zxid: int) -> Iterator[bytes]:
    """Encode the tree lazily as chunks of the file `snapshot.<zxid>`. The tree must not change meanwhile."""
    sessions = {session.id: session.timeout_ms for session in tree.sessions.values()}
    return write_snapshot(zxid, sessions, tree.acls, _stored_nodes(tree))


def _stored_nodes(tree: Tree) -> Iterator[tuple[bytes, bytes]]:
    stack = [ROOT]
    while stack:
        path = stack.pop()
        stack += tree.children.get(path, ())
        yield path, stored_node(tree, path)


def tree_digest(tree: Tree) -> int:
    """Compute the tree's digest as ZooKeeper does (digest version 2)."""
    return as_long(sum(node_digest(path, stored_node(tree, path)) for path in tree.nodes) % (1 << 64))


def stored_node(tree: Tree, path: bytes) -> bytes:
    """Return the znode at `path` in ZooKeeper's stored form, as used in `ZooKeeperState.nodes`."""
    node = with_data_only(tree.nodes[path], _NO_DATA) if path == CONFIG else tree.nodes[path]
    czxid, mzxid, ctime, mtime, version, _, aversion, owner, _, _, pzxid = STAT.unpack(node[-STAT_BYTES:])
    if path in tree.kinds:
        owner = CONTAINER_MARK if tree.kinds[path] == CONTAINER else TTL_MARK | tree.kinds[path]
    creates = tree.created.get(path, 0)
    return node[:-STAT_BYTES] + STORED_STAT.pack(czxid, mzxid, ctime, mtime, version, creates, aversion, owner, pzxid)
