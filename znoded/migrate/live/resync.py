"""Computes the changes that make the cluster's tree match a ZooKeeper snapshot. No I/O, but it walks both trees.

A leader sends a snapshot when its observer is far behind, but also when the leader has lost txns that the observer has.
`differences` distinguishes the two cases.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from copy import copy
from typing import NamedTuple

from znoded.jute.txns import decode_txn
from znoded.migrate.checks.differences import Difference, Kind, differences
from znoded.migrate.errors import MigrationError, quote_path
from znoded.migrate.files.convert import to_tree
from znoded.migrate.files.snapshot import Stream, read_state
from znoded.migrate.files.state import STAT_AT, STORED_STAT
from znoded.tree.migration.apply import is_foreign
from znoded.tree.migration.pieces import Item, in_pieces, node_item, removal_item, session_item
from znoded.tree.reconfig import CONFIG
from znoded.tree.tree import Tree
from znoded.tree.znode import aversion_of, czxid_of, pzxid_of, with_creates


class Dump(NamedTuple):
    """A fuzzy snapshot from ZooKeeper's leader, with the zxid at its start and the txns committed up to its end."""

    chunks: Iterable[bytes]
    zxid: int
    txns: list[bytes]


class Resync(NamedTuple):
    """The result of comparing ZooKeeper's snapshot with the cluster's tree.

    `zxid` is ZooKeeper's zxid after the snapshot and the txns sent with it. `pieces` are encoded batches of the changes
    that the cluster must apply. If ZooKeeper has lost a write, `loss` describes it and there are no pieces.
    """

    zxid: int
    pieces: Iterable[bytes] = ()
    loss: str = ""
    stray_writes: int = 0


def resync(dump: Dump, ours: Tree, our_zxid: int, is_mixed: bool) -> Resync:
    """Compute the changes that turn `ours` into the tree in `dump`. Raises MigrationError or JuteError.

    `our_zxid` is the zxid of `ours`. Unless it is 0, a write that `dump` lacks is reported as a loss. `is_mixed` means
    that loading an earlier dump was interrupted, so some znodes of `ours` are ahead of `our_zxid`.
    """
    theirs = tree_of(dump, ours)
    found = list(differences(theirs, ours, our_zxid, is_mixed=is_mixed)) if our_zxid else []
    if loss := next((each.text for each in found if each.kind is Kind.LOST_WRITE), ""):
        return Resync(theirs.zxid, loss=f"its leader {loss}")
    _keep_ours(theirs, ours, found)
    return Resync(theirs.zxid, list(in_pieces(_difference(theirs, ours))))


def count_strays(dump: Dump, our_zxid: int) -> Resync:
    """Count ZooKeeper's client writes after `our_zxid`, as a lower bound. Raises MigrationError or JuteError."""
    state, zxid = read_state(Stream(dump.chunks)), dump.zxid
    changed = (STORED_STAT.unpack(node[STAT_AT:])[1] for path, node in state.nodes.items() if path != CONFIG)
    written = {mzxid for mzxid in changed if mzxid > our_zxid}
    for txn in map(decode_txn, dump.txns):
        zxid = txn.zxid
        if zxid > our_zxid and is_foreign(txn):
            written.add(zxid)
    return Resync(max(zxid, our_zxid), stray_writes=len(written))


def tree_of(dump: Dump, ours: Tree) -> Tree:
    """Build a tree from `dump`, taking any ACL that it lacks from `ours`. Raises MigrationError or JuteError."""
    state = read_state(Stream(dump.chunks))
    state.zxid = dump.zxid
    for txn in dump.txns:
        state.replay(decode_txn(txn))
    for path in sorted(state.unknown_acls):
        czxid, *_, aversion, _, _ = STORED_STAT.unpack(state.nodes[path][STAT_AT:])
        own = ours.nodes.get(path)
        if own is None or (czxid_of(own), aversion_of(own)) != (czxid, aversion):
            raise MigrationError(f"the snapshot lacks the ACL of {quote_path(path)}")
        state.set_acl(path, ours.acls.get(path))
    state.remove_orphans()
    return to_tree(state)


def _keep_ours(theirs: Tree, ours: Tree, found: list[Difference]) -> None:
    """Patch ZooKeeper's tree, `theirs`, so that clients see no value go backwards when the cluster adopts it.

    `found` lists the znodes that differ although no write was lost. If the ACL differs, the cluster's is kept.
    Otherwise the znode gets the higher of the two child-create counts, and of the two pzxids.
    """
    for kind, path, _ in found:
        if kind is Kind.ACL and path in ours.acls:
            theirs.acls[path] = ours.acls[path]
        elif kind is Kind.ACL:
            del theirs.acls[path]
        else:
            creates = (ours if kind is Kind.COUNTER_BEHIND else theirs).created.get(path, 0)
            pzxid = max(pzxid_of(theirs.nodes[path]), pzxid_of(ours.nodes[path]))
            theirs.nodes[path], theirs.created[path] = with_creates(theirs.nodes[path], creates, pzxid), creates


def _difference(theirs: Tree, ours: Tree) -> Iterator[bytes]:
    for session_id in sorted(theirs.sessions.keys() - ours.sessions.keys()):
        yield session_item(Item.SESSION, session_id, theirs.sessions[session_id].timeout_ms)
    yield from map(removal_item, sorted(ours.nodes.keys() - theirs.nodes.keys(), reverse=True))
    stack = [b"/"]
    while stack:
        path = stack.pop()
        stack += reversed(theirs.children.get(path, {}))
        if path != CONFIG and (path not in ours.nodes or _stored(theirs, path) != _stored(ours, path)):
            yield node_item(theirs, path)
    for session_id in sorted(ours.sessions.keys() - theirs.sessions.keys()):
        yield session_item(Item.REMOVED_SESSION, session_id)


def _stored(tree: Tree, path: bytes) -> tuple[object, ...]:
    return tree.nodes[path], tree.acls.get(path), tree.created.get(path, 0), tree.kinds.get(path)


# ---- a tree for another thread


def copy_of(tree: Tree) -> Tree:
    """Return a shallow copy of the tree that another thread can read while the reactor changes the original.

    Each table is copied in one C call. The sets of children and the session objects are still shared.
    """
    copied = copy(tree)
    copied.nodes, copied.acls, copied.kinds = dict(tree.nodes), dict(tree.acls), dict(tree.kinds)
    copied.created, copied.children_bytes = dict(tree.created), dict(tree.children_bytes)
    copied.sessions, copied.kept, copied.quotas = dict(tree.sessions), dict(tree.kept), dict(tree.quotas)
    return copied
