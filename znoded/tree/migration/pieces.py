"""Encodes and applies the diff between the tree and a ZooKeeper snapshot, in pieces that each fit a log entry.

Each item of a piece adds or removes a session or a znode, in the order of `Item`. Znodes are removed children first and
added parents first, so the tree is well-formed after every piece and can be checkpointed between pieces.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import TYPE_CHECKING

from znoded.jute.primitives import JuteError, Reader, encode_buffer
from znoded.jute.records import ACL_VECTOR
from znoded.tree.delete import RESERVED
from znoded.tree.migration.txns import add_session, put_acl
from znoded.tree.paths import parent_of
from znoded.tree.znode import STAT_BYTES, data_bytes_of, owner_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The target size of a piece. Applying one blocks for a few milliseconds.
PIECE_BYTES = 128 << 10

_SESSION = struct.Struct(">qi")
#: A znode's count of child creates, and its value in `Tree.kinds` (or `_NO_KIND`).
_COUNTS = struct.Struct(">iq")
_NO_KIND = -1


class Item(IntEnum):
    SESSION = 1
    REMOVED_NODE = 2
    NODE = 3
    REMOVED_SESSION = 4


def session_item(kind: Item, session_id: int, timeout_ms: int = 0) -> bytes:
    """Encode the addition or removal of a session, as part of making the tree match a ZooKeeper snapshot."""
    return bytes((kind,)) + _SESSION.pack(session_id, timeout_ms)


def removal_item(path: bytes) -> bytes:
    return bytes((Item.REMOVED_NODE,)) + encode_buffer(path)


def node_item(tree: Tree, path: bytes) -> bytes:
    """Encode a znode of a ZooKeeper snapshot for the log: data, Stat, sequence counter, container or TTL, and ACL."""
    counts = _COUNTS.pack(tree.created.get(path, 0), tree.kinds.get(path, _NO_KIND))
    node = encode_buffer(path) + encode_buffer(tree.nodes[path])
    return bytes((Item.NODE,)) + node + counts + ACL_VECTOR.encode(tree.acls.get(path))


def in_pieces(items: Iterable[bytes]) -> Iterator[bytes]:
    piece = bytearray()
    for item in items:
        piece += item
        if len(piece) >= PIECE_BYTES:
            yield bytes(piece)
            piece.clear()
    if piece:
        yield bytes(piece)


def load_piece(tree: Tree, reader: Reader) -> None:
    """Apply one log entry's share of the changes that make the tree match a ZooKeeper snapshot.

    No watches fire and no history is recorded. Raises JuteError if an item is malformed or conflicts with the tree.
    """
    while reader.remaining:
        kind = reader.data[reader.position]
        reader.position += 1
        if kind == Item.NODE:
            _put_node(tree, reader)
        elif kind == Item.REMOVED_NODE:
            _remove_node(tree, reader.buffer() or b"")
        elif kind == Item.SESSION:
            add_session(tree, *reader.unpack(_SESSION))
        elif kind == Item.REMOVED_SESSION:
            _remove_session(tree, reader.unpack(_SESSION)[0])
        else:
            raise JuteError(f"an item of the unknown kind {kind}")


def _put_node(tree: Tree, reader: Reader) -> None:
    path, node = reader.buffer() or b"", reader.buffer() or b""
    (created, kind), acl = reader.unpack(_COUNTS), ACL_VECTOR.read(reader)
    parent = parent_of(path)
    if not path.startswith(b"/") or parent not in tree.nodes or len(node) <= STAT_BYTES:
        raise JuteError("a znode without a parent or a Stat")
    if path != b"/":
        if path in tree.nodes:
            tree.unlink(path, parent, owner_of(tree.nodes[path]))
        tree.link(path, parent, owner_of(node))
    tree.replace(path, node)
    put_acl(tree, path, acl)
    tree.replace_created(path, created or None)
    tree.replace_kind(path, None if kind == _NO_KIND else kind)


def _remove_node(tree: Tree, path: bytes) -> None:
    if path not in tree.nodes or path in tree.children or path in RESERVED:
        raise JuteError("the removal of a znode that cannot be removed")
    node = tree.nodes.pop(path)
    tree.dirty.nodes[path] = None
    if tree.indexes.credit:
        tree.indexes.update(path, -1, -data_bytes_of(node))
    tree.keyspace_bytes -= len(path) + len(node)
    tree.unlink(path, parent_of(path), owner_of(node))
    put_acl(tree, path, None)
    tree.replace_created(path, None)
    tree.replace_kind(path, None)


def _remove_session(tree: Tree, session_id: int) -> None:
    if session_id not in tree.sessions or tree.sessions[session_id].ephemerals:
        raise JuteError("the removal of a session that cannot be removed")
    del tree.sessions[session_id]
    tree.receipts.pop(session_id, None)
    tree.dirty.sessions.add(session_id)
