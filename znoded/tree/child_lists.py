"""A cache of encoded child lists, which makes a repeated getChildren cheap. It is local and affects no result.

A write only records the child that it added or removed, and the next listing applies these pending changes. A list
that changes is split into blocks, so that only the changed blocks are encoded again.

Code that changes `Tree.children` must call `added` or `removed` if the parent is in `cached`, or else call `clear`.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Collection, Iterable
from itertools import islice
from typing import TYPE_CHECKING

from znoded.jute.primitives import INT
from znoded.tree.pulse import STEPS_PER_PULSE, paced

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: Shorter lists are not cached: encoding them is about as fast as a lookup.
MIN_CACHED_NAMES = 4
BLOCK_NAMES = 32
#: Upper estimates of memory overhead, excluding paths and encoded names. LIST_BYTES also bounds the number of lists.
LIST_BYTES = 768
CHANGE_BYTES = 192
NAME_IN_BLOCK_BYTES = 144

_pack_int = INT.pack


def _encode(paths: Iterable[bytes], name_at: int) -> bytes:
    return b"".join([_pack_int(len(path) - name_at) + path[name_at:] for path in paths])


class _Blocks:
    """A child list, encoded in numbered blocks of 1 to `BLOCK_NAMES` names. The dicts hold the blocks in list order."""

    __slots__ = ("_encoded", "_last", "_name_at", "_number_of", "_paths")

    def __init__(self, name_at: int) -> None:
        self._name_at = name_at
        self._paths: dict[int, list[bytes]] = {}
        self._encoded: dict[int, bytes] = {}
        self._number_of: dict[bytes, int] = {}
        self._last = 0

    def remove(self, paths: Collection[bytes], pulse: Callable[[], None]) -> None:
        changed = set()
        for path in paced(paths, pulse):
            number = self._number_of.pop(path)
            self._paths[number].remove(path)
            changed.add(number)
        for done, number in enumerate(changed, 1):
            if block := self._paths[number]:
                self._encoded[number] = _encode(block, self._name_at)
            else:
                del self._paths[number], self._encoded[number]
            if not done % (STEPS_PER_PULSE // BLOCK_NAMES):
                pulse()

    def extend(self, paths: Collection[bytes], pulse: Callable[[], None]) -> None:
        waiting = iter(paced(paths, pulse))
        while True:
            block = self._paths.get(self._last)
            free_slots = BLOCK_NAMES - len(block) if block else 0
            more = list(islice(waiting, free_slots or BLOCK_NAMES))
            if not more:
                return
            if block and free_slots:
                block += more
                self._encoded[self._last] += _encode(more, self._name_at)
            else:
                self._last += 1
                self._paths[self._last], self._encoded[self._last] = more, _encode(more, self._name_at)
            self._number_of.update(dict.fromkeys(more, self._last))

    @property
    def is_sparse(self) -> bool:
        """Whether removals have left the blocks so small that they should be rebuilt."""
        return (len(self._paths) - 2) * BLOCK_NAMES > 4 * len(self._number_of)

    def joined(self) -> bytes:
        return b"".join([_pack_int(len(self._number_of)), *self._encoded.values()])


class _CachedList:
    """A cache entry: a child list as it was last encoded, and the children added and removed since."""

    __slots__ = ("added", "blocks", "encoded", "changes_left", "removed", "size_bytes")

    def __init__(self, encoded: bytes, blocks: _Blocks | None, size_bytes: int, changes_left: int) -> None:
        self.encoded = encoded
        self.blocks = blocks
        self.size_bytes = size_bytes
        #: The changes allowed before the next listing. After more, the entry is dropped: re-encoding is as cheap.
        self.changes_left = changes_left
        self.added: dict[bytes, None] = {}
        self.removed: list[bytes] = []


class ChildLists:
    """An LRU cache of a tree's encoded child lists, limited to `limit_bytes`."""

    def __init__(self, tree: Tree, limit_bytes: int) -> None:
        self._tree = tree
        self._limit_bytes = limit_bytes
        self.size_bytes = 0
        #: Parent path -> cache entry. This attribute is never rebound.
        self.cached: OrderedDict[bytes, _CachedList] = OrderedDict()

    def added(self, parent: bytes, path: bytes) -> None:
        """Record that `path` was appended to the children of `parent`, whose list must be cached."""
        entry = self.cached[parent]
        entry.added[path] = None
        self._count_change(parent, entry, path)

    def removed(self, parent: bytes, path: bytes) -> None:
        """Record that `path` was removed from the children of `parent`, whose list must be cached."""
        entry = self.cached[parent]
        if path in entry.added:
            del entry.added[path]
        else:
            entry.removed.append(path)
        self._count_change(parent, entry, path)

    def clear(self) -> None:
        self.cached.clear()
        self.size_bytes = 0

    def encoded(self, parent: bytes) -> bytes:
        """Return the names of the children of `parent` as a jute vector, in the order of `Tree.children`."""
        entry = self.cached.get(parent)
        if entry is None or entry.added or entry.removed:
            return self._encode_and_cache(parent, entry)
        self.cached.move_to_end(parent)
        return entry.encoded

    def share_to_encode(self, parent: bytes) -> float:
        """Estimate the fraction of a child list that a listing would have to encode now: 0 if it is fully cached."""
        entry = self.cached.get(parent)
        if entry is not None and not (entry.added or entry.removed):
            return 0
        if entry is None or entry.blocks is None or entry.blocks.is_sparse:
            return 1
        count = len(self._tree.children.get(parent, ()))
        return min(1, (len(entry.added) + BLOCK_NAMES * len(entry.removed)) / (count or 1))

    def _encode_and_cache(self, parent: bytes, old: _CachedList | None) -> bytes:
        tree, pulse = self._tree, self._tree.pulse
        paths: Collection[bytes] = tree.children.get(parent, ())
        count = len(paths)
        name_at = len(parent) + 1 if parent != b"/" else 1
        if old is not None:
            self._drop(parent)
        if count < MIN_CACHED_NAMES:
            return _pack_int(count) + _encode(paths, name_at)
        encoded_bytes = INT.size * (1 + count) + tree.children_bytes[parent]
        size_bytes = LIST_BYTES + len(parent) + encoded_bytes
        blocks_bytes = encoded_bytes + NAME_IN_BLOCK_BYTES * count
        # Blocks take memory and time to make, so a list gets them only once it has changed between two listings.
        if old is None or count <= BLOCK_NAMES or size_bytes + blocks_bytes > self._limit_bytes:
            blocks, encoded = None, _pack_int(count) + _encode(paced(paths, pulse), name_at)
        else:
            blocks = old.blocks
            if blocks is None or blocks.is_sparse:
                blocks = _Blocks(name_at)
                blocks.extend(paths, pulse)
            else:
                blocks.remove(old.removed, pulse)
                blocks.extend(old.added, pulse)
            encoded = blocks.joined()
            size_bytes += blocks_bytes
        if size_bytes <= self._limit_bytes:
            self.cached[parent] = _CachedList(encoded, blocks, size_bytes, count // 2 if count > BLOCK_NAMES else 0)
            self._grow(size_bytes)
        return encoded

    def _count_change(self, parent: bytes, entry: _CachedList, path: bytes) -> None:
        if not entry.changes_left:
            self._drop(parent)
            return
        entry.changes_left -= 1
        size_bytes = CHANGE_BYTES + 2 * len(path)  # twice: a block may hold its own copy of a deleted path
        entry.size_bytes += size_bytes
        self._grow(size_bytes)

    def _grow(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        while self.size_bytes > self._limit_bytes:
            self._drop(next(iter(self.cached)))

    def _drop(self, parent: bytes) -> None:
        self.size_bytes -= self.cached.pop(parent).size_bytes
