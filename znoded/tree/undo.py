"""Undoing what a multi or a TXN has done so far, when one of its operations is refused."""

from __future__ import annotations

from types import TracebackType
from typing import TYPE_CHECKING, NamedTuple, Self

from znoded.tree import quota
from znoded.tree.acl import Acls
from znoded.tree.paths import parent_of
from znoded.tree.znode import data_bytes_of, owner_of

if TYPE_CHECKING:
    from znoded.tree.tree import Tree


class _Before(NamedTuple):
    """All that the tree held of one path."""

    node: bytes | None
    created: int | None
    acl: Acls | None
    kind: int | None


class Undo:
    """What a multi has changed, as it was before. Around its operations: if one raises, all of them are undone."""

    def __init__(self, tree: Tree) -> None:
        self._tree = tree
        #: The size of the tree before the multi.
        self.keyspace_bytes, self.overhead_bytes = tree.keyspace_bytes, tree.overhead_bytes
        #: The quotas that it changed, as they were; None for one that was not there.
        self.quotas: dict[bytes, quota.HardLimits | None] = {}
        #: The last ACL that it asked for and what is stored for that; and the entries that `auth` has added so far.
        self.last_acl: tuple[Acls | None, Acls | None] | None = None
        self.added_acl_entries = 0
        self._tenants = tree.tenants
        self._first_event = len(tree.events)
        self._before: dict[bytes, _Before] = {}

    def __enter__(self) -> Self:
        self._tree.undo = self
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        tree = self._tree
        tree.undo = None
        if kind is not None:
            self._roll_back(tree)
            tree.keyspace_bytes = self.keyspace_bytes
            del tree.events[self._first_event :]
            tree.history.forget(tree.zxid)

    def remember(self, tree: Tree, path: bytes) -> None:
        """Called before each change of what the tree holds of `path`; the first time counts."""
        if path not in self._before:
            self._before[path] = _Before(
                tree.nodes.get(path), tree.created.get(path), tree.acls.get(path), tree.kinds.get(path)
            )

    def _roll_back(self, tree: Tree) -> None:
        """Put everything back. That it changed since the last checkpoint may stay noted."""
        tree.tenants = tenants = self._tenants
        for path, before in self._before.items():
            node = tree.nodes.get(path)
            if _place(node) != _place(before.node):
                if node is not None:
                    tree.unlink(path, parent_of(path), owner_of(node))
                if before.node is not None:
                    tree.link(path, parent_of(path), owner_of(before.node))
            added_nodes = (before.node is not None) - (node is not None)
            added_bytes = _data_bytes(before.node) - _data_bytes(node)
            if tenants is not None:
                tenants.count(path, added_nodes, added_bytes)
            if tree.indexes.credit:
                tree.indexes.changed(path, added_nodes, added_bytes)
            if before.node is None:
                tree.nodes.pop(path, None)
            else:
                tree.nodes[path] = before.node
            tree.dirty.nodes[path] = before.node
            tree.replace_created(path, before.created)
            if tree.acls.get(path) != before.acl:
                tree.replace_acl(path, before.acl)
            tree.replace_kind(path, before.kind)
        for top, limits in self.quotas.items():
            quota.put(tree, top, limits)
        if tenants is not None:
            for path in self._before:
                tenants.refresh(path)


def _data_bytes(node: bytes | None) -> int:
    return 0 if node is None else data_bytes_of(node)


def _place(node: bytes | None) -> int | None:
    """Whether a path is among its parent's children, and whose ephemeral it is."""
    return None if node is None else owner_of(node)
