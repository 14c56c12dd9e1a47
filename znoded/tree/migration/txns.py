"""Applies ZooKeeper's txns to the tree. They are already committed, so no ACL, quota or limit is checked."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING

from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.op_traits import Trait, ops_with
from znoded.jute.ops import EventType, Op
from znoded.jute.primitives import encode_buffer, encode_int, encode_ustring
from znoded.jute.txns import Change, Check, CloseSession, Create, CreateSession, Delete, Failed, SetAcl, SetData, Txn
from znoded.tree import quota
from znoded.tree.acl import Acls
from znoded.tree.create import CONTAINER
from znoded.tree.delete import RESERVED, remove_node
from znoded.tree.history.authors import Cause, encode_author
from znoded.tree.history.block import ChangeKind, kept_acl
from znoded.tree.migration.commands import TxnRequest
from znoded.tree.migration.state import ELSEWHERE
from znoded.tree.paths import parent_of
from znoded.tree.reconfig import CONFIG
from znoded.tree.sessions import Session, end_session, zookeeper_password
from znoded.tree.undo import Undo
from znoded.tree.znode import (
    NO_OWNER,
    new_stat,
    next_count,
    stat_of,
    version_of,
    with_child_created,
    with_creates,
    with_data,
    with_next_aversion,
    with_version,
)

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

_CREATED, _DATA_CHANGED = int(EventType.NODE_CREATED), int(EventType.NODE_DATA_CHANGED)
_CHILDREN_CHANGED = int(EventType.NODE_CHILDREN_CHANGED)
_KNOWN_ERRORS = frozenset(map(int, ErrorCode))
#: The create ops whose reply includes a Stat.
_WITH_STAT = ops_with(Trait.CREATE) - {Op.CREATE}
#: A callback that receives each change just before it is applied.
Rehearse = Callable[[Txn, Change], None]


class Mismatch(Exception):
    """A ZooKeeper txn conflicts with the tree's state. The tree is left unchanged."""

    def __init__(self, path: bytes, problem: str) -> None:
        super().__init__(f"{path[:200].decode(errors='replace')!r} {problem}")


def _skip_rehearsal(txn: Txn, change: Change) -> None: ...


def apply_txn(tree: Tree, txn: Txn, request: TxnRequest, rehearse: Rehearse = _skip_rehearsal) -> tuple[int, bytes]:
    """Apply a txn that ZooKeeper has committed, and return the error code and body of the reply to `request`.

    The caller sets `tree.zxid` first. `rehearse` sees each change. Raises Mismatch if the txn conflicts with the tree.
    """
    tree.author = encode_author(Cause.ZOOKEEPER, txn.session)
    if txn.op == Op.MULTI:
        return 0, _failed_multi(txn) if txn.has_failed else _multi(tree, txn, request.detail, rehearse)
    (change,) = txn.changes
    if type(change) is Failed:
        return _known_error(change.error), b""
    rehearse(txn, change)
    if type(change) is CreateSession:
        add_session(tree, txn.session, change.timeout_ms)
    elif type(change) is CloseSession:
        if txn.session in tree.sessions:
            end_session(tree, tree.sessions[txn.session])
    else:
        return 0, _change(tree, txn, change, request.op in _WITH_STAT)
    return 0, b""


def add_session(tree: Tree, session_id: int, timeout_ms: int) -> None:
    """Add a session from ZooKeeper, and link it to any of its ephemerals that were in the tree before it."""
    if session_id == NO_OWNER or session_id in tree.sessions:
        return
    session = tree.sessions[session_id] = Session(session_id, timeout_ms, zookeeper_password(session_id), 0, ELSEWHERE)
    tree.dirty.sessions.add(session_id)
    for path in [path for path, owner in tree.kept.items() if owner == session_id]:
        del tree.kept[path]
        session.add_ephemeral(path)


def put_acl(tree: Tree, path: bytes, acl: Acls | None) -> Acls | None:
    """Set a znode's ACL and return its stored form. An empty ACL means open access, as in ZooKeeper."""
    stored = tree.shared_acls.stored(acl) if acl else None
    if stored is not None or path in tree.acls:
        tree.replace_acl(path, stored)
    return stored


def _known_error(error: int) -> int:
    """Replace an unknown error code with SYSTEM_ERROR, since it would kill a client's connection thread."""
    return error if error in _KNOWN_ERRORS else ErrorCode.SYSTEM_ERROR


def _failed_multi(txn: Txn) -> bytes:
    errors = [_known_error(change.error) if type(change) is Failed else 0 for change in txn.changes]
    return b"".join(MULTI_HEADER.pack(Op.ERROR, False, error) + encode_int(error) for error in errors) + MULTI_END


def _multi(tree: Tree, txn: Txn, wants_stat: bytes, rehearse: Rehearse) -> bytes:
    results = []
    with Undo(tree):
        for index, change in enumerate(txn.changes):
            if type(change) is not Check:
                rehearse(txn, change)
            op = Op.SET_DATA if type(change) is SetData else Op.DELETE if type(change) is Delete else Op.CHECK
            if type(change) is Create:
                op = Op.CREATE2 if change.op in _WITH_STAT or wants_stat[index : index + 1] == b"\1" else Op.CREATE
            results.append(MULTI_HEADER.pack(op, False, 0) + _change(tree, txn, change, op is Op.CREATE2))
    return b"".join(results) + MULTI_END


def _change(tree: Tree, txn: Txn, change: Change, wants_stat: bool) -> bytes:
    if type(change) is SetData:
        return _set_data(tree, txn, change)
    if type(change) is Create:
        stat = _create(tree, txn, change)
        return encode_ustring(change.path) + (stat if wants_stat else b"")
    if type(change) is SetAcl:
        return _set_acl(tree, txn, change)
    if type(change) is Delete:
        _require(tree, change.path)
        if change.path in tree.children or change.path in RESERVED:
            raise Mismatch(change.path, "was deleted there and cannot be deleted here")
        remove_node(tree, change.path)
    return b""


def _require(tree: Tree, path: bytes) -> None:
    if path not in tree.nodes:
        raise Mismatch(path, "exists there and is missing here")


def _existing(tree: Tree, path: bytes) -> bytes:
    _require(tree, path)
    return tree.large.current(path)


def _create(tree: Tree, txn: Txn, create: Create) -> bytes:
    path, parent = create.path, parent_of(create.path)
    if path in tree.nodes or not path.startswith(b"/"):
        raise Mismatch(path, "was created there and cannot be created here")
    _require(tree, parent)
    parent_end = tree.large.end_of(parent)
    owner, data_bytes = txn.session if create.is_ephemeral else NO_OWNER, len(create.data or b"")
    stat = new_stat(txn.zxid, txn.time_ms, owner, data_bytes)
    node = encode_buffer(create.data) + stat
    creates = _creates_after(tree, parent, create)
    tree.replace(path, node)
    new_end = with_child_created(parent_end, txn.zxid)
    tree.large.set_end(parent, with_creates(new_end, creates, txn.zxid) if tree.level >= Level.SAFETY else new_end)
    tree.replace_created(parent, creates)
    tree.link(path, parent, owner)
    acl = put_acl(tree, path, create.acl)
    if create.op in (Op.CREATE_CONTAINER, Op.CREATE_TTL):
        tree.replace_kind(path, CONTAINER if create.op == Op.CREATE_CONTAINER else max(1, create.ttl_ms))
    tree.history.record(_CREATED, path, b"", node, acl, parent_end)
    tree.events += ((_CREATED, path, acl), (_CHILDREN_CHANGED, parent, tree.acls.get(parent)))
    if tree.quotas:
        quota.count(tree, path, 1, data_bytes)
    if path.startswith(quota.ROOT_SLASH):
        quota.node_created(tree, path)
    if tree.tenants is not None:
        tree.tenants.changed(path, 1, data_bytes)
    return stat


def _creates_after(tree: Tree, parent: bytes, create: Create) -> int:
    """Return the parent's sequence counter after `create`. Raises Mismatch if a sequence number went backwards.

    ZooKeeper's servers can disagree on this counter, so the result is the higher of this cluster's and the txn's. The
    txn's counter is not positive after a wraparound or in very old txns; this cluster's is then just incremented.
    """
    ours, theirs = tree.created.get(parent, 0), create.parent_cversion
    if tree.level < Level.SAFETY or ours < 0 or theirs <= 0:
        return next_count(ours)
    if theirs <= ours and create.path.endswith(b"%010d" % (theirs - 1)):
        raise Mismatch(create.path, f"got a sequence number there that is below the {ours} given out before")
    return max(ours, theirs)


def _set_data(tree: Tree, txn: Txn, change: SetData) -> bytes:
    path, before = change.path, _existing(tree, change.path)
    if path == CONFIG:  # the cluster keeps its own /zookeeper/config
        return stat_of(before)
    node = with_data(before, encode_buffer(change.data), txn.zxid, txn.time_ms)
    if change.version != version_of(node):
        if version_of(before) >= 0:  # ZooKeeper releases disagree on the version after -2
            raise Mismatch(path, f"got version {change.version} there and has version {version_of(before)} here")
        node = with_version(node, change.version)
    acl = tree.acls.get(path)
    tree.replace(path, node)
    tree.history.record(_DATA_CHANGED, path, before, node, acl)
    tree.events.append((_DATA_CHANGED, path, acl))
    if tree.quotas:
        quota.count(tree, path, 0, len(node) - len(before))
    if path.startswith(quota.ROOT_SLASH):
        quota.node_set(tree, path)
    if tree.tenants is not None:
        tree.tenants.changed(path, 0, len(node) - len(before))
    return stat_of(node)


def _set_acl(tree: Tree, txn: Txn, change: SetAcl) -> bytes:
    path, before = change.path, _existing(tree, change.path)
    node, acl_before = with_next_aversion(before), kept_acl(tree.acls.get(path))
    tree.replace(path, node)
    tree.history.record(ChangeKind.ACL_CHANGED, path, before, node, acl_before)
    tree.history.acl_changed(txn.zxid)
    put_acl(tree, path, change.acl)
    return stat_of(node)
