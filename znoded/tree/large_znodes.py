"""Avoids copying a large parent znode for each child that one command creates or deletes.

A znode is one `bytes` object, so changing its Stat copies its data. A command with many operations therefore buffers
the parent's new child counters (the Stat from cversion to pzxid) here, and copies the znode once, on success.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.tree.history.block import PARENT_END, with_end

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: Up to this size, copying a znode is faster than deferring the copy.
LARGE_BYTES = 1024


class LargeZnodes:
    """Defers the Stat updates of parent znodes with much data until a command ends, to copy each znode only once."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._is_deferring = False
        self._parent_bytes = 0  # `Tree.dirty.parent_bytes` before the multi
        self._ends: dict[bytes, bytes] = {}
        #: For `roll_back`: the end of the Stat before the multi, and whether the znode was dirty then.
        self._before: dict[bytes, tuple[bytes, bool]] = {}

    def end_of(self, parent: bytes) -> bytes:
        """Return a znode's encoded Stat fields from cversion to pzxid, including changes not yet written to it."""
        return self._ends.get(parent) or self._tree.nodes[parent][PARENT_END]

    def set_end(self, parent: bytes, end: bytes) -> None:
        """Replace a parent's Stat fields from cversion to pzxid with `end`, after a child was created or deleted."""
        node = self._tree.nodes[parent]
        if len(node) <= LARGE_BYTES:
            self._tree.replace(parent, with_end(node, end))
        elif self._is_deferring:
            self._ends[parent] = end
            self._note_before(parent)
            if undo := self._tree.undo:
                undo.nodes.setdefault(parent, node)  # this dict's order is the order of siblings after a rollback
        else:
            self._copy(parent, end)

    def current(self, path: bytes) -> bytes:
        """Apply any buffered Stat update to a znode and return it. Call this before using the whole znode."""
        self._note_before(path)
        self.flush(path)
        return self._tree.nodes[path]

    def flush(self, path: bytes) -> None:
        """Apply a znode's buffered Stat update, if it has one. It would overwrite a later change of the data length."""
        if end := self._ends.pop(path, None):
            self._copy(path, end)

    def defer(self) -> None:
        """Start buffering Stat updates of parents over `LARGE_BYTES` in size, until `commit` or `roll_back`."""
        self._is_deferring, self._parent_bytes = True, self._tree.dirty.parent_bytes

    def commit(self) -> None:
        """Write the parents' Stat updates that were buffered since `defer` to the tree, and stop buffering."""
        self._is_deferring = False
        self._before.clear()
        while self._ends:
            self._copy(*self._ends.popitem())

    def roll_back(self) -> None:
        """Undo a failed multi's Stat updates of large parent znodes. Call this after `Undo` restored the znodes."""
        tree = self._tree
        self._is_deferring = False
        self._ends.clear()
        while self._before:
            path, (end, was_dirty) = self._before.popitem()
            if tree.nodes[path][PARENT_END] != end:
                self._copy(path, end)
            if not was_dirty:
                tree.dirty.nodes.pop(path, None)
        tree.dirty.parent_bytes = self._parent_bytes

    def _note_before(self, path: bytes) -> None:
        tree = self._tree
        if tree.undo is not None and path not in tree.undo.nodes:
            self._before.setdefault(path, (tree.nodes[path][PARENT_END], path in tree.dirty.nodes))

    def _copy(self, path: bytes, end: bytes) -> None:
        tree = self._tree
        tree.pulse()
        node = with_end(tree.nodes[path], end)
        if tree.undo is not None and tree.undo.nodes.get(path) is tree.nodes[path]:
            tree.undo.nodes[path] = node  # frees the old copy; `roll_back` restores the Stat
        if path not in tree.dirty.nodes:
            tree.dirty.parent_bytes += len(node)
        tree.nodes[path] = tree.dirty.nodes[path] = node
