"""The fast path of a batch for the most common create: open ACL, no container, no TTL, no tenants and no quotas.

Like that of setData it refuses nothing: whatever is in doubt is left to `create`, before anything was changed.
"""

from __future__ import annotations

import re
import struct
from typing import TYPE_CHECKING

from znoded.jute.ops import CreateFlags, EventType
from znoded.jute.primitives import INT
from znoded.jute.stat import STAT
from znoded.tree.acl import OPEN_ACL_RECORD
from znoded.tree.history.block import PARENT_END
from znoded.tree.memory import PARENT_BYTES, ZNODE_BYTES
from znoded.tree.sequence import numbered
from znoded.tree.znode import CHILD_FIELDS, INT32_MAX, NO_OWNER, NO_OWNER_BYTES, OWNER_SLICE

if TYPE_CHECKING:
    from znoded.tree.sessions import Session
    from znoded.tree.tree import Tree

#: By all that follows the data in a request: whether the znode is ephemeral, and whether it is sequential.
_MODES = {
    OPEN_ACL_RECORD + flags.to_bytes(4): mode
    for flags, mode in (
        (CreateFlags.PERSISTENT, (False, False)),
        (CreateFlags.EPHEMERAL, (True, False)),
        (CreateFlags.PERSISTENT_SEQUENTIAL, (False, True)),
        (CreateFlags.EPHEMERAL_SEQUENTIAL, (True, True)),
    )
}
#: Printable ASCII without a slash that does not begin with a dot.
_is_plain_name = re.compile(rb"[ -\-0-~][ -.0-~]*").fullmatch
#: Read without its sign, a negative length leads beyond the end of any command.
_LENGTH = struct.Struct(">I")
_unpack_length, _pack_length, _pack_stat = _LENGTH.unpack_from, _LENGTH.pack, STAT.pack
_unpack_child_fields, _pack_child_fields = CHILD_FIELDS.unpack, CHILD_FIELDS.pack
_pack_int = INT.pack
_BEFORE_PARENT_END = slice(PARENT_END.start)
_CREATED, _CHILDREN_CHANGED = int(EventType.NODE_CREATED), int(EventType.NODE_CHILDREN_CHANGED)


def plain_create(
    tree: Tree, zxid: int, time_ms: int, session: Session, command: bytes, record_at: int, with_stat: bool
) -> bytes | None:
    """Create the znode of the request at `record_at`, and give the reply record. None: nothing was done."""
    nodes = tree.nodes
    try:
        data_at = record_at + 4 + _unpack_length(command, record_at)[0]
        (data_bytes,) = _unpack_length(command, data_at)
        data_end = data_at + 4 + data_bytes
        is_ephemeral, is_sequential = _MODES[command[data_end:]]
        path = command[record_at + 4 : data_at]
        slash = path.rindex(b"/")
        parent = path[:slash] or b"/"
        parent_node = nodes[parent]
    except (struct.error, KeyError, ValueError):
        return None
    created = tree.created.get(parent, 0)
    if is_sequential:
        path = numbered(path, created)
    parent_end = parent_node[PARENT_END]
    cversion, middle, count, _ = _unpack_child_fields(parent_end)
    names_bytes = tree.children_bytes.get(parent, 0) + len(path) - slash - 1
    owner = session.id if is_ephemeral else NO_OWNER
    stat = _pack_stat(zxid, zxid, time_ms, time_ms, 0, 0, 0, owner, data_bytes, 0, zxid)
    node = command[data_at:data_end] + stat
    keyspace_bytes = tree.keyspace_bytes + len(path) + len(node)
    overhead_bytes = tree.overhead_bytes + ZNODE_BYTES + len(path)
    if (
        path in nodes
        or parent in tree.acls
        or slash == 1
        or not _is_plain_name(path, slash + 1)
        or path.startswith(b"/zookeeper")
        or parent_node[OWNER_SLICE] != NO_OWNER_BYTES
        or names_bytes > tree.options.children_bytes
        or keyspace_bytes > tree.keyspace_limit_bytes
        or keyspace_bytes + overhead_bytes + PARENT_BYTES + slash >= tree.memory_limit_bytes
        or INT32_MAX in (created, cversion)
    ):
        return None

    dirty = tree.dirty
    tree.zxid = zxid
    tree.time_ms = time_ms
    tree.keyspace_bytes = keyspace_bytes
    nodes[path] = dirty.nodes[path] = node
    new_end = _pack_child_fields(cversion + 1, middle, count + 1, zxid)
    nodes[parent] = dirty.nodes[parent] = parent_node[_BEFORE_PARENT_END] + new_end
    tree.created[parent] = created + 1
    dirty.created[parent] = _pack_int(created + 1)
    if tree.indexes.credit:
        tree.indexes.changed(path, 1, data_bytes)
    if not is_ephemeral and (siblings := tree.children.get(parent)):
        siblings[path] = None
        tree.overhead_bytes = overhead_bytes
        tree.children_bytes[parent] = names_bytes
        if parent in tree.child_lists.kept:
            tree.child_lists.added(parent, path)
    else:
        tree.link(path, parent, owner)
    tree.history.add((zxid, time_ms, _CREATED, path, b"", node, None, parent_end))
    tree.events += (_CREATED, path, None), (_CHILDREN_CHANGED, parent, None)
    return _pack_length(len(path)) + path + stat if with_stat else _pack_length(len(path)) + path
