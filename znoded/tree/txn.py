"""The TXN command, used for all HTTP API writes: evaluate compares, then atomically apply one of two lists of ops.

The member that serves the request proposes the command under its own internal session. New ephemerals belong to another
session, which the request names as `owner`.
"""

from __future__ import annotations

import operator
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from znoded.common.acl_rule import Use
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import CreateFlags
from znoded.jute.primitives import INT, JuteError, Reader, encode_buffer
from znoded.jute.records import SetDataRequest
from znoded.tree.acl import READ, Acls
from znoded.tree.create import CONTAINER, create_node, next_number
from znoded.tree.delete import delete_node
from znoded.tree.history.authors import Cause, with_cause
from znoded.tree.paths import nearest, numbered, parent_of
from znoded.tree.set_data import set_data
from znoded.tree.txn_records import (
    NO_REVISION,
    NO_VERSION,
    NONE_FAILED,
    Compare,
    Kind,
    OpResult,
    Parents,
    Relation,
    Target,
    TxnOp,
    TxnReply,
    TxnRequest,
)
from znoded.tree.undo import Undo
from znoded.tree.znode import STAT_BYTES, czxid_of, mzxid_of, owner_of, version_of

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

# Limits on the work that a short request can cause, since applying it blocks every member.
#: The limit on the total depth of all paths whose missing parents are created.
MAX_LEVELS = 2000
#: The limit on the total size of the znodes that GETs return. A lone GET may exceed it.
READ_BYTES = 4 * 1024 * 1024
_EMPTY = encode_buffer(b"")
_RELATIONS: dict[int, Callable[[Any, Any], bool]] = {
    Relation.EQUAL: operator.eq,
    Relation.NOT_EQUAL: operator.ne,
    Relation.LESS: operator.lt,
    Relation.GREATER: operator.gt,
}
_EPHEMERAL = frozenset((CreateFlags.EPHEMERAL, CreateFlags.EPHEMERAL_SEQUENTIAL))
_SEQUENTIAL = frozenset((CreateFlags.PERSISTENT_SEQUENTIAL, CreateFlags.EPHEMERAL_SEQUENTIAL))
#: What a new znode and its missing parents are for.
_VALUE_USES, _EPHEMERAL_USES = (Use.VALUE, Use.VALUE), (Use.EPHEMERAL, Use.PARENT_OF_EPHEMERALS)
_LOCK_USES = Use.CONTENDER, Use.PARENT_OF_EPHEMERALS
_INHERITED_ACLS, _CONTAINER_PARENTS = Level.INHERITED_ACLS, Level.CONTAINER_PARENTS


def txn(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a compare/then/otherwise transaction and return an encoded TxnReply. A refused op rolls back all ops.

    Compares and GETs need READ. The reply reports a refused op. Raises JuteError, or Refused if a compare lacks READ or
    the session that is to own new ephemerals has expired.
    """
    request = TxnRequest.decode(Reader(command, at))
    owner = tree.sessions.get(request.owner) if request.owner else None
    if request.owner and owner is None:
        raise Refused(ErrorCode.SESSION_EXPIRED)
    # No short circuit: an unreadable znode must be refused whatever the other compares return.
    verdicts = [_holds(tree, compare) for compare in request.compares or ()]
    holds = all(verdicts)
    results: list[OpResult] = []
    levels = read_bytes = 0
    sender, tree.author = tree.author, with_cause(tree.author, Cause.API, request.owner)
    try:
        with Undo(tree):
            for op in (request.then if holds else request.otherwise) or ():
                tree.pulse()
                levels += (op.path or b"").count(b"/") if op.parents else 0
                if op.kind == Kind.GET:
                    tree.require_role(READ, op.path or b"")
                    read_bytes += len(tree.nodes.get(op.path or b"", b""))
                if levels > MAX_LEVELS:
                    raise Refused(ErrorCode.QUOTA_EXCEEDED, "txn_levels", MAX_LEVELS)
                if read_bytes > READ_BYTES and results:
                    raise Refused(ErrorCode.QUOTA_EXCEEDED, "txn_read_bytes", READ_BYTES)
                result = _apply_op(tree, owner, session, op)
                results.append(result)
    except Refused as refused:
        tree.txn_refusals.append((tree.zxid, refused.args[1:]))
        return TxnReply(holds, len(results), refused.err, ()).encode()
    finally:
        tree.author = sender
    return TxnReply(holds, NONE_FAILED, ErrorCode.OK, tuple(results)).encode()


def _holds(tree: Tree, compare: Compare) -> bool:
    path = compare.path or b""
    tree.require_role(READ, path)
    node = tree.nodes.get(path)
    if node is not None:
        tree.require(READ, path)
    if compare.target == Target.VALUE:
        if node is None:
            return compare.relation == Relation.NOT_EQUAL
        value = compare.value or b""
        deciding = memoryview(node)[INT.size : -STAT_BYTES][: len(value) + 1]
        return _compare(bytes(deciding), compare.relation, value)
    if compare.target == Target.VERSION:
        number = NO_VERSION if node is None else version_of(node)
    elif compare.target == Target.CREATE_REVISION:
        number = NO_REVISION if node is None else czxid_of(node)
    elif compare.target == Target.MOD_REVISION:
        number = NO_REVISION if node is None else mzxid_of(node)
    else:
        raise JuteError(f"a compare of {compare.target}")
    return _compare(number, compare.relation, compare.number)


def _compare(left: int | bytes, relation: int, right: int | bytes) -> bool:
    """Compare `left` with `right` by a `Relation`. Raises JuteError for an unknown relation."""
    if relation not in _RELATIONS:
        raise JuteError(f"a compare by {relation}")
    return _RELATIONS[relation](left, right)


def _apply_op(tree: Tree, owner: Session | None, session: Session, op: TxnOp) -> OpResult:
    """Apply one op of `session`'s transaction. New ephemerals belong to `owner`. Raises Refused or JuteError."""
    path = op.path or b""
    if op.kind == Kind.GET:
        if path not in tree.nodes:
            return OpResult(path, None)
        tree.require(READ, path)
        return OpResult(path, tree.large.current(path))
    if op.kind == Kind.SET or (op.kind == Kind.PUT and path in tree.nodes):
        set_data(tree, session, SetDataRequest(path, op.data, op.version).encode(), 0)
        is_bound = op.kind == Kind.PUT and op.flags in _EPHEMERAL and tree.level >= Level.LINEAGE
        if is_bound and (owner is None or owner_of(tree.nodes[path]) != owner.id):  # after the permission checks
            raise Refused(ErrorCode.BAD_ARGUMENTS if owner is None else ErrorCode.NODE_EXISTS)
        return OpResult(path, tree.nodes[path])
    if op.kind == Kind.DELETE:
        delete_node(tree, path, op.version)
        return OpResult(path, None)
    if op.kind not in (Kind.CREATE, Kind.PUT):
        raise JuteError(f"an op of kind {op.kind}")
    if op.flags in _EPHEMERAL and owner is None:
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    new_path = _create(tree, owner or session, path, op)
    return OpResult(new_path, tree.nodes[new_path])


def _create(tree: Tree, owner: Session, path: bytes, op: TxnOp) -> bytes:
    """Create a znode and return its final path. With `op.parents`, also create missing parents.

    All get `op.acl`. Without one, they inherit an ACL from level 8, and are open below it.

    With `op.infix`, a sequential name ends in number + infix + number. One name thus sorts correctly for lock
    recipes that expect the number in different positions. From level 7, a NUL in the infix is the number once more.
    """
    uses = _VALUE_USES if op.flags not in _EPHEMERAL else _EPHEMERAL_USES if op.infix is None else _LOCK_USES
    use, parent_use = uses if op.acl is None and tree.level >= _INHERITED_ACLS else (0, 0)
    if op.parents:
        is_container = op.parents == Parents.CONTAINER and tree.level >= _CONTAINER_PARENTS
        _create_parents(tree, owner, path, op.acl, parent_use, is_container)
    if op.infix is not None and op.flags in _SEQUENTIAL:
        number = numbered(b"", next_number(tree, parent_of(path)))
        path += number + (op.infix.replace(b"\0", number) if tree.level >= Level.NUMBERED_CONTENDERS else op.infix)
    new_path, _ = create_node(tree, owner, path, encode_buffer(op.data), op.acl, op.flags, False, None, use)
    return new_path


def _create_parents(tree: Tree, owner: Session, path: bytes, acl: Acls | None, use: int, is_container: bool) -> None:
    """Create the missing parents of `path`. With `is_container`, the last is a container if nothing is lost with it."""
    end = path.find(b"/", len(nearest(path, tree.nodes)))
    while end > 0:
        if path[:end] not in tree.nodes:
            tree.pulse()
            create_node(tree, owner, path[:end], _EMPTY, acl, CreateFlags.PERSISTENT, use=use)
            if is_container and end == path.rfind(b"/") and _is_replaceable(tree, path[:end]):
                tree.replace_kind(path[:end], CONTAINER)
        end = path.find(b"/", end + 1)


def _is_replaceable(tree: Tree, path: bytes) -> bool:
    """Return whether a new znode has its parent's ACL, and is none of the server's settings."""
    return tree.has_parents_acl(path) and not path.startswith(b"/zookeeper/")
