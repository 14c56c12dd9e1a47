"""Creating znodes: all modes of create, create2, createContainer and createTTL (see docs/internals/protocol.md)."""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.common.feature_level import Level
from znoded.common.lock_queue import sequence_of
from znoded.jute.errors import ErrorCode, Refused
from znoded.jute.ops import CreateFlags, EventType
from znoded.jute.primitives import INT, JuteError
from znoded.tree import keyspace, memory, quota, settings
from znoded.tree.acl import CREATE, OPEN_ACL, Acls
from znoded.tree.history.block import PARENT_END
from znoded.tree.inheritance import inherited_acl, requested_use
from znoded.tree.large_znodes import LARGE_BYTES
from znoded.tree.paths import NUL, check_name, numbered
from znoded.tree.pulse import paced
from znoded.tree.request_fields import create_fields, create_ttl_fields
from znoded.tree.tenants import writes as tenant_writes
from znoded.tree.tenants.state import AFTER_ROOT, ROOT
from znoded.tree.znode import (
    BEFORE_CHILD_FIELDS,
    CHILD_FIELDS,
    EMPTY_NODE_BYTES,
    INT32_MAX,
    NEW_STAT,
    NO_OWNER,
    next_count,
)

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import ClientOp, Tree

#: The maximum TTL in ms: 40 bits, about 34.8 years.
MAX_TTL_MS = (1 << 40) - 1

#: The value in `Tree.kinds` for a container. For a TTL node, the value is its TTL in ms.
CONTAINER = 0

# Plain ints, because enum lookups are too slow for the path of every create.
_PLAIN_FLAGS = frozenset(range(CreateFlags.CONTAINER + 1))
_EPHEMERAL = frozenset(map(int, (CreateFlags.EPHEMERAL, CreateFlags.EPHEMERAL_SEQUENTIAL)))
_TTL_SEQUENTIAL = int(CreateFlags.PERSISTENT_SEQUENTIAL_WITH_TTL)
_SEQUENTIAL = frozenset(
    (int(CreateFlags.PERSISTENT_SEQUENTIAL), int(CreateFlags.EPHEMERAL_SEQUENTIAL), _TTL_SEQUENTIAL)
)
_WITH_TTL = frozenset((int(CreateFlags.PERSISTENT_WITH_TTL), _TTL_SEQUENTIAL))
_NODE_CREATED, _CHILDREN_CHANGED = int(EventType.NODE_CREATED), int(EventType.NODE_CHILDREN_CHANGED)
_MAX_OVERHEAD_BYTES = memory.ZNODE_BYTES + memory.PARENT_BYTES
_pack_int, _pack_stat = INT.pack, NEW_STAT.pack
_unpack_child_fields, _pack_child_fields = CHILD_FIELDS.unpack, CHILD_FIELDS.pack


def _create_op(*, with_stat: bool, with_ttl: bool = False, is_container: bool = False) -> ClientOp:
    """Return the handler for one variant of create. Its reply is the new path, plus the Stat if `with_stat`."""
    decode = create_ttl_fields if with_ttl else create_fields

    def create(tree: Tree, session: Session, command: bytes, at: int) -> bytes:
        path, data, acl, flags, ttl_ms, _ = decode(command, at)
        acl = None if acl is OPEN_ACL else acl or ()
        path, stat = create_node(tree, session, path, data, acl, flags, is_container, ttl_ms)
        return _pack_int(len(path)) + path + stat if with_stat else _pack_int(len(path)) + path

    return create


create = _create_op(with_stat=False)
create2 = _create_op(with_stat=True)
create_ttl = _create_op(with_stat=True, with_ttl=True)
#: This op always creates a container. The flags only decide whether its name is sequential.
create_container = _create_op(with_stat=True, is_container=True)


def create_node(
    tree: Tree,
    session: Session,
    path: bytes | None,
    data: bytes,
    acl: Acls | None,
    flags: int,
    is_container: bool = False,
    ttl_ms: int | None = None,
    use: int = 0,
) -> tuple[bytes, bytes]:
    """Create a znode, and return its final path and encoded Stat. `data` is a jute buffer; `acl` None is the open ACL.

    With a `Use` in `use`, the znode inherits its ACL instead.

    Raises JuteError or Refused. The checks run in ZooKeeper's order, so that clients get the same error code.
    """
    if flags not in _PLAIN_FLAGS or ttl_ms is not None:
        _check_ttl(tree, flags, ttl_ms)
    if path is None:
        raise JuteError("a create of a null path")
    above, slash, name = path.rpartition(b"/")
    if not slash or NUL in path:
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    if acl is not None:
        use = 0 if acl is OPEN_ACL else requested_use(tree, acl)
        acl = None if use else tree.requested_acl(acl)
    nodes, parent = tree.nodes, above or b"/"
    old_created = tree.created.get(parent)
    created = old_created or 0
    has_numbers = 0 <= created < INT32_MAX
    if flags in _SEQUENTIAL:
        name = numbered(name, created if has_numbers else next_number(tree, parent))
        path = above + slash + name
    is_reserved = settings.FIRST_RESERVED <= path < AFTER_ROOT  # lock-delays, quotas and tenant policies
    concerns_tenants = tree.tenants is not None or (is_reserved and path >= ROOT)
    if concerns_tenants:
        tree.require_role(CREATE, path)
    parent_node = nodes.get(parent)
    if parent_node is None:
        raise Refused(ErrorCode.NO_NODE)
    parent_acl = tree.acls.get(parent)
    if parent_acl is not None:
        tree.require(CREATE, parent)
    if path in nodes:
        raise Refused(ErrorCode.NODE_EXISTS)
    has_double_slash = len(above) == 1  # a path like //a, whose parent would also be /
    if has_double_slash or not check_name(name):
        raise Refused(ErrorCode.BAD_ARGUMENTS)
    has_large_parent = len(parent_node) > LARGE_BYTES
    parent_end = tree.large.end_of(parent) if has_large_parent else parent_node[PARENT_END]
    cversion, aversion, parent_owner, parent_bytes, siblings, _ = _unpack_child_fields(parent_end)
    if parent_owner:
        raise Refused(ErrorCode.NO_CHILDREN_FOR_EPHEMERALS)
    if use and parent_acl is not None:
        acl = inherited_acl(tree, parent_acl, use)
    owner = session.id if flags in _EPHEMERAL and not is_container else NO_OWNER
    if not has_numbers and flags in _SEQUENTIAL and tree.level >= Level.SEQUENCE_LIMIT:
        _check_last_number(tree, parent, owner)
    path_bytes, data_bytes = len(path), len(data) - 4
    if is_reserved:
        settings.check_create(tree, path, data_bytes, acl, expires=bool(owner) or ttl_ms is not None)
    if tree.children_bytes.get(parent, 0) + len(name) > tree.options.children_bytes:
        check_limits(tree, path, owner)  # the real check; the test above lets most creates skip it
    if tree.quotas:
        quota.check(tree, path, 1, data_bytes)
    added_bytes = path_bytes + data_bytes + EMPTY_NODE_BYTES
    total_bytes = tree.keyspace_bytes + added_bytes
    if (
        acl is not None
        or concerns_tenants
        or total_bytes > tree.keyspace_limit_bytes
        or total_bytes + tree.overhead_bytes + _MAX_OVERHEAD_BYTES + 2 * path_bytes > tree.memory_limit_bytes
    ):
        acl_bytes = keyspace.acl_bytes(acl)
        overhead_bytes = memory.link_overhead(tree, path, parent) + memory.acl_overhead(tree, path, acl)
        keyspace.check(tree, added_bytes + acl_bytes, overhead_bytes)
        if concerns_tenants:
            tenant_writes.check_overhead(tree, path, 1, acl_bytes, data_bytes, overhead_bytes)
            tenant_writes.check(tree, path, data[4:], 1, data_bytes, not flags and not is_container)

    zxid, time_ms, dirty = tree.zxid, tree.time_ms, tree.dirty
    if (undo := tree.undo) is not None:
        undo.nodes.setdefault(path, None)
        undo.created.setdefault(parent, old_created)
    stat = _pack_stat(zxid, zxid, time_ms, time_ms, owner, data_bytes, zxid)
    nodes[path] = dirty.nodes[path] = node = data + stat
    cversion = cversion + 1 if cversion != INT32_MAX else next_count(cversion)
    new_end = _pack_child_fields(cversion, aversion, NO_OWNER, parent_bytes, siblings + 1, zxid)
    if has_large_parent:
        tree.large.set_end(parent, new_end)
    else:
        if undo is not None:
            undo.nodes.setdefault(parent, parent_node)
        nodes[parent] = dirty.nodes[parent] = parent_node[BEFORE_CHILD_FIELDS] + new_end
    if added_bytes > tree.largest_bytes:
        tree.largest_bytes = added_bytes
    tree.keyspace_bytes = total_bytes
    tree.created[parent] = created = created + 1 if has_numbers else tree.next_created(parent)
    dirty.created[parent] = _pack_int(created)
    tree.link(path, parent, owner)
    if tree.indexes.credit:
        tree.indexes.update(path, 1, data_bytes)
    if acl is not None:
        tree.replace_acl(path, acl)
    if is_container or ttl_ms is not None:
        tree.replace_kind(path, CONTAINER if ttl_ms is None else ttl_ms)
    record = zxid, time_ms, _NODE_CREATED, path, b"", node, acl, parent_end, tree.author, None
    tree.history.log.add(record, added_bytes)
    tree.events.append((_NODE_CREATED, path, acl))
    tree.events.append((_CHILDREN_CHANGED, parent, parent_acl))
    if tree.quotas:
        quota.count(tree, path, 1, data_bytes)
    if is_reserved and path < quota.AFTER_ROOT:
        quota.node_created(tree, path)
    if tree.tenants is not None:
        tree.tenants.changed(path, 1, data_bytes)
    return path, stat


def next_number(tree: Tree, parent: bytes) -> int:
    """Return the sequence number for the next child of `parent`. From level 8, a used-up counter repeats its last."""
    created = tree.created.get(parent, 0)
    return INT32_MAX if created < 0 and tree.level >= Level.LAST_SEQUENCE_NUMBER else created


def _check_last_number(tree: Tree, parent: bytes, owner: int) -> None:
    """Raise Refused unless a sequential child may have the last number, by which BookKeeper changes to long ids.

    The child must be ephemeral and sort after every sibling, so that a lock's queue keeps its order.
    """
    if owner and tree.level >= Level.LAST_SEQUENCE_NUMBER:
        numbers = (sequence_of(each) or 0 for each in paced(tree.children.get(parent, ()), tree.pulse))
        if not any(number < 0 or number == INT32_MAX for number in numbers):
            return
    raise Refused(ErrorCode.QUOTA_EXCEEDED, "sequence_number", INT32_MAX - 1)


def check_limits(tree: Tree, path: bytes, owner: int) -> None:
    """Raise Refused if a create exceeds a limit in `TreeOptions`. `owner` is an ephemeral's session id, or 0."""
    for limit in tree.options.exceeded_by_create(tree, path, owner):
        tree.refusals[limit] += 1
        raise Refused(ErrorCode.QUOTA_EXCEEDED, f"limits.{limit}", getattr(tree.options, limit))


def _check_ttl(tree: Tree, flags: int, ttl_ms: int | None) -> None:
    """Raise Refused unless the flags are a TTL mode, TTL nodes are enabled, and `ttl_ms` is in range."""
    if flags in _WITH_TTL:
        if not tree.options.ttl_nodes:
            raise Refused(ErrorCode.UNIMPLEMENTED)
        if ttl_ms is not None and 0 < ttl_ms <= MAX_TTL_MS:
            return
    raise Refused(ErrorCode.BAD_ARGUMENTS)
