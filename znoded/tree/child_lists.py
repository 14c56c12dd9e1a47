"""A cache of encoded child lists, so that listing a znode again is a copy. It is not replicated and decides nothing.

A write only notes the child that it added or removed, and the next listing applies the notes. For that a list that
changes is divided into blocks, of which only those with a change are encoded again.

Whatever changes `Tree.children` calls `added` or `removed` if the parent is in `kept`, or calls `clear`.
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

#: A shorter list is encoded about as fast as it is found.
MIN_KEPT_NAMES = 4
BLOCK_NAMES = 32
#: Upper estimates of memory, beside paths and encoded names. The first also bounds the number of lists.
LIST_BYTES = 768
NOTE_BYTES = 192
NAME_IN_BLOCK_BYTES = 144

_pack_int = INT.pack


def _encode(paths: Iterable[bytes], name_at: int) -> bytes:
    return b"".join([_pack_int(len(path) - name_at) + path[name_at:] for path in paths])


class _Blocks:
    """A list in numbered blocks of at most `BLOCK_NAMES`. None is empty, and the dictionaries are in their order."""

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
            room = BLOCK_NAMES - len(block) if block else 0
            more = list(islice(waiting, room or BLOCK_NAMES))
            if not more:
                return
            if block and room:
                block += more
                self._encoded[self._last] += _encode(more, self._name_at)
            else:
                self._last += 1
                self._paths[self._last], self._encoded[self._last] = more, _encode(more, self._name_at)
            self._number_of.update(dict.fromkeys(more, self._last))

    @property
    def is_sparse(self) -> bool:
        """Whether removals have left so many small blocks that the list is better divided again."""
        return (len(self._paths) - 2) * BLOCK_NAMES > 4 * len(self._number_of)

    def joined(self) -> bytes:
        return b"".join([_pack_int(len(self._number_of)), *self._encoded.values()])


class _KeptList:
    """The list as it was last encoded, and the changes since."""

    __slots__ = ("added", "blocks", "encoded", "notes_left", "removed", "size_bytes")

    def __init__(self, encoded: bytes, blocks: _Blocks | None, size_bytes: int, notes_left: int) -> None:
        self.encoded = encoded
        self.blocks = blocks
        self.size_bytes = size_bytes
        #: After so many changes without a listing the list is dropped: encoding it again costs no more.
        self.notes_left = notes_left
        self.added: dict[bytes, None] = {}
        self.removed: list[bytes] = []


class ChildLists:
    """The lists of one tree, within `limit_bytes`. The one that was listed least recently is dropped first."""

    def __init__(self, tree: Tree, limit_bytes: int) -> None:
        self._tree = tree
        self._limit_bytes = limit_bytes
        self.size_bytes = 0
        #: By the parent's path. It is always the same object.
        self.kept: OrderedDict[bytes, _KeptList] = OrderedDict()

    def added(self, parent: bytes, path: bytes) -> None:
        """`path` is now the last child of `parent`, which is in `kept`."""
        kept = self.kept[parent]
        kept.added[path] = None
        self._count_note(parent, kept, path)

    def removed(self, parent: bytes, path: bytes) -> None:
        """`path` is no longer a child of `parent`, which is in `kept`."""
        kept = self.kept[parent]
        if path in kept.added:
            del kept.added[path]
        else:
            kept.removed.append(path)
        self._count_note(parent, kept, path)

    def clear(self) -> None:
        self.kept.clear()
        self.size_bytes = 0

    def encoded(self, parent: bytes) -> bytes:
        """The names of the children as a vector of strings, in the order of `Tree.children`."""
        kept = self.kept.get(parent)
        if kept is None or kept.added or kept.removed:
            return self._encode_and_keep(parent, kept)
        self.kept.move_to_end(parent)
        return kept.encoded

    def share_to_encode(self, parent: bytes) -> float:
        """About how much of the list `encoded` would have to encode now, from 0 to 1."""
        kept = self.kept.get(parent)
        if kept is not None and not (kept.added or kept.removed):
            return 0
        if kept is None or kept.blocks is None or kept.blocks.is_sparse:
            return 1
        count = len(self._tree.children.get(parent, ()))
        return min(1, (len(kept.added) + BLOCK_NAMES * len(kept.removed)) / (count or 1))

    def _encode_and_keep(self, parent: bytes, old: _KeptList | None) -> bytes:
        tree, pulse = self._tree, self._tree.pulse
        paths: Collection[bytes] = tree.children.get(parent, ())
        count = len(paths)
        name_at = len(parent) + 1 if parent != b"/" else 1
        if old is not None:
            self._drop(parent)
        if count < MIN_KEPT_NAMES:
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
            self.kept[parent] = _KeptList(encoded, blocks, size_bytes, count // 2 if count > BLOCK_NAMES else 0)
            self._grow(size_bytes)
        return encoded

    def _count_note(self, parent: bytes, kept: _KeptList, path: bytes) -> None:
        if not kept.notes_left:
            self._drop(parent)
            return
        kept.notes_left -= 1
        size_bytes = NOTE_BYTES + 2 * len(path)  # a block may hold the path of a deleted znode as another object
        kept.size_bytes += size_bytes
        self._grow(size_bytes)

    def _grow(self, size_bytes: int) -> None:
        self.size_bytes += size_bytes
        while self.size_bytes > self._limit_bytes:
            self._drop(next(iter(self.kept)))

    def _drop(self, parent: bytes) -> None:
        self.size_bytes -= self.kept.pop(parent).size_bytes
