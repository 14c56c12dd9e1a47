"""Repairing a damaged member of a cluster from the leader. `DATA/repair` says how far that is.

1. A start finds damage, notes that a repair is due, and fails.
2. The next start looks again. It salvages term, vote and the log's end, moves the files of `log/` and `state/` to
   `damaged/` in each, and begins empty, under its old id. The log's old end is the core's floor: the member
   never votes for less.
3. The leader sends a snapshot, as to a member that joins. At the floor, this file and the old ones are removed.
   Until then they may be the last copy, which `znoded recover` and `znoded restore` read.

Without term and vote there is no safe repair: the member could vote twice in a term. It is then `Excluded`,
and rejoins under a new raft id (see `rejoin`). Without another voter there is neither. Who votes is in `DATA/standing`;
the configuration file may lag.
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
from znoded.zab_raft.storage.files import Files, with_checksum, without_checksum
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.recovery import Recovery
from znoded.zab_raft.storage.salvage import Promises, salvage
from znoded.zab_raft.storage.segment import sequence_of
from znoded.zab_raft.storage.sync_note import NOTE_FILE

FILE_NAME = "repair"
SET_ASIDE = "damaged"
#: The folders in `log/` and `state/`. The second is for damage that comes again before the repair has ended.
KEPT_FOLDERS = (SET_ASIDE, "damaged-first")
REPAIRED_AT_NEXT_START = "start this member again: it then repairs itself from the leader"
#: After these failures a member rejoins under a new raft id.
REJOINS = LostTail | Excluded
_HEAD = b"znoded repair\nformat 1\n"
NO_PROMISES = Promises(0, 0, NO_FLOOR)

_log = Logger()


class Stage(StrEnum):
    #: The files were found damaged. If they are whole at the next start, as when a volume was missing, they stay.
    DAMAGED = "damaged"
    #: The files are whole, but the state in them is wrong.
    DIVERGED = "diverged"
    #: The promises are salvaged; the files are being moved aside.
    DISCARDING = "discarding"
    #: The member takes part again, below its floor.
    REFILLING = "refilling"
    #: The member lost an unknown part of its log, was replaced, or its cluster was given up. Its raft id is over.
    EXCLUDED = "excluded"


class Repair(NamedTuple):
    """The content of the file."""

    stage: Stage
    reason: str
    promises: Promises = NO_PROMISES


def read_repair(data_path: str, cell: str) -> Repair | None:
    """None if no repair is due or under way. Raises `DirectoryError`."""
    path = os.path.join(data_path, FILE_NAME)
    try:
        with open(path, "rb") as file:
            text = without_checksum(file.read(), path)
    except FileNotFoundError:
        return None
    if not text.startswith(_HEAD):
        raise DirectoryError(f"{path} has a format that this version does not know; start the version that wrote it")
    cluster, stage, reason, (term, vote, floor) = json.loads(text[len(_HEAD) :])
    if cluster != cell:
        return None  # `znoded recover` has made a new cluster of the directory
    return Repair(Stage(stage), reason, Promises(term, vote, LogEnd(*floor)))


def note_failure(directory: DataDirectory, error: BaseException) -> bool:
    """The running member fails: leave for its next start what that must know. False if that cannot be stored."""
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
    """The member has a state again and its log has reached the floor. Blocks."""
    try:
        _remove_kept(directory)
        forget_repair(directory)
    except OSError as error:
        _log.warn("The repair is finished, but its files are not removed: {error}", error=error)
    else:
        _log.info("The repair is finished: this member has caught up and is a full member again")


def begin_repair(directory: DataDirectory, due: Repair) -> Repair:
    """Record what the log has promised, so that the files can be discarded. Raises LogDamaged if that is lost."""
    if (promises := salvage(directory.log_path)) is None:
        raise LogDamaged(due.reason)
    if due.promises == NO_PROMISES:
        _remove_kept(directory)  # of a repair that has ended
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
        shutil.rmtree(os.path.join(path, folder), ignore_errors=True)


def is_whole(directory: DataDirectory) -> bool:
    """Whether the checkpoint and the log can be read."""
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
    """Leave the directory as that of a member that joins. It can be repeated after a crash."""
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
    """Within the directory, which may be a file system of its own. A repetition keeps what was moved at first."""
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
    """Leave a repair for the next start, and keep the promises of an unfinished one."""
    earlier = read_repair(directory.path, directory.meta.cell)
    _write(directory, Repair(stage, reason, earlier.promises if earlier else NO_PROMISES))


def _write(directory: DataDirectory, repair: Repair) -> Repair:
    content = with_checksum(_HEAD + json.dumps([directory.meta.cell, *repair]).encode() + b"\n")
    directory.files.replace(os.path.join(directory.path, FILE_NAME), content)
    return repair


def forget_repair(directory: DataDirectory) -> None:
    """Remove the file, durably."""
    directory.files.remove(os.path.join(directory.path, FILE_NAME))
    directory.files.sync_directory(directory.path)
