"""A proxy's copy of the tree: built from a snapshot, moved on by committed commands, with its history in memory."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Any, Protocol

from znoded.jute.checksum import crc32c
from znoded.jute.primitives import JuteError
from znoded.server.feed import wire
from znoded.server.feed.backlog import Batch
from znoded.server.feed.feed import Feed
from znoded.server.feed.wire import UNKNOWN, Position, ProxyStatus
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.tables import ReadTable
from znoded.tree.tree import Tree

#: The commands that may collect while a snapshot comes in.
HELD_BYTES_LIMIT = 1 << 30


class Front(Protocol):
    """What the back end of a proxy uses of its front end."""

    tree: Tree
    feed: Feed
    has_storm: bool

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None: ...

    def load(self, read_table: ReadTable) -> None: ...

    def leader_reached(self) -> None: ...

    def inherit(self, settings: Mapping[str, Any]) -> None:
        """Put the settings of an upstream in force. Raises ConfigError."""

    def statuses(self) -> list[ProxyStatus]:
        """Of this proxy, and of those below it."""


class _Arriving:
    def __init__(self, cluster: str, checksum: int) -> None:
        self.cluster = cluster
        self.checksum = checksum
        self.tables: defaultdict[bytes, dict[bytes, bytes]] = defaultdict(dict)
        self.later: list[Batch] = []
        self.later_bytes = 0


class Copy:
    """`cluster` is the id of the cluster that it is a copy of; empty before the first snapshot."""

    def __init__(self, front: Front) -> None:
        self._front = front
        self.cluster = ""
        #: It was found to differ from the upstream's tree, and needs a snapshot.
        self.has_diverged = False
        self._checksum = UNKNOWN
        self._last_command: bytes | None = None
        self._arriving: _Arriving | None = None
        self._history: dict[bytes, dict[bytes, bytes]] = {table: {} for table in LOOSE_TABLES}

    @property
    def position(self) -> Position:
        checksum = self._checksum if self._last_command is None else crc32c(self._last_command)
        return Position(wire.index_of(self._front.tree), checksum)

    @property
    def awaits_snapshot(self) -> bool:
        return self._arriving is not None

    def committed(self, first_index: int, commands: list[bytes]) -> None:
        """Apply these, or keep them until the snapshot before them is complete. Raises JuteError, UpgradeNeeded."""
        if not commands:
            raise JuteError("a batch without commands")
        if (arriving := self._arriving) is None:
            self._last_command = commands[-1]
            self._front.apply_batch(first_index, commands)
            return
        arriving.later.append((first_index, commands))
        arriving.later_bytes += sum(map(len, commands))
        if arriving.later_bytes > HELD_BYTES_LIMIT:
            raise JuteError(f"more than {HELD_BYTES_LIMIT} bytes were written while the snapshot came in")

    def begin_snapshot(self, cluster: str, checksum: int) -> None:
        self._arriving = _Arriving(cluster, checksum)

    def add_rows(self, items: list[bytes]) -> None:
        """Raises JuteError."""
        if self._arriving is None or len(items) % 3:
            raise JuteError("invalid rows of a snapshot")
        tables = self._arriving.tables
        for table, key, value in zip(items[::3], items[1::3], items[2::3], strict=True):
            tables[table][key] = value

    def abandon_snapshot(self) -> None:
        """The old state stays."""
        self._arriving = None

    def load_snapshot(self) -> None:
        """Replace the state. Raises UpgradeNeeded."""
        arriving, self._arriving = self._arriving, None
        assert arriving is not None
        tables: Any = arriving.tables
        self._history = {table: tables[table] for table in LOOSE_TABLES}
        self.cluster, self._checksum, self._last_command = arriving.cluster, arriving.checksum, None
        self.has_diverged = False
        try:
            self._front.load(lambda table: tables.pop(table, {}).items())
        except JuteError as error:  # not just a bad frame: the old state is gone
            raise RuntimeError(f"the snapshot of the upstream is invalid: {error}") from error
        self._front.feed.backlog.reset(self.position)
        for first_index, commands in arriving.later:
            self.committed(first_index, commands)

    def store_history(self) -> None:
        """What a member's checkpoint does for the history; to be called regularly, or the changes pile up."""
        taken = self._front.tree.take_history()
        for table, stored in self._history.items():
            for key, value in taken[table].items():
                if value is None:
                    stored.pop(key, None)
                else:
                    stored[key] = value

    def read_stored(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        value = self._history[table].get(key)
        return None if value is None else value[part]
