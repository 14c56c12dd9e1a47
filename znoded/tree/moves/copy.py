"""Serializes a tenant's persistent znodes in a fixed order, to copy them to another cluster.

They are encoded as if the ephemerals were gone, so deleting those during the move does not change the copy. Every
member of the source cluster produces the same bytes, and the target computes the same checksum from the loaded data.
"""

from __future__ import annotations

import hashlib
import heapq
import struct
from collections.abc import Generator, Iterable, Iterator
from typing import TYPE_CHECKING, NamedTuple

from znoded.jute.primitives import INT, JuteError, Reader, encode_buffer
from znoded.jute.records import ACL_VECTOR
from znoded.tree import keyspace, quota
from znoded.tree.acl import Acls
from znoded.tree.create import MAX_TTL_MS
from znoded.tree.moves.state import roots_of, tenant_of
from znoded.tree.paths import check_path
from znoded.tree.znode import STAT_BYTES, data_bytes_of, owner_of, parsed_stat, with_data_only

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: The limits of a piece, the part of the copy that one command carries. A larger znode gets a piece of its own.
PIECE_ZNODES = 1_000
PIECE_BYTES = 512 * 1024
#: The maximum size of a znode with its path and ACL. It fits a peer frame and, in base64, an admin response.
MAX_ITEM_BYTES = 8 * 1024 * 1024
#: The number of children to sort between two yields.
SORT_BATCH_SIZE = 10_000

_COUNTERS = struct.Struct(">?iq")  # whether children were ever created, how many, the kind
_PLAIN = -1
_NO_USAGE = encode_buffer(b"count=0,bytes=0")


class Item(NamedTuple):
    """The full state of one znode, as it is copied to another cluster."""

    path: bytes
    node: bytes
    acl: Acls | None
    created: int | None
    kind: int | None

    @property
    def keyspace_bytes(self) -> int:
        """The size of this znode's path, data, Stat and ACL, which counts against the limit on the tree's size."""
        return len(self.path) + len(self.node) + keyspace.acl_bytes(self.acl)

    def encode(self) -> bytes:
        kind = _PLAIN if self.kind is None else self.kind
        counters = _COUNTERS.pack(self.created is not None, self.created or 0, kind)
        return encode_buffer(self.path) + encode_buffer(self.node) + ACL_VECTOR.encode(self.acl) + counters

    @classmethod
    def decode(cls, reader: Reader) -> Item:
        """Decode one znode. Raises JuteError if it is malformed, or is not a valid persistent znode."""
        path, node, acl = reader.buffer() or b"", reader.buffer() or b"", ACL_VECTOR.read(reader)
        was_used, created, kind = reader.unpack(_COUNTERS)
        is_whole = len(node) >= INT.size + STAT_BYTES and max(INT.unpack_from(node)[0], 0) == data_bytes_of(node)
        if not (check_path(path) and is_whole and not owner_of(node) and _PLAIN <= kind <= MAX_TTL_MS):
            raise JuteError("an invalid znode in a piece")
        return cls(path, node, acl, created if was_used else None, None if kind == _PLAIN else kind)


class Manifest:
    """Lists a tenant's persistent znodes, parents first, with their total size and checksum.

    These are known once `survey()` is exhausted. If clients can still write to the tenant, the sizes are estimates, and
    `paths` and `checksum` are meaningless.
    """

    def __init__(self, tree: Tree, name: bytes) -> None:
        self._tree = tree
        self._roots = roots_of(name)
        self._start_zxid = tree.moves.of(name).start_zxid
        self.paths: list[bytes] = []
        self._child_counts: dict[bytes, int] = {}
        self.keyspace_bytes = 0
        #: The size of the largest item, and its path.
        self.largest = 0, b""
        self.checksum = ""

    def survey(self) -> Iterator[None]:
        """Collect the paths, size and checksum of a tenant's znodes. Yields often, to let other work run."""
        digest = hashlib.sha256()
        stack = [iter([root for root in self._roots if self._is_persistent(root)])]
        while stack:
            path = next(stack[-1], None)
            if path is None:
                stack.pop()
                continue
            if path in self._tree.children:
                stack.append((yield from self._sorted_children(path)))
            if path in self._tree.nodes:
                item = self._item(path)
                encoded = item.encode()
                digest.update(encoded)
                self.paths.append(path)
                self.keyspace_bytes += item.keyspace_bytes
                self.largest = max(self.largest, (len(encoded), path))
            yield None
        self.checksum = digest.hexdigest()

    def piece(self, first: int) -> tuple[bytes, int]:
        """Encode the tenant's znodes from index `first` on, as many as fit a log entry. Return (bytes, count)."""
        parts: list[bytes] = []
        size_bytes = 0
        for path in self.paths[first : first + PIECE_ZNODES]:
            encoded = self._item(path).encode()
            size_bytes += len(encoded)
            if parts and size_bytes > PIECE_BYTES:
                break
            parts.append(encoded)
        return b"".join(parts), len(parts)

    def _is_persistent(self, path: bytes) -> bool:
        node = self._tree.nodes.get(path)
        return node is not None and not owner_of(node)

    def _sorted_children(self, path: bytes) -> Generator[None, None, Iterator[bytes]]:
        children = list(self._tree.children[path])
        runs = []
        for start in range(0, len(children), SORT_BATCH_SIZE):
            runs.append(sorted(filter(self._is_persistent, children[start : start + SORT_BATCH_SIZE])))
            yield None
        self._child_counts[path] = sum(map(len, runs))
        return heapq.merge(*runs) if len(runs) > 1 else iter(runs[0])

    def _item(self, path: bytes) -> Item:
        tree = self._tree
        node = tree.nodes[path]
        if quota.is_stats(path):
            node = with_data_only(node, _NO_USAGE)  # the target recomputes quota usage
        stat, count = parsed_stat(node), self._child_counts.get(path, 0)
        if stat.num_children != count or stat.pzxid > self._start_zxid:  # had ephemeral children at the freeze
            cversion = (stat.cversion + stat.num_children - count + (1 << 31)) % (1 << 32) - (1 << 31)
            stat = stat._replace(cversion=cversion, num_children=count, pzxid=self._start_zxid)
        if path == self._roots[0]:
            stat = stat._replace(mzxid=0)  # set by the target, as the mzxid decides whether a policy is in force
        node = node[:-STAT_BYTES] + stat.encode()
        return Item(path, node, tree.acls.get(path), tree.created.get(path), tree.kinds.get(path))


def purge_batch(tree: Tree, name: bytes) -> list[bytes]:
    """Return the next paths to delete when a move removes tenant `name`: children first, and one log entry's worth."""
    paths: list[bytes] = []
    size_bytes = 0
    stack: list[tuple[bytes, Iterator[bytes]]] = [(b"", filter(tree.nodes.__contains__, reversed(roots_of(name))))]
    while len(paths) < PIECE_ZNODES and size_bytes < PIECE_BYTES:
        path = next(stack[-1][1], None)
        if path is not None:
            stack.append((path, reversed(tree.children.get(path, {}))))
        elif done := stack.pop()[0]:
            paths.append(done)
            size_bytes += len(done)
        else:
            break
    return paths


def holders(tree: Tree, name: bytes, session_ids: Iterable[int]) -> tuple[list[int], int]:
    """Return which sessions own ephemerals in tenant `name`, and how many lock znodes there outlive their session."""
    found = []
    for session in filter(None, map(tree.sessions.get, session_ids)):
        tree.pulse()
        if name in map(tenant_of, session.ephemerals or ()):
            found.append(session.id)
    return found, sum(tenant_of(path) == name for path in tree.kept)
