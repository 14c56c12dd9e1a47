"""Detects and resets unused data directories, which never voted in a multi-member cluster or stored a client's write.

A restore or an import may overwrite such a directory. Startup may detach it from its cluster, but normally keeps its
zxids and sessions. A directory that cannot be read counts as used.
"""

from __future__ import annotations

import os
from contextlib import closing, suppress
from dataclasses import replace

from twisted.logger import Logger

from znoded.common.volume import contents_of
from znoded.zab_raft.errors import StorageError
from znoded.zab_raft.membership import file_record, standing
from znoded.zab_raft.peers import incarnations
from znoded.zab_raft.replica.machine import OfflineMachine
from znoded.zab_raft.replica.members.cluster_state import ClusterState, read_cluster_state
from znoded.zab_raft.replica.startup.from_seed import StoredState, clear
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint
from znoded.zab_raft.storage.crash_probe import watching_for_a_crash
from znoded.zab_raft.storage.directory import SEED_STAMP, DataDirectory, Origin, empty_member, read_meta
from znoded.zab_raft.storage.log_location import LOCATION_FILE
from znoded.zab_raft.storage.recovery import read_log

#: A larger checkpoint is assumed to have znodes without loading it, since sessions alone never reach this size.
MAX_CHECKPOINT_BYTES = 16 << 20

_log = Logger()


def was_always_alone(cluster: ClusterState, highest_id: int) -> bool:
    """Return whether a cluster began with one member and no data, and `highest_id` is still that member's raft id."""
    return cluster.initial_membership.members.keys() == {highest_id}


def is_unused(directory: DataDirectory, machine: OfflineMachine) -> bool:
    """Return whether a data directory holds no client's write and no vote in a multi-member cluster.

    `directory` must be locked but not yet opened. This may open it, and always has if it returns True. Raises OSError.
    """
    with suppress(StorageError):
        if _may_be_unused(directory.path):
            directory.open(standalone=False)
            with (
                watching_for_a_crash(directory.state_path),
                closing(Checkpoint(directory.state_path, directory.files, machine.loose_tables)) as store,
            ):
                return _has_unused_state(directory, store, machine)
    return False


def is_unused_at(path: str, machine: OfflineMachine) -> bool:
    """Return whether `path` is a stopped member's directory, with no client's write or multi-member vote in it."""
    with suppress(StorageError, OSError):
        if _may_be_unused(path):
            with closing(DataDirectory(path, 0, lock_only=True)) as directory:
                return is_unused(directory, machine)
    return False


def release(directory: DataDirectory, keeps_state: bool) -> None:
    """Detach a data directory from its cluster, once `is_unused` has said yes. This can be repeated after a crash.

    With `keeps_state`, its state becomes a new cluster's initial data. Otherwise it is marked for `clear` to erase.
    """
    _log.info("{path} holds no vote and no client's write, and belongs to no cluster", path=directory.path)
    _remove(directory, directory.path, {standing.FILE_NAME, incarnations.FILE_NAME, file_record.FILE_NAME, SEED_STAMP})
    seed = Origin.STANDALONE if keeps_state else Origin.SET_ASIDE
    directory.set_meta(replace(empty_member(directory.meta.member), seed=seed, initialised=keeps_state))


def erase_if_unused(path: str, machine: OfflineMachine, log_dir: str | None = None) -> None:
    """Empty a data directory for a restore or import, if it holds no write or vote that matters. Raises OSError."""
    with suppress(StorageError, NotADirectoryError):
        if not _may_be_unused(path):
            return
        with closing(DataDirectory(path, 0, log_dir=log_dir, lock_only=True)) as directory:
            if not is_unused(directory, machine):
                return
            release(directory, keeps_state=False)
            with closing(Checkpoint(directory.state_path)) as store:
                clear(directory, store)
            for folder in (directory.log_path, directory.state_path):
                _remove(directory, folder, contents_of(folder))
            _remove(directory, path, {LOCATION_FILE})
            _remove(directory, path, {"meta"})  # last, since other files without `meta` count as damage


def has_large_checkpoint(path: str) -> bool:
    """Return whether a directory's checkpoint is so large that it must contain znodes. Raises OSError."""
    checkpoint = os.path.join(path, "state", DATA_FILE)
    return os.path.exists(checkpoint) and os.path.getsize(checkpoint) > MAX_CHECKPOINT_BYTES


def _may_be_unused(path: str) -> bool:
    """Return whether a quick, lock-free look finds no client data or other voters. Raises DirectoryError or OSError."""
    meta = read_meta(path)
    if meta.seed in (Origin.RESTORE, Origin.IMPORT) or has_large_checkpoint(path):
        return False
    record = standing.read_standing(path, meta.cell)
    return bool(record.cell and not record.other_voters) if record else not standing.has_been_member(path)


def _has_unused_state(directory: DataDirectory, store: Checkpoint, machine: OfflineMachine) -> bool:
    meta = directory.meta
    if meta.seed is Origin.SET_ASIDE:
        return True
    if store.index and not meta.initialised:
        return False  # a backup of format 1, or a bootstrap from a seed
    if meta.raft_id:
        with store.reading() as read_table:
            if not was_always_alone(read_cluster_state(read_table), meta.raft_id):
                return False
    state = StoredState(store, read_log(directory, store), machine)
    return machine.is_unused and meta.raft_id in (0, state.highest_id)


def _remove(directory: DataDirectory, folder: str, names: set[str]) -> None:
    for name in sorted(names & contents_of(folder)):
        directory.files.remove(os.path.join(folder, name))
    directory.files.sync_directory(folder)
