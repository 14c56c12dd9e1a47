"""Repairs a damaged member with data from the leader. The file `repair` in its data directory records the progress.

1. The member finds damage at startup, records that a repair is due, and exits.
2. At the next startup it checks again. It salvages its term, its vote and where its log ended, moves the files
   to `log/damaged/` and `state/damaged/`, and begins empty under its old raft id. The log's old end becomes
   the floor: the member never votes for a log that ends before it.
3. The leader sends a snapshot, as to a joining member. When the log reaches the floor, `DATA/repair` and the old files
   are removed. Until then they may be the last copy, which `znoded recover` and `znoded restore` read.

If the term and vote are lost, repair is unsafe: the member could vote twice in a term. It is then `Excluded`,
and rejoins under a new raft id (see `rejoin`). Repair and rejoin both need another voter. The voters are read from the
file `standing` in the data directory, since the configuration file may be stale.
"""

from __future__ import annotations

import json
import os
import shutil
from collections.abc import Iterable
from contextlib import closing
from enum import StrEnum
from itertools import product
from typing import NamedTuple

from twisted.logger import Logger

from znoded.zab_raft.core.errors import LostTail
from znoded.zab_raft.core.messages import NO_FLOOR, HardState, LogEnd
from znoded.zab_raft.errors import (
    CheckpointDamaged,
    ClusterAbandoned,
    DirectoryError,
    Excluded,
    LogDamaged,
    StateDiverged,
)
from znoded.zab_raft.replica.members.cluster_state import ClusterState, read_cluster_state
from znoded.zab_raft.storage.checkpoint import DATA_FILE, INCREMENT_FILE, Checkpoint
from znoded.zab_raft.storage.crash_probe import watching_for_a_crash
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.files import Files, read_checked, with_checksum
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.recovery import Recovery
from znoded.zab_raft.storage.salvage import Promises, salvage
from znoded.zab_raft.storage.segment import sequence_of
from znoded.zab_raft.storage.sync_note import NOTE_FILE

FILE_NAME = "repair"
SET_ASIDE = "damaged"
#: The folders for damaged files in `log/` and `state/`. The second keeps the first set if damage recurs mid-repair.
KEPT_FOLDERS = (SET_ASIDE, "damaged-first")
REPAIRED_AT_NEXT_START = "start this member again: it then repairs itself from the leader"
#: After these failures a member rejoins under a new raft id.
REJOINS = LostTail | Excluded
_HEAD = b"znoded repair\nformat 1\n"
NO_PROMISES = Promises(0, 0, NO_FLOOR)

_log = Logger()


class Stage(StrEnum):
    #: The files were found damaged. They stay if they are intact at the next start, as when a volume was missing.
    DAMAGED = "damaged"
    #: The files are intact, but their state differs from the cluster's.
    DIVERGED = "diverged"
    #: The term, vote and log end are salvaged; the files are being moved aside.
    DISCARDING = "discarding"
    #: The member is running again, but its log has not yet reached its old end.
    REFILLING = "refilling"
    #: The member needs a new raft id: it lost an unknown part of its log, was replaced, or its cluster was abandoned.
    EXCLUDED = "excluded"


class Repair(NamedTuple):
    """The content of `DATA/repair`: a repair's stage and reason, and the salvaged term, vote and log end."""

    stage: Stage
    reason: str
    promises: Promises = NO_PROMISES

    @property
    def is_given_up(self) -> bool:
        """Whether `znoded recover` has replaced the member's cluster."""
        return ClusterAbandoned.PHRASE in self.reason

    @property
    def is_conflict(self) -> bool:
        """Whether znoded 0.5 excluded the member for having committed entries that its cluster lacks."""
        return "conflicts with the leader's at index" in self.reason


def read_repair(data_path: str, cell: str) -> Repair | None:
    """Read `DATA/repair`. Return None if no repair is due or in progress. Raises `DirectoryError`."""
    text = read_checked(os.path.join(data_path, FILE_NAME), _HEAD)
    if text is None:
        return None
    cluster, stage, reason, (term, vote, floor) = json.loads(text)
    if cluster != cell:
        return None  # `znoded recover` has made a new cluster of the directory
    return Repair(Stage(stage), reason, Promises(term, vote, LogEnd(*floor)))


def note_failure(directory: DataDirectory, error: BaseException) -> bool:
    """If `error` says that this member has diverged or must rejoin, record that. Return False if the write fails.

    The next start then fetches the data from the leader again, or rejoins the cluster under a new raft id.
    """
    try:
        if isinstance(error, REJOINS | ClusterAbandoned):
            note_repair(directory, Stage.EXCLUDED, str(error))
        elif isinstance(error, StateDiverged):
            note_repair(directory, Stage.DIVERGED, str(error))
    except (OSError, DirectoryError) as cause:
        _log.critical("Do not start this member again: its failure cannot be recorded ({cause})", cause=cause)
        return False
    return True


def finish_repair(directory: DataDirectory) -> None:
    """Remove the damaged files and `DATA/repair`, once the member has caught up to its old log end. Blocks."""
    try:
        _remove_kept(directory)
        forget_repair(directory)
    except OSError as error:
        _log.warn("The repair is finished, but its files are not removed: {error}", error=error)
    else:
        _log.info("The repair is finished: this member has caught up and is a full member again")


def begin_repair(directory: DataDirectory, due: Repair) -> Repair:
    """Save a damaged log's term, vote and last index before it is discarded. Raises LogDamaged if unreadable."""
    if (promises := salvage(directory.log_path)) is None:
        raise LogDamaged(due.reason)
    if due.promises == NO_PROMISES:
        _remove_kept(directory)  # left over from a finished repair
    for path in (directory.log_path, directory.state_path):
        latest, first = (os.path.join(path, folder) for folder in KEPT_FOLDERS)
        if os.path.exists(latest) and not os.path.exists(first):
            directory.files.rename(latest, first)
        shutil.rmtree(latest, ignore_errors=True)
        directory.files.sync_directory(path)
    floor = max(promises.floor, due.promises.floor)  # an earlier repair may be unfinished
    return _write(directory, Repair(Stage.DISCARDING, due.reason, promises._replace(floor=floor)))


def _remove_kept(directory: DataDirectory) -> None:
    for path, folder in product((directory.log_path, directory.state_path), KEPT_FOLDERS):
        shutil.rmtree(directory.files.locate(os.path.join(path, folder)), ignore_errors=True)


def is_intact(directory: DataDirectory) -> bool:
    """Return whether the checkpoint and the log can be read."""
    try:
        with (
            watching_for_a_crash(directory.state_path),
            closing(Checkpoint(directory.state_path, directory.files)) as store,
        ):
            with closing(store.source()) as source:
                read_cluster_state(source.read)
            recovery = Recovery(directory.log_path, store.index, store.term)
            recovery.read()
            return not recovery.empty
    except (LogDamaged, CheckpointDamaged):
        return False


def discard_damaged(directory: DataDirectory, repair: Repair, segment_bytes: int) -> None:
    """Move the damaged log and checkpoint aside, and create empty ones. Safe to repeat after a crash."""
    names = [name for name in os.listdir(directory.log_path) if sequence_of(name) is not None or name == NOTE_FILE]
    _set_aside(directory.files, directory.log_path, names)
    _set_aside(
        directory.files, directory.state_path, set(os.listdir(directory.state_path)) & {DATA_FILE, INCREMENT_FILE}
    )
    with closing(Checkpoint(directory.state_path, directory.files)) as store:
        store.write(ClusterState.joining({}).changes(), 0, 0)
    log = Log(directory.log_path, segment_bytes, directory.files)
    log.begin(1, HardState(repair.promises.term, repair.promises.vote, 0), 1, 0, ())
    log.close()
    _write(directory, repair._replace(stage=Stage.REFILLING))


def _set_aside(files: Files, path: str, names: Iterable[str]) -> None:
    """Move files to `damaged/` within `path`, which may be its own file system. A retry keeps the first copies."""
    kept = os.path.join(path, SET_ASIDE)
    files.make_directory(kept)
    for name in names:
        if os.path.exists(os.path.join(kept, name)):
            files.remove(os.path.join(path, name))
        else:
            files.rename(os.path.join(path, name), os.path.join(kept, name))
    files.sync_directory(kept)
    files.sync_directory(path)


def note_repair(directory: DataDirectory, stage: Stage, reason: str) -> None:
    """Record that a repair or a rejoin is due at the next start. A term and vote salvaged earlier are kept."""
    earlier = read_repair(directory.path, directory.meta.cell)
    _write(directory, Repair(stage, reason, earlier.promises if earlier else NO_PROMISES))


def _write(directory: DataDirectory, repair: Repair) -> Repair:
    content = with_checksum(_HEAD + json.dumps([directory.meta.cell, *repair]).encode() + b"\n")
    directory.files.replace(os.path.join(directory.path, FILE_NAME), content)
    return repair


def forget_repair(directory: DataDirectory) -> None:
    """Durably remove the file that marks this member's data as needing repair."""
    directory.files.remove(os.path.join(directory.path, FILE_NAME))
    directory.files.sync_directory(directory.path)
