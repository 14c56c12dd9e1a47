"""A proxy's in-memory copy of the tree and its history: loaded from a snapshot, then updated by committed commands.

The copy's state digest equals the digest that a member computes from its checkpoint.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from itertools import islice
from typing import Any, Protocol

from twisted.logger import Logger

from znoded.jute.checksum import crc32c
from znoded.jute.primitives import JuteError
from znoded.net.rate_limited_log import printable
from znoded.proxy.feed import wire
from znoded.proxy.feed.backlog import Batch
from znoded.proxy.feed.feed import Feed
from znoded.proxy.feed.wire import UNKNOWN, Position
from znoded.tree import tables
from znoded.tree.differences import State, differences
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.large_znodes import LARGE_BYTES
from znoded.tree.tables import NODES, ReadTable
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.checkpoint import digest_as_stored
from znoded.zab_raft.storage.table_digests import state_digest


class CopyDigest:
    """Maintains the state digest (a sum of row checksums) of a proxy's tree, at a cost proportional to the changes.

    It keeps the rows as of the last `update`, to subtract their checksums when they change. Those rows share memory
    with the tree. For a large znode only the checksum is kept, so its memory is freed when the tree drops it.
    """

    def __init__(self) -> None:
        self.tables: dict[bytes, dict[bytes, bytes]] = {table: {} for table in tables.COMPARED}
        self._sum = 0
        self._large: dict[bytes, int] = {}

    def change(self, table: bytes, changes: Mapping[bytes, bytes | None]) -> None:
        """Apply row `changes` to the digest and to its record of `table`. A value of None deletes its row."""
        rows, large = self.tables[table], self._large
        self._sum -= digest_as_stored([(key, rows[key]) for key in changes if key in rows])
        added = [(key, value) for key, value in changes.items() if value is not None]
        if table == NODES:
            self._sum -= sum(map(large.pop, large.keys() & changes.keys()))
            sums = {path: digest_as_stored([(path, node)]) for path, node in added if len(node) > LARGE_BYTES}
            self._sum += sum(sums.values())
            large.update(sums)
            added = [item for item in added if item[0] not in sums] if sums else added
        self._sum += digest_as_stored(added)
        if len(added) < len(changes):
            for key in changes:
                rows.pop(key, None)
        rows.update(added)

    def update(self, tree: Tree) -> None:
        """Add the tree's changes since the last call to the digest."""
        for table, changes in tables.take_compared(tree).items():
            self.change(table, changes)

    def value(self, tree: Tree) -> int:
        self.update(tree)
        return state_digest(self._sum, tables.compared_meta(tree))


#: The maximum size of the commands that are buffered while a snapshot is being received.
MAX_HELD_BYTES = 1 << 30
#: Update the digest when more than this many znodes have changed, to bound the work in one reactor iteration.
MAX_DIRTY_ZNODES = 2_000
#: The maximum number of differences to log after a divergence. Without a disk, the log is the only evidence.
DIFFERENCES_LOGGED = 20

log = Logger()


class CopyListener(Protocol):
    """The part of a proxy that serves clients. It is given the upstream's commands and snapshots to apply."""

    @property
    def feed(self) -> Feed: ...

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None: ...

    def load(self, read_table: ReadTable) -> None: ...

    def diverged(self, index: int) -> None:
        """Called when the proxy's copy of the tree is found to differ from the cluster's state at log index `index`."""


class StoredHistory:
    """In-memory storage for the change history tables, which a member keeps in its checkpoint."""

    def __init__(self) -> None:
        self.tables: dict[bytes, dict[bytes, bytes]] = {table: {} for table in LOOSE_TABLES}

    def read(self, table: bytes, key: bytes, part: slice) -> bytes | None:
        value = self.tables[table].get(key)
        return None if value is None else value[part]


class _IncomingSnapshot:
    """A partly received snapshot, and the batches that were committed after it (`later`)."""

    def __init__(self, cluster: str, checksum: int) -> None:
        self.cluster = cluster
        self.checksum = checksum
        self.digest = CopyDigest()
        self.tables: defaultdict[bytes, dict[bytes, bytes]] = defaultdict(dict)
        self.later: list[Batch] = []
        self.later_bytes = 0


class Copy:
    """Applies the upstream's snapshots and committed commands to the proxy's tree, and detects divergence.

    `cluster` is the id of the cluster that the tree came from; empty before the first snapshot.
    """

    def __init__(self, tree: Tree, history: StoredHistory) -> None:
        self._tree = tree
        self._history = history
        self.cluster = ""
        #: Whether the copy was found to differ from the cluster's state, and needs a snapshot.
        self.has_diverged = False
        #: The latest digest as (log index, value); (0, 0) if none was computed since the last snapshot.
        self.latest_digest = (0, 0)
        self._digest = CopyDigest()
        self._checksum = UNKNOWN
        self._last_command: bytes | None = None
        self._arriving: _IncomingSnapshot | None = None

    def start(self, listener: CopyListener) -> None:
        self._listener = listener

    @property
    def position(self) -> Position:
        checksum = self._checksum if self._last_command is None else crc32c(self._last_command)
        return Position(wire.index_of(self._tree), checksum)

    @property
    def awaits_snapshot(self) -> bool:
        return self._arriving is not None

    def committed(self, first_index: int, commands: list[bytes]) -> None:
        """Apply committed commands, or buffer them while a snapshot is arriving. Raises JuteError, UpgradeNeeded."""
        if not commands:
            raise JuteError("a batch without commands")
        if (arriving := self._arriving) is None:
            self._last_command = commands[-1]
            self._listener.apply_batch(first_index, commands)
            if len(self._tree.dirty.nodes) > MAX_DIRTY_ZNODES:
                self._digest.update(self._tree)
            return
        arriving.later.append((first_index, commands))
        arriving.later_bytes += sum(map(len, commands))
        if arriving.later_bytes > MAX_HELD_BYTES:
            raise JuteError(f"more than {MAX_HELD_BYTES} bytes were written while the snapshot came in")

    def compute_digest(self, index: int) -> None:
        """Store the digest of the proxy's tree, now at log index `index`, and ask downstream proxies for the same."""
        self.latest_digest = index, self._digest.value(self._tree)
        self._listener.feed.digest_begun(index)

    def compare_digest(self, index: int, value: int) -> None:
        """Compare the copy's digest at `index` with the cluster's `value`. Raises JuteError if they differ."""
        self._listener.feed.digest_settled(index, value)
        own_index, own = self.latest_digest
        if own_index == index and own != value:
            self.mark_diverged(
                index, f"its digest at log index {index} is {own:016x}, and the cluster has {value:016x}"
            )

    def mark_diverged(self, index: int, finding: str) -> None:
        """Stop serving the proxy's tree, which differs from the cluster's. Raises JuteError to drop the upstream."""
        self.has_diverged = True
        log.error("the copy of the tree has diverged: {finding}; a snapshot replaces it", finding=finding)
        self._listener.diverged(index)
        raise JuteError("its tree differs from the copy of this proxy, which will load a snapshot")

    def begin_snapshot(self, cluster: str, checksum: int) -> None:
        self._arriving = _IncomingSnapshot(cluster, checksum)

    def add_rows(self, items: list[bytes]) -> None:
        """Add flattened (table, key, value) triples to the incoming snapshot. Raises JuteError."""
        if self._arriving is None or len(items) % 3:
            raise JuteError("invalid rows of a snapshot")
        tables: defaultdict[bytes, dict[bytes, bytes]] = defaultdict(dict)
        for table, key, value in zip(items[::3], items[1::3], items[2::3], strict=True):
            known = self._tree.nodes.get(key, value)
            tables[table][key] = known if known == value else value  # an unchanged znode shares the old copy's memory
        for table, rows in tables.items():
            if table in self._arriving.digest.tables:
                self._arriving.digest.change(table, rows)
            self._arriving.tables[table].update(rows)

    def abandon_snapshot(self) -> None:
        """Discard a partly received snapshot, and keep the old state."""
        self._arriving = None

    def load_snapshot(self) -> None:
        """Replace the tree with the received snapshot, and apply the commands committed since. Raises UpgradeNeeded."""
        arriving, self._arriving = self._arriving, None
        assert arriving is not None
        tables: Any = arriving.tables
        self._history.tables = {table: tables[table] for table in LOOSE_TABLES}
        self.cluster, self._checksum, self._last_command = arriving.cluster, arriving.checksum, None
        tree = self._tree
        self._digest.update(tree)
        diverged = State(tree.zxid, {**self._digest.tables, NODES: tree.nodes}) if self.has_diverged else None
        self.has_diverged, self.latest_digest, self._digest = False, (0, 0), arriving.digest
        try:
            self._listener.load(lambda table: tables.pop(table, {}).items())
        except JuteError as error:  # fatal, unlike a bad frame: the old state is gone
            raise RuntimeError(f"the snapshot of the upstream is invalid: {error}") from error
        if diverged:
            _log_differences(diverged, State(tree.zxid, {**self._digest.tables, NODES: tree.nodes}))
        self._listener.feed.backlog.reset(self.position)
        for first_index, commands in arriving.later:
            self.committed(first_index, commands)

    def store_history(self) -> None:
        """Move the tree's new history records to `StoredHistory`. Call this regularly, or they pile up."""
        self._digest.update(self._tree)
        taken = self._tree.take_history()
        for table, stored in self._history.tables.items():
            for key, value in taken[table].items():
                if value is None:
                    stored.pop(key, None)
                else:
                    stored[key] = value
        self._tree.history.log.stored()


def _log_differences(diverged: State, loaded: State) -> None:
    lines = list(islice(differences(diverged, loaded), DIFFERENCES_LOGGED))
    for line in lines or ["none in the znodes that were not written in between"]:
        log.error(
            "differences between the diverged copy (zxid {first:#x}) and the snapshot (zxid {second:#x}): {line}",
            first=diverged.zxid,
            second=loaded.zxid,
            line=printable(line),
        )
