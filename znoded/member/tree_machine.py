"""The tree as Raft's state machine."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from znoded.member.offline_tree import OfflineTree
from znoded.tree import memory
from znoded.tree.history.segment import LOOSE_TABLES, find_damage
from znoded.tree.tables import NODES, ReadTable, digest_input, take_everything
from znoded.tree.tree import Tree


class TreeMachine:
    """Adapts the tree to Raft's `StateMachine`. The server supplies `apply_batch` and `load`, to notify its clients."""

    loose_tables = LOOSE_TABLES
    check_loose = staticmethod(find_damage)

    def __init__(
        self,
        tree: Tree,
        apply_batch: Callable[[int, list[bytes]], None],
        load: Callable[[ReadTable], None],
        standalone: bool,
    ) -> None:
        self._tree = tree
        self.apply_batch = apply_batch
        self.load = load
        self.take_changes = tree.take_changes
        self.restore_changes = tree.restore_changes
        self._standalone = standalone

    @property
    def level(self) -> int:
        return self._tree.level

    @property
    def dirty_bytes(self) -> int:
        return self._tree.dirty_bytes

    @property
    def unstored_bytes(self) -> int:
        return self._tree.unstored_bytes

    @property
    def is_unused(self) -> bool:
        return self._tree.is_unused

    @property
    def has_writes(self) -> bool:
        return self._tree.has_writes

    def work_ahead(self) -> None:
        """Use idle time to pack recent writes for the change history. Packing is a fifth of a write's apply time."""
        if not self._standalone:  # a standalone server is never idle: it applies a batch while the next is fsynced
            self._tree.history.log.pack_ahead()

    def read_ahead(self, read_table: ReadTable) -> ReadTable:
        """Prefetch a snapshot's znode table, the only slow one, and return a reader that serves it from memory.

        If the table does not fit in memory beside the current tree, return `read_table` unchanged.
        """
        nodes: Any = {}  # copying a dict is faster than building one from pairs
        spare_bytes = memory.spare_bytes(self._tree)
        for path, node in read_table(NODES):
            spare_bytes -= len(path) + len(node) + memory.ZNODE_BYTES
            if spare_bytes < 0:
                return read_table
            nodes[path] = node
        return lambda table: nodes if table == NODES else read_table(table)

    def take_everything(self) -> Any:
        return take_everything(self._tree)

    def changes_stored(self) -> None:
        self._tree.history.log.stored()

    def digest_input(self) -> Any:
        """Return the state that members hash to compare their trees. It omits past changes: their retention differs."""
        return digest_input(self._tree)

    def offline(self) -> OfflineTree:
        return OfflineTree()
