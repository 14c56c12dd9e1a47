"""A part of a checkpoint that reads as a whole one: its digests and its seal match what it shows."""

from __future__ import annotations

import sys
from collections.abc import Callable, Mapping

from znoded.zab_raft.storage.checkpoint import CheckpointSource
from znoded.zab_raft.storage.table_digests import (
    DIGESTS_TABLE,
    POSITION_KEY,
    POSITION_TABLE,
    Position,
    digest_of,
    digests_after,
)


class Excerpt:
    """Owns the verified view `source`, and shows it without the first items of some tables and with some other values.

    `starts_after` has, by table, the last key to leave out. `replaced` has, by table, new values; it adds no key.
    Those tables must be small or loose, and the constructor blocks while it reads the small ones.
    """

    def __init__(
        self,
        source: CheckpointSource,
        starts_after: Mapping[bytes, bytes],
        replaced: Mapping[bytes, Mapping[bytes, bytes]],
    ) -> None:
        self.index, self.term, self.path = source.index, source.term, source.path
        self._source = source
        self._starts_after = starts_after
        self._replaced = dict(replaced)
        added = {
            table: digest_of(self.items(table, b"", sys.maxsize)) - digest_of(source.read(table))
            for table, _ in source.read(DIGESTS_TABLE)
            if table in starts_after or table in replaced
        }
        self._replaced[DIGESTS_TABLE], seal = digests_after(source, added)
        self._replaced[POSITION_TABLE] = {POSITION_KEY: Position(self.index, self.term, seal).encode()}

    def tables(self) -> list[bytes]:
        return self._source.tables()

    def items(self, table: bytes, after: bytes, count: int, max_bytes: int = sys.maxsize) -> list[tuple[bytes, bytes]]:
        items = self._source.items(table, max(after, self._starts_after.get(table, b"")), count, max_bytes)
        replaced = self._replaced.get(table)
        return [(key, replaced.get(key, value)) for key, value in items] if replaced else items

    def used_bytes(self) -> int:
        """Return an upper bound of the excerpt's size: that of the whole view."""
        return self._source.used_bytes()

    def on_release_request(self, release: Callable[[int], None]) -> None:
        self._source.on_release_request(release)

    def close(self) -> None:
        self._source.close()
