"""Gives a stopped server's data directory new content, and keeps its old files in `replaced/`.

The content is built as a data directory of its own, on the checkpoint's volume. While the files are exchanged, `meta`
is one that no version accepts. Without any, a server would begin an empty tree or import ZooKeeper's files again.
"""

from __future__ import annotations

import os
import pwd
import shutil
import time
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace
from typing import TypeVar

from znoded.zab_raft.errors import DirectoryError, DirectoryLocked
from znoded.zab_raft.membership import standing
from znoded.zab_raft.replica.recovery import records, rejoin
from znoded.zab_raft.storage.checkpoint import DATA_FILE
from znoded.zab_raft.storage.directory import DataDirectory, read_meta
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.log_location import own_log_root

T = TypeVar("T")

#: A server that its supervisor restarts in a loop holds the lock for a moment each time.
LOCK_WAIT_S = 3.0
_LOCK_POLL_S = 0.05
_EXCHANGING = b"`znoded recover` or `znoded restore` was interrupted here; run it again\n"


class Replacement:
    """Holds the directory's lock until `close`. Build a data directory in `draft`, with all data in its checkpoint."""

    def __init__(self, path: str, log_dir: str | None, files: Files | None = None) -> None:
        """Raises DirectoryError or OSError."""
        self._directory = when_unlocked(lambda: DataDirectory(path, 0, files, log_dir=log_dir, lock_only=True))
        self.draft = os.path.join(self._directory.state_path, ".draft")

    @property
    def is_interrupted(self) -> bool:
        """The draft is complete, and an earlier `install` has begun."""
        with suppress(FileNotFoundError), open(self._directory.meta_path, "rb") as file:
            return file.read(len(_EXCHANGING)) == _EXCHANGING and os.path.exists(os.path.join(self.draft, "meta"))
        return False

    def begin(self) -> None:
        """Make an empty draft."""
        shutil.rmtree(self.draft, ignore_errors=True)
        for part in ("state", "log"):
            self._directory.files.make_directory(os.path.join(self.draft, part))

    def install(self) -> list[str]:
        """Exchange the files, or finish that. Returns where the old ones are. Raises DirectoryError or OSError."""
        directory, files, places = self._directory, self._directory.files, []
        if not self.is_interrupted:
            files.sync_directory(directory.state_path)
            partial = os.path.join(directory.path, rejoin.FOLDER, "partial")
            files.make_directory(partial)
            self._copy("meta", directory.path, partial)
            files.replace(directory.meta_path, _EXCHANGING)
        checkpoint = os.path.join(self.draft, "state", DATA_FILE)
        if os.path.exists(checkpoint):
            log_root = own_log_root(directory.path, directory.log_dir)
            places = rejoin.move_log(files, log_root, keeps_all=True)  # first, while its place is recorded
            places = rejoin.move_data(directory, keeps_all=True) + places
            files.rename(checkpoint, os.path.join(directory.state_path, DATA_FILE))
        files.sync_directory(directory.state_path)
        for name in (records.FILE_NAME, standing.FILE_NAME):
            self._copy(name, self.draft, directory.path)
        files.replace(directory.meta_path, replace(read_meta(self.draft), initialised=False).encode())
        return places

    def close(self) -> None:
        """Remove the draft unless it is still needed, and let a server start."""
        try:
            if not self.is_interrupted:
                shutil.rmtree(self.draft, ignore_errors=True)
        finally:
            self._directory.close()

    def _copy(self, name: str, source: str, target: str) -> None:
        with suppress(FileNotFoundError), open(os.path.join(source, name), "rb") as file:
            self._directory.files.replace(os.path.join(target, name), file.read())


def when_unlocked(attempt: Callable[[], T]) -> T:
    """Repeat a call that raises DirectoryLocked, for a short time."""
    deadline_s = time.monotonic() + LOCK_WAIT_S
    while time.monotonic() < deadline_s:
        with suppress(DirectoryLocked):
            return attempt()
        time.sleep(_LOCK_POLL_S)
    return attempt()


def check_owner(path: str) -> None:
    """Raise DirectoryError unless whoever runs the member can read what is written here."""
    owner = os.stat(path).st_uid if os.path.isdir(path) else os.geteuid()
    if owner != os.geteuid():
        raise DirectoryError(f"{path} belongs to user {user_name(owner)}: run this command as that user")


def user_name(user_id: int) -> str:
    try:
        return pwd.getpwuid(user_id).pw_name
    except KeyError:
        return str(user_id)
