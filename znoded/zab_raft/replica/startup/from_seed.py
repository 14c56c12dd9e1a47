"""Bootstraps a new cluster from existing data, called a seed.

`StoredState.bootstrap` does this after a restore, an import or a quorum-loss recovery, and when a standalone server
becomes a cluster. The data becomes the new cluster's first checkpoint, and is in no log. So the other members must get
it as a snapshot. They join with an empty Raft configuration: until the snapshot arrives, they can vote but cannot
campaign.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from itertools import count, groupby

from twisted.logger import Logger

from znoded.common.feature_level import Level
from znoded.zab_raft.core.conf_change import ConfChange
from znoded.zab_raft.core.messages import Entry, EntryKind, HardState
from znoded.zab_raft.errors import CheckpointDamaged, LogDamaged
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.peers.bootstrap import UNUSED, Bootstrap, SeedMark, Table
from znoded.zab_raft.peers.identity import new_cluster_id
from znoded.zab_raft.replica.machine import OfflineMachine
from znoded.zab_raft.replica.members.cluster_state import BootstrapRecord, ClusterState, initial_bindings
from znoded.zab_raft.replica.options import ReplicaOptions
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory, Origin
from znoded.zab_raft.storage.recovery import Recovery, read_log
from znoded.zab_raft.storage.segment import sequence_of

log = Logger()


class StoredState:
    """A stopped member's state, loaded from its checkpoint and its whole log, including possibly uncommitted entries.

    `hard_state.commit` is the last index known to be committed; (`last_index`, `last_term`) is the last entry.
    """

    def __init__(self, store: Checkpoint, recovery: Recovery, machine: OfflineMachine) -> None:
        """Load the checkpoint and replay the log, without writing anything. Raises StorageError or OSError."""
        self._store = store
        self.machine = machine
        with store.reading() as read_table:
            cluster = ClusterState.read(read_table) or ClusterState.joining({})
            machine.bootstrap(cluster.initial_membership)
            if store.index:
                machine.load(read_table)
        self.hard_state: HardState = recovery.hard_state
        self.last_index, self.last_term = recovery.last_index, recovery.last_term
        self.last_command = next(
            (entry.data for entry in reversed(recovery.entries) if entry.kind is EntryKind.COMMAND), b""
        )
        self._cluster = cluster
        #: The highest raft id that the old cluster is known to have assigned.
        self.highest_id = cluster.configuration.highest_id
        for entries in recovery.chunks():
            for first_index, commands in self._runs(entries):
                machine.apply_batch(first_index, commands)

    def bootstrap(
        self,
        directory: DataDirectory,
        membership: Membership,
        cluster: ClusterState,
        origin: Origin,
        index: int,
        term: int,
    ) -> None:
        """Atomically store the loaded data, which came from `origin`, as a new cluster's first checkpoint.

        `index` and `term` must exceed those in the old log, so that the next start drops it. Raises StorageError.
        """
        # An older version would ignore the zxid base or the bindings. The first leader raises the level further.
        directory.require_level(max(Level.SAFETY, directory.meta.level))
        self.machine.begin_cluster(index, membership, origin)
        changes = {**self.machine.take_changes(), **cluster.changes()}
        self._store.write(changes, index, term)

    def store_all(self) -> None:
        """Write the replayed log entries' changes to the checkpoint. Raises StorageError."""
        if self.last_index > self._store.index:
            self._store.write(self.machine.take_changes(), self.last_index, self.last_term)

    def _runs(self, entries: Sequence[Entry]) -> Iterator[tuple[int, list[bytes]]]:
        """Yield (first index, commands) for the entries after the checkpoint, split at entries without a command."""
        commands = []
        for entry in entries:
            data = entry.data
            if entry.kind is EntryKind.CONFIGURATION:
                try:
                    change = ConfChange.decode(data)
                except ValueError as error:
                    raise LogDamaged(f"the log is damaged at index {entry.index}: {error}") from error
                data = change.context
                self.highest_id = max(self.highest_id, *(step.member for step in change.steps), 0)
            if data and entry.index > self._store.index:
                commands.append((entry.index, data))
        for _, run in groupby(enumerate(commands), lambda placed: placed[1][0] - placed[0]):
            numbered = [command for _, command in run]
            yield numbered[0][0], [data for _, data in numbered]


class Seed(StoredState):
    """Restored, imported or standalone data from which a member can bootstrap a cluster. A crash never loses it."""

    def __init__(self, directory: DataDirectory, store: Checkpoint, machine: OfflineMachine, origin: Origin) -> None:
        super().__init__(store, read_log(directory, store), machine)
        self._directory = directory
        self._origin = origin
        self.mark = SeedMark(
            UNUSED if origin is Origin.STANDALONE and machine.is_unused else machine.history, machine.zxid
        )
        foundation = self._cluster.foundation
        # A binding to this directory means an interrupted bootstrap; a restored backup would have a new incarnation.
        if foundation and bytes.fromhex(directory.meta.incarnation) in self._cluster.bindings.values():
            self.mark = foundation.seed
        log.info(
            "{path} holds a seed ({origin}) that ends with zxid {zxid:#x}",
            path=directory.path,
            origin=origin.value,
            zxid=machine.zxid,
        )

    def listed_in(self, table: Table) -> Table:
        """Describe this member's initial data in a copy of `table`, which members exchange before a bootstrap."""
        return table._replace(
            seed=self.mark, was_standalone=self._origin is Origin.STANDALONE, is_seed_empty=not self.machine.has_writes
        )

    def bootstrap_cluster(self, membership: Membership, decision: Bootstrap) -> None:
        """Start a new cluster from this existing data, or a standalone server if `membership` is empty."""
        directory, seed_zxid = self._directory, self.machine.zxid
        index, configuration = max(self.last_index, decision.unused_zxid) + 1, membership.configuration
        stays_unused = self.mark.history == UNUSED and len(membership.members) == 1  # see `was_always_alone`
        foundation = BootstrapRecord(self.mark, index, configuration.highest_id)
        cluster = ClusterState(configuration, membership if stays_unused else Membership(), {}, foundation=foundation)
        cluster = cluster.with_bindings(initial_bindings(membership, decision))
        self.bootstrap(directory, membership, cluster, self._origin, index, self.hard_state.term + 1)
        directory.enter_cluster(new_cluster_id(), membership.raft_id(directory.meta.member) or 0)
        log.warn(
            "bootstrapped a new cluster from the seed ({origin}): zxid {before:#x} is followed by {after:#x}",
            origin=self._origin.value,
            before=seed_zxid,
            after=self.machine.zxid,
        )

    def set_aside(self) -> None:
        """Move this member's initial data to a backup folder, so that it can join an existing cluster without data."""
        directory, store, files = self._directory, self._store, self._directory.files
        self.store_all()
        paths = (os.path.join(directory.path, f"unused-seed-{number}") for number in count(1))
        path = next(path for path in paths if not os.path.lexists(path))
        state_path = os.path.join(path, "state")
        files.make_directory(state_path)
        _link_or_copy(os.path.join(directory.state_path, DATA_FILE), os.path.join(state_path, DATA_FILE), directory)
        files.sync_directory(state_path)
        directory.write_backup_meta(path)
        files.sync_directory(directory.path)
        directory.set_meta(replace(directory.meta, seed=Origin.SET_ASIDE))
        clear(directory, store)
        log.warn(
            "joining a cluster that has its own data; this member's seed (zxid {zxid:#x}) is not used and was moved to "
            "{path}, which `znoded restore` can read. Check that the cluster has the right data before you delete it",
            zxid=self.machine.zxid,
            path=path,
        )


def take_seed(directory: DataDirectory, store: Checkpoint, machine: OfflineMachine, options: ReplicaOptions) -> Seed:
    """Claim and load the directory's data as a new cluster's initial data (seed). Raises StorageError or OSError.

    The directory gets a new random id. Otherwise two copies of one seed would share an id: after one had joined, the
    other could pass for that member, and vote a second time without that member's log.
    """
    meta = directory.meta
    if not store.index and not meta.initialised:
        raise CheckpointDamaged(f"{directory.state_path} holds no checkpoint: the backup was not copied completely")
    origin = meta.seed or (Origin.STANDALONE if meta.initialised else Origin.RESTORE)
    directory.renew(options.storage.member, options.standalone, origin)
    return Seed(directory, store, machine, origin)


def clear(directory: DataDirectory, store: Checkpoint) -> None:
    """Remove the log and the checkpoint. The caller must have backed their data up, or know that it has no writes."""
    files = directory.files
    for name in os.listdir(directory.log_path):
        if sequence_of(name) is not None:
            files.remove(os.path.join(directory.log_path, name))
    files.sync_directory(directory.log_path)
    empty_path = os.path.join(directory.state_path, "empty")
    shutil.rmtree(empty_path, ignore_errors=True)  # an earlier attempt may have left an inaccessible directory
    with closing(Checkpoint(empty_path, files)) as empty:
        empty.write({}, 0, 0)
    store.install(empty_path)
    shutil.rmtree(empty_path)
    directory.set_meta(replace(directory.meta, seed=None, initialised=False))


def _link_or_copy(source: str, target: str, directory: DataDirectory) -> None:
    """Hard-link a file to save space, or copy it if the file system cannot link."""
    try:
        os.link(source, target)
    except OSError:
        directory.files.copy(source, target)
