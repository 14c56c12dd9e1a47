"""Quorum-loss recovery: turns a stopped member's data directory into a new single-member cluster.

Every entry in its log is treated as committed. The new cluster has its own id, so that members of the old and the new
cluster refuse each other. `StoredState.bootstrap` ensures that no zxid issued by the lost members is reused.

Each step is durable before the next begins:

1. Record the recovery in DATA/renewals.
2. Write the new cluster id to DATA/meta. The directory has now left the old cluster, and cannot start until step 6.
3. Write the state and the new configuration and membership to the checkpoint, atomically.
4. Remove DATA/peers, which lists the old cluster's members.
5. Record in DATA/standing that there is no other voter.
6. Mark the record as finished.

An interrupted recovery resumes when it is run again. The log is left alone: the next start finds that it does not lead
to the checkpoint, and drops it.
"""

from __future__ import annotations

import os
from contextlib import ExitStack
from dataclasses import replace
from typing import NamedTuple

from znoded.zab_raft.core.configuration import Configuration
from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Member, Role
from znoded.zab_raft.membership.standing import Standing, read_standing, write_standing
from znoded.zab_raft.peers import incarnations
from znoded.zab_raft.peers.identity import successor_id
from znoded.zab_raft.replica.machine import OfflineMachine
from znoded.zab_raft.replica.members.cluster_state import ClusterState
from znoded.zab_raft.replica.recovery.records import Renewal, Renewals
from znoded.zab_raft.replica.recovery.repair import read_repair
from znoded.zab_raft.replica.startup.from_seed import StoredState
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.crash_probe import probe
from znoded.zab_raft.storage.directory import DataDirectory, Meta, Origin
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.recovery import read_log


class Initiator(NamedTuple):
    """Who runs a recovery, on which host, when (ISO 8601, UTC), and with which version of znoded."""

    time: str
    host: str
    user: str
    version: str


class NoSurvivor(DirectoryError):
    """The directory cannot be recovered, because it does not belong to a cluster member with data."""


class QuorumLossRecovery(StoredState):
    """Opens a stopped member's data directory, to inspect it and to turn it into a new cluster."""

    def __init__(
        self, path: str, machine: OfflineMachine, files: Files | None = None, log_dir: str | None = None
    ) -> None:
        """Lock and load the data directory, changing no more than a start would. Raises StorageError or OSError."""
        self._files = files or Files()
        with ExitStack() as on_error:
            self.directory = DataDirectory.existing(path, self._files, log_dir)
            on_error.callback(self.directory.close)
            if self.directory.identity.unjoined:
                raise NoSurvivor(f"{path} has not joined a cluster yet")
            if self.meta.standalone:
                raise NoSurvivor(f"{path} belongs to a standalone server")
            self._renewals = Renewals(self.directory.path, self._files)
            #: The member's pending repair or exclusion, if any.
            self.repair = read_repair(self.directory.path, self.meta.cell)
            probe(self.directory.state_path)
            store = Checkpoint(self.directory.state_path, self._files, machine.loose_tables)
            on_error.callback(store.close)
            super().__init__(store, read_log(self.directory, store), machine)
            self.highest_id = max([self.highest_id, *self.membership.members])  # the log may be all that is left
            if not self.highest_id:
                raise NoSurvivor(f"{path} has not received its cluster's data yet")
            on_error.pop_all()

    @property
    def meta(self) -> Meta:
        """The content of the directory's `meta` file, which identifies the member and its cluster."""
        return self.directory.meta

    @property
    def unfinished(self) -> Renewal | None:
        """The record of an earlier recovery that was interrupted, if any."""
        record = self._renewals.of(self.meta.cell)
        return record if record and not record.finished else None

    @property
    def membership(self) -> Membership:
        """The membership as of the last log entry."""
        return self.machine.membership

    @property
    def others(self) -> dict[int, Member]:
        """The other members by raft id, including voters whose removal is in the log but has not taken effect."""
        leaving = {
            raft_id: member for raft_id, member in self.membership.former.items() if raft_id in self._other_voters
        }
        return {
            raft_id: member
            for raft_id, member in (leaving | dict(self.membership.members)).items()
            if raft_id != self.meta.raft_id
        }

    @property
    def needs_others(self) -> bool:
        """Whether this member needs other voters to form a quorum."""
        return self.membership.voters != {self.meta.raft_id} or bool(self._other_voters)

    @property
    def _other_voters(self) -> tuple[int, ...]:
        standing = read_standing(self.directory.path, self.meta.cell)
        return standing.other_voters if standing else ()

    def begin_new_cluster(self, by: Initiator) -> Renewal:
        """Make this member the only member of a new cluster, or finish an interrupted recovery.

        Return the record of the recovery, which names the operator `by`. After StorageError or OSError, run it again.
        """
        record = self.unfinished
        if record is None:
            record = self._record(by)
            self._renewals.put(record)
            self.directory.set_meta(replace(self.meta, cell=record.new_cell))
        if self._store.index != record.first_index:
            self._store_beginning(record)
        self._forget_peers()
        write_standing(self.directory, Standing(record.new_cell, record.first_index, ()))
        finished = replace(record, finished=by.time)
        self._renewals.put(finished)
        return finished

    def close(self) -> None:
        """Close the checkpoint and unlock the directory, so that a member can start on it."""
        self._store.close()
        self.directory.close()

    def _record(self, by: Initiator) -> Renewal:
        member = self.meta.member
        if self.meta.raft_id not in self.membership.members:
            raise DirectoryError(
                f"{self.directory.path}: member {member} was removed from the cluster; `znoded restore` reads its data"
            )
        return Renewal(
            by.time, "", by.host, by.user, by.version, member, self.meta.raft_id, self.meta.cell,
            new_cell=successor_id(bytes.fromhex(self.meta.cell)).hex(),
            old_members=self.membership.text.splitlines(),
            last_index=self.last_index,
            last_term=self.last_term,
            commit_index=self.hard_state.commit,
            first_index=self.last_index + 1,
            term=self.hard_state.term + 1,
        )  # fmt: skip

    def _store_beginning(self, record: Renewal) -> None:
        raft_id = record.raft_id
        alone = Membership({raft_id: replace(self.membership.members[raft_id], role=Role.VOTER)})
        configuration = Configuration(frozenset({raft_id}), highest_id=max(self.highest_id, raft_id))
        cluster = ClusterState(configuration, Membership(), {}, {raft_id: self.directory.identity.incarnation})
        self.bootstrap(self.directory, alone, cluster, Origin.RESTORE, record.first_index, record.term)

    def _forget_peers(self) -> None:
        path = os.path.join(self.directory.path, incarnations.FILE_NAME)
        if os.path.exists(path):
            self._files.remove(path)
            self._files.sync_directory(self.directory.path)
