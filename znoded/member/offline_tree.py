"""Loads a data directory's tree without a running server, for bootstrap, recovery, import and export."""

from __future__ import annotations

import hashlib
import hmac
import os
import shlex
import shutil
import sys
import time
from collections.abc import Callable, Collection
from contextlib import closing

from twisted.logger import Logger

from znoded.common.feature_level import Level, UpgradeNeeded
from znoded.tree import memory
from znoded.tree.history.segment import LOOSE_TABLES
from znoded.tree.migration.apply import apply_offline
from znoded.tree.options import TreeOptions
from znoded.tree.proposals import new_membership
from znoded.tree.reconfig import clear_membership
from znoded.tree.tables import COMPARED, META, take_everything
from znoded.tree.tree import Tree
from znoded.zab_raft.errors import CheckpointDamaged, DirectoryError, FileDamaged, LogDamaged, StorageError
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.standing import has_been_member
from znoded.zab_raft.peers.bootstrap import HISTORY_BYTES
from znoded.zab_raft.replica.members.cluster_state import ClusterState
from znoded.zab_raft.replica.startup.from_seed import StoredState
from znoded.zab_raft.replica.startup.unused import has_large_checkpoint
from znoded.zab_raft.storage.checkpoint import SCRATCH, Checkpoint, ReadTable
from znoded.zab_raft.storage.crash_probe import probe
from znoded.zab_raft.storage.directory import DataDirectory, Origin
from znoded.zab_raft.storage.increment import Changes
from znoded.zab_raft.storage.recovery import Recovery, read_log
from znoded.zab_raft.storage.seed import write_seed

log = Logger()

US_PER_MS = 1000


def wall_us() -> int:
    """Return the wall-clock time in microseconds since 1970."""
    return time.time_ns() // 1000


class OfflineTree:
    """The tree as a state machine without clients, for offline work on stored data. Implements `OfflineMachine`."""

    loose_tables = LOOSE_TABLES

    def __init__(self, clock_us: Callable[[], int] = wall_us) -> None:
        # Keep all history. The member trims it to the configured limits at its next start.
        self.tree = Tree(TreeOptions(history_bytes=sys.maxsize, history_retention_ms=sys.maxsize))
        self._clock_us = clock_us

    @property
    def membership(self) -> Membership:
        return Membership.decode(self.tree.membership) if self.tree.membership else Membership()

    @property
    def zxid(self) -> int:
        return self.tree.zxid

    @property
    def is_unused(self) -> bool:
        return self.tree.is_unused

    @property
    def has_writes(self) -> bool:
        return self.tree.has_writes

    @property
    def history(self) -> bytes:
        """An id shared by all states of one cluster between two restores.

        It is a hash of the secret behind the session passwords, and of the first zxid after the last restore. A tree
        imported from ZooKeeper has neither, so empty values are hashed.
        """
        jumped_to = max((gap.first_new for gap in self.tree.jumps.gaps), default=0)
        return hashlib.blake2b(b"%d %s" % (jumped_to, self.tree.cell_secret), digest_size=HISTORY_BYTES).digest()

    def bootstrap(self, membership: Membership) -> None:
        self.tree.membership = membership.encode() if membership.members else b""

    def load(self, read_table: ReadTable) -> None:
        self.tree.load(read_table)

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        apply_offline(self.tree, first_index, commands)

    def take_changes(self) -> Changes:
        return self.tree.take_changes()

    def begin_cluster(self, index: int, membership: Membership, origin: Origin) -> None:
        """Start a new cluster from this tree: set `membership`, and skip any zxids that the old cluster issued."""
        tree, now_us = self.tree, self._clock_us()
        # Start at the same feature level as an empty member, which allows older members and a held level.
        if origin is Origin.STANDALONE and tree.is_unused:
            tree.level = Level.SAFETY
            memory.load(tree, b"")
        if tree.migration is not None and not tree.orders_writes:
            zxid = tree.zxid  # ZooKeeper still assigns the zxids, so defer the jump until the cluster takes over
            if origin is not Origin.STANDALONE:
                tree.migration.restored_zxid, _ = tree.jumps.after_loss(zxid, now_us)
        elif origin is Origin.IMPORT:
            zxid, tree.jumps = tree.jumps.after_import(tree.zxid, now_us)
        elif origin is Origin.STANDALONE:
            zxid = tree.base + index
        else:
            if now_us + tree.jumps.lead <= tree.zxid:
                log.warn(
                    "the system clock is behind the restored data: zxids continue above those in it, but may repeat "
                    "those of another restore; correct the clock and restore again"
                )
            zxid, tree.jumps = tree.jumps.after_loss(tree.zxid, now_us)
            if tree.tenants is not None and tree.tenants.by_name:
                log.warn(
                    "the restored data has tenants; one that was moved to another cluster after this data was stored "
                    "is now writable in both: compare `znoded tenant list` of the clusters before clients connect"
                )
        if origin is Origin.RESTORE and tree.cell_secret:
            # A slow clock can repeat the ids of lost sessions, whose clients must not know the new passwords.
            tree.cell_secret = hmac.digest(tree.cell_secret, b"restored at %d" % now_us, "sha256")
        tree.base = zxid - index
        tree.level = max(tree.level, Level.SAFETY)
        tree.config_version = 0  # so that the same members get a new version too
        if membership.members:
            tree.apply(index, new_membership(now_us // US_PER_MS, membership.encode(), membership.text.encode()))
        else:
            tree.zxid, tree.time_ms = zxid, now_us // US_PER_MS
            clear_membership(tree)
        if not tree.orders_writes:
            tree.history.log.drop_all(zxid)  # the change of /zookeeper/config has no revision of its own


def read_stopped(path: str) -> Tree:
    """Load the tree of a stopped or newly restored directory, with its log. Raises StorageError or OSError."""
    machine = OfflineTree()
    advice = f"`znoded restore {shlex.quote(path)} --data-dir NEW --accept-loss` copies what is left"
    try:
        with closing(DataDirectory.existing(path)) as directory:
            probe(directory.state_path)
            with closing(Checkpoint(directory.state_path, loose_tables=LOOSE_TABLES)) as store:
                state = StoredState(store, read_log(directory, store), machine)
    except (FileDamaged, LogDamaged, CheckpointDamaged) as error:
        raise type(error)(f"{error}; {advice}") from error
    if not state.last_index and has_been_member(path):
        raise DirectoryError(f"{path} lacks its cluster's data; {advice}")
    return machine.tree


def may_have_writes(path: str) -> bool:
    """Return whether a client ever wrote to the tree in a data directory; True if it is unreadable. Blocks."""
    try:
        return has_large_checkpoint(path) or read_stopped(path).has_writes
    except (StorageError, UpgradeNeeded, OSError):
        return True


def read_copy(path: str, *, stores_log: bool = False) -> OfflineTree:
    """Load the tree from `path`, a private copy of a member's checkpoint and log. Raises StorageError or OSError.

    With `stores_log`, also write the replayed log's changes to the checkpoint.
    """
    machine = OfflineTree()
    with closing(Checkpoint(os.path.join(path, "state"), loose_tables=LOOSE_TABLES)) as store:
        recovery = Recovery(os.path.join(path, "log"), store.index, store.term)
        recovery.read()
        state = StoredState(store, recovery, machine)
        if stores_log:
            state.store_all()
    return machine


def drop_history(state_path: str) -> None:
    """Rewrite a copied checkpoint without the change history. Raises CheckpointDamaged if the rest is corrupt."""
    tree, scratch = Tree(), os.path.join(state_path, SCRATCH)
    with closing(Checkpoint(state_path)) as store:
        with store.reading() as read_table:
            tree.load(lambda table: read_table(table) if table in (*COMPARED, META) else ())
            cluster = ClusterState.read(read_table)
        changes = {**(take_everything(tree) if store.index else {}), **(cluster.changes() if cluster else {})}
        with closing(Checkpoint(scratch, loose_tables=LOOSE_TABLES)) as new:
            new.write(changes, store.index, store.term)
        store.install(scratch)
    shutil.rmtree(scratch)


def seed_from_import(path: str, tree: Tree, member: int | None = None, beside: Collection[str] = ()) -> None:
    """Write a tree imported from ZooKeeper's files to `path` as a seed, the initial data of a new cluster.

    `tree.zxid` must be ZooKeeper's last zxid: members choose among their seeds by it. `new_seed` has the arguments.
    """
    tree.base = tree.zxid - 1
    write_seed(path, tree.take_changes(), Origin.IMPORT, member, LOOSE_TABLES, beside)
