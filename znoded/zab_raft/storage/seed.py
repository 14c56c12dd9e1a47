"""Creates seeds: data directories with restored or imported data, from which a new cluster bootstraps.

A seed is built in place, since its directory may be a mount point with a read-only parent. `meta` is written last. No
member starts on the remains of an interrupted attempt, and the next attempt replaces them.
"""

from __future__ import annotations

import os
import shutil
from collections.abc import Collection, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress

from znoded.common.volume import contents_of
from znoded.zab_raft.errors import BackupExists, DirectoryError
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import UNFINISHED_SEED, DataDirectory, Meta, Origin, take_lock
from znoded.zab_raft.storage.files import DIRECTORY_MODE, Files
from znoded.zab_raft.storage.increment import Changes
from znoded.zab_raft.storage.marks import marks_in

#: Files that an unused directory may contain, left by an operator's preparation or by an interrupted attempt.
_HARMLESS = frozenset({"myid", "lock", "operator-token", "meta.new", UNFINISHED_SEED})
_PARTS = ("state", "log")


@contextmanager
def new_seed(path: str, origin: Origin, member: int | None = None, beside: Collection[str] = ()) -> Iterator[str]:
    """Create a data directory for a new cluster, and yield its path. The caller writes a checkpoint to its `state`.

    `path` must be missing or empty, except for the names in `beside`. Any member may start on it; if `member` is set,
    ZooKeeper's `myid` file is written too. An exception undoes everything. Raises StorageError or OSError.
    """
    path, files = os.path.abspath(path), Files()
    check_unused(path, beside)
    with ExitStack() as held, ExitStack() as on_error:
        _make_directories(path, files, on_error)
        names_before = set(os.listdir(path))
        held.callback(os.close, take_lock(path))
        check_unused(path, beside)  # again, under the lock: another process may have been first
        on_error.callback(_undo, path, names_before)
        if member is not None:
            write_myid(path, member, files)
        marker = os.path.join(path, UNFINISHED_SEED)
        files.close(files.create(marker))
        files.sync_directory(path)
        for part in _PARTS:
            files.make_directory(os.path.join(path, part))
        _empty_parts(path)
        yield path
        has_log = bool(contents_of(os.path.join(path, "log")))
        meta = Meta("", 1 if member is None else member, initialised=has_log, seed=origin)
        files.sync_directory(path)
        files.replace(os.path.join(path, "meta"), meta.encode())
        _chown_new_files(path, names_before)
        files.remove(marker)
        on_error.pop_all()


def write_seed(
    path: str,
    changes: Changes,
    origin: Origin,
    member: int | None = None,
    loose_tables: Collection[bytes] = (),
    beside: Collection[str] = (),
) -> None:
    """Create a data directory for a new cluster (see `new_seed`), whose checkpoint holds `changes` at log index 1."""
    with (
        new_seed(path, origin, member, beside) as seed,
        closing(Checkpoint(os.path.join(seed, "state"), loose_tables=loose_tables)) as store,
    ):
        store.write(changes, 1, 1)


def check_unused(path: str, beside: Collection[str] = ()) -> None:
    """Raise DirectoryError unless `path` is missing or holds no data. The names in `beside` are ignored."""
    if not os.path.lexists(path):
        return
    if not os.path.isdir(path):
        raise DirectoryError(f"{path} is not a directory; name a new or empty one")
    names = contents_of(path) - _HARMLESS - marks_in(path) - set(beside)
    is_unfinished = os.path.exists(os.path.join(path, UNFINISHED_SEED))
    for part in names.intersection(_PARTS):
        if os.path.isdir(os.path.join(path, part)) and (is_unfinished or not contents_of(os.path.join(path, part))):
            names.remove(part)
    if names:
        raise DirectoryError(f"{path} is not empty: it has {', '.join(sorted(names)[:5])}; name a new or empty one")


def _make_directories(path: str, files: Files, on_error: ExitStack) -> None:
    if os.path.isdir(path):
        return
    parent = os.path.dirname(path)
    _make_directories(parent, files, on_error)
    files.make_directory(path)
    on_error.callback(_remove_if_empty, path)
    files.sync_directory(parent)


def _remove_if_empty(path: str) -> None:
    with suppress(OSError):
        os.rmdir(path)


def write_myid(path: str, member: int, files: Files) -> None:
    """Write the member number to `myid` in the directory `path`. Raises DirectoryError if it holds another number."""
    myid = os.path.join(path, "myid")
    try:
        with open(myid, encoding="utf-8-sig", errors="replace") as file:
            found = file.read(20).strip()
    except FileNotFoundError:
        files.replace(myid, b"%d\n" % member)
        return
    if not found.isdecimal() or int(found) != member:
        raise DirectoryError(f"{myid} says {found!r}, not {member}; correct the file or the member number")


def _files_of_parts(path: str) -> list[str]:
    folders = [folder for part in _PARTS if os.path.exists(folder := os.path.join(path, part))]
    return [os.path.join(folder, name) for folder in folders for name in contents_of(folder)]


def _empty_parts(path: str) -> None:
    for file in _files_of_parts(path):
        os.unlink(file)


def _undo(path: str, names_before: Collection[str]) -> None:
    with suppress(FileNotFoundError):
        os.unlink(os.path.join(path, "meta"))
    _empty_parts(path)
    for name in set(os.listdir(path)).difference(names_before):
        if name in _PARTS:
            shutil.rmtree(os.path.join(path, name))
        else:
            os.unlink(os.path.join(path, name))


def _chown_new_files(path: str, names_before: Collection[str]) -> None:
    """When running as root, chown the new files to the directory's owner, who will run the member."""
    owner = os.stat(path)
    if os.geteuid() != 0 or owner.st_uid == 0:
        return
    made = [os.path.join(path, name) for name in set(os.listdir(path)).difference(names_before)]
    made += _files_of_parts(path)
    for each in made:
        os.chown(each, owner.st_uid, owner.st_gid, follow_symlinks=False)


def copy_checkpoint(directory: DataDirectory, store: Checkpoint, path: str) -> None:
    """Create a backup at `path`: a data directory with no log. Blocks; raises CheckpointFailed or OSError."""
    try:
        os.mkdir(path, DIRECTORY_MODE)
    except FileExistsError:
        # The existing backup may hold other data: a restored member can reach the same zxid with a different state.
        raise BackupExists(f"{path} already exists: move it away to make a new backup") from None
    try:
        store.backup(os.path.join(path, "state"))
        directory.write_backup_meta(path)  # last, because `meta` makes the directory usable
        directory.files.sync_directory(os.path.dirname(os.path.abspath(path)))
    except BaseException:
        shutil.rmtree(path, ignore_errors=True)  # safe: this call created the directory
        raise
