"""The state digest of a proxy's copy: the same number that a member gets from its checkpoint."""

from __future__ import annotations

from collections.abc import Mapping

from znoded.tree import tables
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.checkpoint import digest_as_stored
from znoded.zab_raft.storage.table_digests import state_digest


class CopyDigest:
    """The compared tables as of the last `follow`, and the sum of their checksums.

    The cost follows the changes, not the size of the tree. Paths and znodes are the tree's own objects, not copies.
    """

    def __init__(self) -> None:
        self.tables: dict[bytes, dict[bytes, bytes]] = {table: {} for table in tables.COMPARED}
        self._sum = 0

    def change(self, table: bytes, changes: Mapping[bytes, bytes | None]) -> None:
        """None deletes a key."""
        rows = self.tables[table]
        added = [(key, value) for key, value in changes.items() if value is not None]
        self._sum += digest_as_stored(added) - digest_as_stored([(key, rows[key]) for key in changes if key in rows])
        rows.update(added)
        if len(added) < len(changes):
            for key in [key for key, value in changes.items() if value is None]:
                rows.pop(key, None)

    def follow(self, tree: Tree) -> None:
        """Take over what has changed in the tree."""
        for table, changes in tables.take_compared(tree).items():
            self.change(table, changes)

    def value(self, tree: Tree) -> int:
        self.follow(tree)
        return state_digest(self._sum, tables.compared_meta(tree))
