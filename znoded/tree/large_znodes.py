"""Keeps a command from copying a large znode for each child that it creates or deletes.

A znode is one `bytes`, so a change of its Stat copies its data. A command with many operations notes the end of a large
parent's Stat here, and copies the znode once, when it has succeeded. No old copy is kept to undo it.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from znoded.tree.history.block import PARENT_END, with_end

if TYPE_CHECKING:
    from znoded.tree.tree import Tree

#: A znode up to this size is copied in less time than it takes to avoid that.
LARGE_BYTES = 1024


class LargeZnodes:
    """The Stats that are newer than those in `Tree.nodes`. There are none between two commands."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        self._is_deferring = False
        self._parent_bytes = 0  # of `Tree.dirty`, before the multi
        self._ends: dict[bytes, bytes] = {}
        #: For `roll_back`: the end of the Stat before the multi, and whether the znode was dirty then.
        self._before: dict[bytes, tuple[bytes, bool]] = {}

    def end_of(self, parent: bytes) -> bytes:
        """The present `PARENT_END` of a znode of any size."""
        return self._ends.get(parent) or self._tree.nodes[parent][PARENT_END]

    def set_end(self, parent: bytes, end: bytes) -> None:
        """Change it, for a child that was created or deleted."""
        node = self._tree.nodes[parent]
        if len(node) <= LARGE_BYTES:
            self._tree.replace(parent, with_end(node, end))
        elif self._is_deferring:
            self._ends[parent] = end
            self._note_before(parent)
            if undo := self._tree.undo:
                undo.nodes.setdefault(parent, node)  # its place there decides its place among restored siblings
        else:
            self._copy(parent, end)

    def current(self, path: bytes) -> bytes:
        """Bring a znode in `Tree.nodes` up to date, for an operation that reads, replaces or deletes all of it."""
        self._note_before(path)
        if end := self._ends.pop(path, None):
            self._copy(path, end)
        return self._tree.nodes[path]

    def defer(self) -> None:
        """Copy no parent until `commit` or `roll_back`."""
        self._is_deferring, self._parent_bytes = True, self._tree.dirty.parent_bytes

    def commit(self) -> None:
        """Copy each parent that has changed."""
        self._is_deferring = False
        self._before.clear()
        while self._ends:
            self._copy(*self._ends.popitem())

    def roll_back(self) -> None:
        """Restore the Stats, once `Undo` has restored the znodes. The checkpoint need not store those again."""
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
            tree.undo.nodes[path] = node  # which frees the old copy; `roll_back` restores the Stat
        if path not in tree.dirty.nodes:
            tree.dirty.parent_bytes += len(node)
        tree.nodes[path] = tree.dirty.nodes[path] = node
