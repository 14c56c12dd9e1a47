"""The files of a member that rejoins its cluster under a new raft id: it was excluded, or is damaged beyond repair.

Such a member asks to join as an empty one does. Its files stay as they are until it is welcomed, which a quorum has
committed; so they are never the last copy, and a volume that was only missing can still return. Then they are moved to
`replaced/`, which keeps two sets: the first one and the latest.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Iterable

from twisted.logger import Logger

from znoded.volume import contents_of
from znoded.zab_raft.membership import standing
from znoded.zab_raft.peers import incarnations
from znoded.zab_raft.replica import repair
from znoded.zab_raft.storage.directory import DataDirectory, take_lock
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log_location import LOCATION_FILE, own_log_root

FOLDER = "replaced"
_SMALL_FILES = (LOCATION_FILE, incarnations.FILE_NAME, repair.FILE_NAME, standing.FILE_NAME)

_log = Logger()


def old_files(directory: DataDirectory) -> list[str]:
    """The files of the log and the checkpoint, as they are on disk now. Raises OSError."""
    root = own_log_root(directory.path, directory.log_dir)
    return _contents(directory.path, ("log", "state")) + (_contents(root, ("log",)) if root else [])


def set_aside(directory: DataDirectory) -> None:
    """Move the old files away, and make the directory that of the empty member. Raises DirectoryError or OSError.

    `meta` goes first: after a crash the rest is not taken for a member's, and the next attempt moves it.
    """
    root = own_log_root(directory.path, directory.log_dir)
    names = ["meta", *_contents(directory.path, ("log", "state")), *_SMALL_FILES]
    places = [_keep(directory.files, directory.path, names)]
    if root and os.path.isdir(root):
        lock = take_lock(root)
        try:
            places.append(_keep(directory.files, root, [*_contents(root, ("log",)), "owner"]))
        finally:
            os.close(lock)
    directory.begin_empty()
    _log.warn(
        "rejoining the cluster under a new raft id; the old files were moved to {places}, and may be deleted",
        event="rejoined",
        places=" and ".join(places),
    )


def _contents(path: str, folders: Iterable[str]) -> list[str]:
    """Paths from `path`. The folders themselves stay, since each may be a volume."""
    present = [folder for folder in folders if os.path.isdir(os.path.join(path, folder))]
    return [os.path.join(each, name) for each in present for name in sorted(contents_of(os.path.join(path, each)))]


def _keep(files: Files, path: str, names: list[str]) -> str:
    """Move those of the names that exist to a folder in `path`; returns that."""
    first, latest, partial = (os.path.join(path, FOLDER, name) for name in ("first", "latest", "partial"))
    files.make_directory(partial)
    for name in names:
        source, target = os.path.join(path, name), os.path.join(partial, name)
        if os.path.lexists(source):
            files.make_directory(os.path.dirname(target))
            shutil.move(source, target)
            files.sync_directory(os.path.dirname(source))
    kept = latest if os.path.exists(first) else first
    shutil.rmtree(kept, ignore_errors=True)
    files.rename(partial, kept)
    files.sync_directory(os.path.dirname(kept))
    return kept
