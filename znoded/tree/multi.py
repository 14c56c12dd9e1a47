"""The multi operation: several writes and version checks, applied atomically (protocol.md 8).

Each operation is applied immediately, so that later operations see it. If one is refused, all are rolled back.
"""

from __future__ import annotations

import struct
from typing import TYPE_CHECKING

from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.ops import CreateFlags, Op
from znoded.jute.primitives import encode_int
from znoded.tree.acl import OPEN_ACL, READ, Acls
from znoded.tree.create import create_node
from znoded.tree.delete import delete_node
from znoded.tree.paths import check_path
from znoded.tree.request_fields import CHECK, CREATE_TTL, DELETE, SET_DATA, multi_ops
from znoded.tree.set_data import set_data
from znoded.tree.undo import Undo
from znoded.tree.znode import version_of

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree


def check(tree: Tree, path: bytes, version: int) -> None:
    """Raise Refused unless the znode exists, the sender may read it, and it has `version` (-1: any)."""
    if tree.tenants is not None:
        tree.require_role(READ, path)
    node = tree.nodes.get(path)
    if node is None:
        raise Refused(ErrorCode.NO_NODE if check_path(path) else ErrorCode.BAD_ARGUMENTS)
    tree.require(READ, path)
    if version != -1 and version != version_of(node):
        raise Refused(ErrorCode.BAD_VERSION)


#: A multi with more operations calls the heartbeat callback `Tree.pulse` before each of them, and a shorter multi only
#: once. Slow steps, such as a large copy, also call it.
SHORT_MULTI_OPERATIONS = 16

_CREATE, _CREATE_CONTAINER, _CONTAINER_FLAGS = int(Op.CREATE), int(Op.CREATE_CONTAINER), int(CreateFlags.CONTAINER)
_CREATED, _CREATED_WITH_STAT, _DELETED, _SET, _CHECKED = (
    MULTI_HEADER.pack(op, False, ErrorCode.OK) for op in (Op.CREATE, Op.CREATE2, DELETE, SET_DATA, CHECK)
)
#: Encodes the start of a create's result: its header, and the length of the path.
_pack_created = struct.Struct(f">{MULTI_HEADER.size}si").pack


def multi(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
    """Apply a multi atomically and return its encoded results. Errors go in the results, not in the reply header."""
    operations = multi_ops(command, at)
    results: list[bytes] = []
    is_long = len(operations) > SHORT_MULTI_OPERATIONS
    open_acl: Acls | None = OPEN_ACL  # None after its first use, since a second validation would give the same result
    tree.pulse()
    try:
        with Undo(tree):
            for op, fields in operations:
                if is_long:
                    tree.pulse()
                if op == DELETE:
                    delete_node(tree, fields[0], fields[1])
                    results.append(_DELETED)
                elif op == SET_DATA:
                    results.append(_SET + set_data(tree, session, command, fields[1]))
                elif op == CHECK:
                    check(tree, fields[0], fields[1])
                    results.append(_CHECKED)
                else:
                    path, data, acl, flags, ttl_ms, _ = fields
                    # In a multi, the flags take precedence over the op.
                    if flags == _CONTAINER_FLAGS:
                        op, ttl_ms = _CREATE_CONTAINER, None
                    elif op == CREATE_TTL and flags < _CONTAINER_FLAGS:
                        op, ttl_ms = _CREATE, None
                    if acl is OPEN_ACL:
                        acl, open_acl = open_acl, None
                    elif acl is None:
                        acl = ()
                    path, stat = create_node(tree, session, path, data, acl, flags, op == _CREATE_CONTAINER, ttl_ms)
                    if op == _CREATE:
                        results.append(_pack_created(_CREATED, len(path)) + path)
                    else:
                        results.append(_pack_created(_CREATED_WITH_STAT, len(path)) + path + stat)
    except Refused as refused:
        results = _all_refused(len(operations), len(results), refused.err)
    results.append(MULTI_END)
    return b"".join(results)


def _all_refused(count: int, failed: int, err: ErrorCode) -> list[bytes]:
    """Encode the results of a multi of `count` operations, of which the one at index `failed` was refused."""
    runs = ((ErrorCode.OK, failed), (err, 1), (ErrorCode.RUNTIME_INCONSISTENCY, count - failed - 1))
    return [(MULTI_HEADER.pack(Op.ERROR, False, error) + encode_int(error)) * length for error, length in runs]
