"""Moves a member's files aside when it rejoins under a new raft id, after it was replaced or damaged beyond repair.

Such a member asks to join as if it had no data. Its files are untouched until a quorum has committed its admission:
they might be the last copy, or only seem damaged because a volume is not mounted. Then they are moved to `replaced/`,
which keeps two sets: the first and the latest.
"""

from __future__ import annotations

import errno
import os
import shutil
from itertools import chain, count

from twisted.logger import Logger

from znoded.common.volume import paths_in
from znoded.zab_raft.membership import standing
from znoded.zab_raft.peers import incarnations
from znoded.zab_raft.replica.recovery import records as recovery_records
from znoded.zab_raft.replica.recovery import repair
from znoded.zab_raft.storage.directory import DataDirectory, take_lock
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log_location import LOCATION_FILE, own_log_root

FOLDER = "replaced"
#: The prefix under which CLI commands keep each older `latest`. A member overwrites it, since it may rejoin repeatedly.
EARLIER = "earlier-"
_SMALL_FILES = (LOCATION_FILE, incarnations.FILE_NAME, recovery_records.FILE_NAME, repair.FILE_NAME, standing.FILE_NAME)

_log = Logger()


def set_aside(directory: DataDirectory) -> None:
    """Move the old files to `replaced/`, and reinitialise the directory as empty. Raises DirectoryError or OSError.

    `meta` moves first, so after a crash the rest is not mistaken for a member's data, and the next attempt moves it.
    """
    root = own_log_root(directory.path, directory.log_dir)
    places = move_data(directory, "meta") + move_log(directory.files, root)
    directory.begin_empty()
    _log.warn(
        "rejoining the cluster under a new raft id; the old files were moved to {places}",
        event="rejoined",
        places=" and ".join(places),
    )


def move_data(directory: DataDirectory, *first: str, keeps_all: bool = False) -> list[str]:
    """Move a data directory's files to `replaced/`, and return the folders that now hold them. Raises OSError.

    The files named in `first` move first; the file `meta` only if named. With `keeps_all`, no older set is deleted.
    """
    names = [*first, *paths_in(directory.path, ("log", "state")), *_SMALL_FILES]
    return _move_aside(directory.files, directory.path, names, keeps_all)


def move_log(files: Files, root: str | None, keeps_all: bool = False) -> list[str]:
    """Move a separate log directory's files to `root/replaced/`; return where. Raises DirectoryLocked or OSError."""
    if not root or not os.path.isdir(root):
        return []
    lock = take_lock(root)
    try:
        return _move_aside(files, root, [*paths_in(root, ("log",)), "owner"], keeps_all)
    finally:
        os.close(lock)


def _move_aside(files: Files, path: str, names: list[str], keeps_all: bool, folder: str = FOLDER) -> list[str]:
    """Move the existing files among `names` into `folder` below `path`, and return the folders that now hold them.

    Files on another volume go to a hidden folder there, to avoid a copy. With `keeps_all`, no older set is deleted.
    """
    elsewhere: dict[str, list[str]] = {}
    first, latest, partial = (os.path.join(path, folder, name) for name in ("first", "latest", "partial"))
    if not os.path.exists(partial) and not any(os.path.lexists(os.path.join(path, name)) for name in names):
        return []  # otherwise a retry would replace `latest` with an empty folder
    files.make_directory(partial)
    for name in names:
        source, target = os.path.join(path, name), os.path.join(partial, name)
        if os.path.lexists(source):
            files.make_directory(os.path.dirname(target))
            try:
                os.rename(source, target)
            except OSError as error:
                if error.errno != errno.EXDEV or folder != FOLDER:
                    raise
                elsewhere.setdefault(os.path.dirname(source), []).append(os.path.basename(source))
            files.sync_directory(os.path.dirname(source))
    kept = latest if os.path.exists(first) else first
    if keeps_all and os.path.exists(kept):
        numbered = (os.path.join(path, folder, f"{EARLIER}{number}") for number in count(1))
        files.rename(kept, next(each for each in numbered if not os.path.exists(each)))
    shutil.rmtree(kept, ignore_errors=True)
    files.rename(partial, kept)
    files.sync_directory(os.path.dirname(kept))
    hidden = (_move_aside(files, each, elsewhere[each], keeps_all, f".{FOLDER}") for each in elsewhere)
    return [kept, *chain.from_iterable(hidden)]
