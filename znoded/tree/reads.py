"""The read operations. Each returns an error code and the reply record, which is empty on an error.

Paths are not validated: an invalid path simply does not exist (protocol.md 2). The root is b"/".
"""

from __future__ import annotations

import struct
from itertools import islice
from typing import TYPE_CHECKING, TypeAlias

from znoded.jute.errors import ErrorCode
from znoded.jute.multi_header import MULTI_END, MULTI_HEADER
from znoded.jute.ops import NO_KIND, Op
from znoded.jute.primitives import INT, JuteError, encode_int, encode_long, encode_strings
from znoded.jute.records import ACL_VECTOR
from znoded.tree.acl import ADMIN, OPEN_ACL, READ, SUPER, Identities, allowed, redacted, shown_id
from znoded.tree.commands import encode_identities
from znoded.tree.pulse import paced
from znoded.tree.reconfig import CONFIG
from znoded.tree.tenants.policy import MORE_ROLES
from znoded.tree.znode import STAT_BYTES, stat_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

Reply: TypeAlias = tuple[int, bytes]
#: A reply with its record in two parts, so that a long child list is not copied to append a Stat.
SplitReply: TypeAlias = tuple[int, bytes, bytes]

#: The characters that Java's `String.trim` strips.
WHITESPACE = bytes(range(0x21))

EXISTS, GET_DATA, GET_CHILDREN = int(Op.EXISTS), int(Op.GET_DATA), int(Op.GET_CHILDREN)
_STAT = slice(-STAT_BYTES, None)
_NO_AUTH: SplitReply = (int(ErrorCode.NO_AUTH), b"", b"")
_NO_NODE: SplitReply = (int(ErrorCode.NO_NODE), b"", b"")
_BAD_ARGUMENTS: SplitReply = (int(ErrorCode.BAD_ARGUMENTS), b"", b"")

#: The result header for each op that is allowed in a multiRead.
_SUCCESS_HEADER = {op: MULTI_HEADER.pack(op, False, ErrorCode.OK) for op in (GET_DATA, GET_CHILDREN)}
_ERROR_HEADER = {err: MULTI_HEADER.pack(Op.ERROR, False, err) for err, _, _ in (_NO_AUTH, _NO_NODE)}
#: The op and the done flag of a `MULTI_HEADER`, and the length of the path that follows it.
_MULTI_READ_HEAD = struct.Struct(">i?4xi")
#: Tenants per page of `own_roles`. Each tenant may have roles at up to 100 prefixes.
ROLES_PAGE_TENANTS = 20


def read(tree: Tree, op: int, path: bytes, identities: Identities, has_role: int = False) -> SplitReply:
    """Answer a getData, exists, getChildren or getChildren2, without setting a watch. An empty path means the root.

    Set `has_role` if the client's tenant role is known to allow the read. Return (error code, body, rest of the body).
    A path with a NUL makes `exists` fail with BAD_ARGUMENTS; the other ops treat it as any missing znode.
    """
    path = path or b"/"
    if not (has_role or tree.roles_let_read(path, identities)):
        return _BAD_ARGUMENTS if op == EXISTS and 0 in path else _NO_AUTH
    node = tree.nodes.get(path)
    if node is None:
        return _BAD_ARGUMENTS if op == EXISTS and 0 in path else _NO_NODE
    if path in tree.acls and not allowed(tree.acls[path], READ, identities):
        return _NO_AUTH
    if tree.shown_config and path == CONFIG:
        node = tree.shown_config
    if op == GET_DATA:
        return 0, node, b""  # a znode is stored as its data and its Stat
    if op == EXISTS:
        return 0, node[_STAT], b""
    return 0, tree.child_lists.encoded(path), b"" if op == GET_CHILDREN else node[_STAT]


def get_acl(tree: Tree, path: bytes, identities: Identities, with_kind: bool = False) -> Reply:
    """Answer a getACL with the ACL and the Stat. Password hashes are hidden from clients without ADMIN.

    `with_kind` is for a request with `KIND_REQUEST`.
    """
    if not tree.roles_let_read(path, identities):
        return ErrorCode.NO_AUTH, b""
    node = tree.nodes.get(path)
    if node is None:
        return ErrorCode.NO_NODE, b""
    acl = tree.acls.get(path, OPEN_ACL)
    if not allowed(acl, READ | ADMIN, identities):
        return ErrorCode.NO_AUTH, b""
    shown = acl if tree.may_see_hashes(path, acl, identities) else redacted(acl)
    kind = encode_long(tree.kinds.get(path, NO_KIND)) if with_kind else b""
    return ErrorCode.OK, ACL_VECTOR.encode(shown) + kind + stat_of(node)


def get_all_children_number(tree: Tree, path: bytes, identities: Identities) -> Reply:
    """Answer a getAllChildrenNumber with the count of a znode's descendants. An empty path also counts the root.

    The descendants of a znode that tenant roles hide from the client are not counted.
    """
    err, _, _ = read(tree, GET_DATA, path, identities)
    if err:
        return err, b""
    if path in (b"", b"/") and tree.tenants is None:
        return ErrorCode.OK, encode_int(len(tree.nodes) - len(path))
    top, totals = path or b"/", tree.indexes.totals
    found = totals(top).nodes - bool(path)
    if tree.tenants is not None:
        found -= sum(totals(hidden).nodes - 1 for hidden in tree.tenants.unreadable_below(top, identities))
    return ErrorCode.OK, encode_int(found)


def get_ephemerals(tree: Tree, session_id: int, prefix: bytes | None, identities: Identities = ()) -> Reply:
    """Answer a getEphemerals with the session's own ephemerals whose paths begin with `prefix`.

    A prefix that is null, or empty or "/" after trimming white space, matches all. Other prefixes are not trimmed.
    """
    session = tree.sessions.get(session_id)
    if session is None:
        return ErrorCode.SESSION_EXPIRED, b""
    wanted = prefix or b""
    if wanted.strip(WHITESPACE) in (b"", b"/"):
        wanted = b""
    paths = paced(session.ephemerals or (), tree.pulse)
    return ErrorCode.OK, encode_strings(
        [path for path in paths if path.startswith(wanted) and tree.roles_let_read(path, identities)]
    )


def reads_in(record: bytes) -> list[tuple[int, bytes | None]]:
    """Decode a multiRead request into the (op, path) of each read. Raises JuteError."""
    found: list[tuple[int, bytes | None]] = []
    unpack, head_bytes = _MULTI_READ_HEAD.unpack_from, _MULTI_READ_HEAD.size
    record += bytes(INT.size)  # padding, since no path length follows the end marker
    at = 0
    try:
        while True:
            op, is_end, path_bytes = unpack(record, at)
            if is_end:
                return found
            if op not in _SUCCESS_HEADER or path_bytes < -1:
                raise JuteError(f"op {op} with a path of {path_bytes} bytes in a multiRead")
            path_at = at + head_bytes
            if path_bytes < 0:
                found.append((op, None))
                at = path_at + 1
            else:
                at = path_at + path_bytes + 1  # skip the watch flag, which a multiRead ignores
                found.append((op, record[path_at : at - 1]))
    except struct.error:
        raise JuteError("a multiRead without an end mark") from None


def multi_read(tree: Tree, record: bytes, identities: Identities, limit_bytes: int) -> Reply:
    """Answer a multiRead with the result of each getData and getChildren. A failed read does not affect the others.

    A reply of more than `limit_bytes` is refused, because a small request can read one large znode many times.
    The error is ConnectionLoss, as a Java client sees for too large a reply. Only then does Pulsar split its batch.
    """
    try:
        operations = reads_in(record)
    except JuteError:
        return ErrorCode.MARSHALLING_ERROR, b""
    has_role, pulse = tree.tenants is None, tree.pulse
    parts: list[bytes] = []
    for op, path in operations:
        if path is None:
            return ErrorCode.MARSHALLING_ERROR, b""
        pulse()
        err, body, _ = read(tree, op, path, identities, has_role)
        if err:
            parts += _ERROR_HEADER[err], encode_int(err)
            continue
        parts.append(_SUCCESS_HEADER[op])
        parts.append(body)
        limit_bytes -= len(body)
        if limit_bytes < 0:
            return ErrorCode.CONNECTION_LOSS, b""
    parts.append(MULTI_END)
    return 0, b"".join(parts)


def who_am_i(identities: Identities) -> Reply:
    """Answer a whoAmI with the connection's identities, without password hashes."""
    return ErrorCode.OK, encode_identities((scheme, shown_id(scheme, name)) for scheme, name in identities)


def own_roles(tree: Tree, identities: Identities, start: int) -> Reply:
    """List the client's roles in each tenant, for znoded's extension of whoAmI.

    The reply is one page, which skips the first `start` tenants. It is empty for the superuser.
    """
    tenants = {} if tree.tenants is None or SUPER in identities else tree.tenants.by_name
    end = start + ROLES_PAGE_TENANTS
    page = islice(tenants.values(), start, end)
    roles = [(role.encode(), path) for tenant in page for role, path in tenant.policy.roles_of(identities)]
    return ErrorCode.OK, encode_identities(roles + [(MORE_ROLES, b"%d" % end)] * (end < len(tenants)))
