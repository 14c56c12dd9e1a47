"""Keeps a running server's writes in the directories that it opened, and finds out whether a start would find them.

A path can stop leading to its directory: after a rename, an unmount, or a mount over it. Writes then follow the open
directory. If that was removed, they are discarded, so that the server goes on serving what may be the last copy.
They are discarded too, until the process ends, once a directory has a file whose content this server did not write.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import NamedTuple

from znoded.zab_raft.errors import DirectoryError
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory, find_meta
from znoded.zab_raft.storage.files import ABSENT, Files, status_of
from znoded.zab_raft.storage.log import Log
from znoded.zab_raft.storage.log_location import LOCATION_FILE

#: Linux shows each open directory here. On other systems, a directory that has lost its path counts as removed.
_DESCRIPTORS = "/proc/self/fd"
#: A path at which nothing can be read or created.
_NOWHERE = os.path.join(os.devnull, "removed")


class Loss(NamedTuple):
    """The first file or directory of a running server that a start would not find."""

    path: str
    #: Whether something else is at `path`.
    is_replaced: bool
    #: Why the server must not start again at its configured paths by itself; empty if it may.
    obstacle: str
    #: Whether the data directory now holds the data of another cluster or member.
    is_foreign: bool
    #: Whether a new checkpoint and a new log segment end the loss: files are missing or empty, but none is foreign.
    is_rewritable: bool = False

    def __str__(self) -> str:
        how = "replaced, truncated, unmounted or mounted over" if self.is_replaced else "removed, moved or unmounted"
        return f"{self.path} was {how}"


class _Held(NamedTuple):
    """An open file or directory. `status` is None for a file that never got its name."""

    path: str
    status: os.stat_result | None


class HeldFiles(Files):
    """File operations that, from `hold` on, reach only the server's own directories, and outlast their removal."""

    def __init__(self) -> None:
        self._directory: DataDirectory
        self._folders: dict[str, tuple[int, os.stat_result]] = {}
        self._log: Log
        self._store: Checkpoint
        #: The checkpoint's file; None while this process replaces it.
        self._checkpoint: _Held | None = None
        self._checkpoint_path = ""
        self._lock: _Held
        self._discarding: set[int] = set()
        #: The folders that are never written again, each with the file that showed why.
        self._taken: dict[str, str] = {}

    def hold(self, directory: DataDirectory, log: Log, store: Checkpoint) -> None:
        """Bind all later operations to the folders that `directory` has open. Call it after the data is loaded."""
        self._directory, self._log, self._store = directory, log, store
        self._lock = _find(os.path.join(directory.path, "lock"))
        self._checkpoint_path = os.path.join(directory.state_path, DATA_FILE)
        self._checkpoint = _find(self._checkpoint_path)
        for path in (directory.path, directory.state_path, directory.log_path):
            self._folders[os.path.abspath(path)] = directory.folders[path]

    # ---- finding a loss

    def find_loss(self) -> Loss | None:
        """Return what a start would miss, or None. Blocks; thread-safe. Raises OSError if that cannot be told."""
        self._check_meta()
        self._check_checkpoint()
        with suppress(*ABSENT):
            self._take(self._log.foreign_segment())
        for path, (_, status) in self._folders.items():
            if not _is_at(path, status):
                return self._loss(path)
        for path in list(self._taken.values()):
            return self._loss(path)
        for path in self._small_files():
            if (found := status_of(path)) is None or not found.st_size:
                return self._loss(path)
        if (held := self._checkpoint) and not _is_at(*held) and self._checkpoint is held:
            return self._loss(held.path)
        if self._store.is_overwritten():
            return self._loss(self._checkpoint_path, is_rewritable=True)
        index = self._store.index
        segment = self._log.lost_segment(index)
        # A segment may have been removed because a newer checkpoint covers it.
        if segment and (index == self._store.index or (segment := self._log.lost_segment(self._store.index))):
            return self._loss(segment.path, is_rewritable=True)
        return None

    def _small_files(self) -> list[str]:
        directory = self._directory
        if (log_root := os.path.dirname(directory.log_path)) == directory.path:
            return [directory.meta_path]
        return [directory.meta_path, os.path.join(directory.path, LOCATION_FILE), os.path.join(log_root, "owner")]

    def _loss(self, path: str, is_rewritable: bool = False) -> Loss:
        obstacles = (_why_unusable(each, descriptor) for each, (descriptor, _) in self._folders.items())
        obstacle = next(filter(None, obstacles), "")
        return Loss(path, status_of(path) is not None, obstacle, self._is_foreign(self._directory.path), is_rewritable)

    def _is_foreign(self, folder: str) -> bool:
        own = self._directory.meta
        try:
            found = find_meta(folder)
        except NotADirectoryError:
            return False
        except DirectoryError:
            return os.path.getsize(os.path.join(folder, "meta")) > 0
        return found is not None and (found.cell, found.member) != (own.cell, own.member)

    def is_lost(self, path: str) -> bool:
        held = self._checkpoint
        if held is None or held.path != path:
            return False
        with suppress(OSError):
            self._check_checkpoint()
        return self.is_taken(path) or not self._is_in_folder(held)

    # ---- another server's files

    def is_taken(self, path: str) -> bool:
        if (folder := self._folder_of(path)) is None:
            return False
        with suppress(OSError):
            self._check_meta()
        return folder in self._taken

    def _check_meta(self) -> None:
        top = self._directory.path
        if top not in self._taken and self._is_foreign(self._through(top, top)):
            self._taken = dict.fromkeys(self._folders, self._directory.meta_path)

    def _check_checkpoint(self) -> None:
        held, path = self._checkpoint, self._checkpoint_path
        found = status_of(self._through(self._directory.state_path, path))
        is_replaced = held and found and not (held.status and os.path.samestat(found, held.status))
        if (is_replaced and self._checkpoint is held) or self._store.is_foreign():
            self._take(path)

    def _take(self, path: str) -> None:
        """Give up the log and the checkpoint if `path` names a foreign file. A member can still record that it left."""
        for folder in self._folders:
            if path and folder != self._directory.path:
                self._taken.setdefault(folder, path)

    # ---- paths

    def locate(self, path: str) -> str:
        if (folder := self._folder_of(path)) is None:
            return path
        # Once its lock and its checkpoint are both gone, another server or a restore may have taken the directory.
        checkpoint = self._checkpoint
        if checkpoint and not self._is_in_folder(self._lock) and not self._is_in_folder(checkpoint):
            return _NOWHERE
        return self._through(folder, path)

    def _target(self, path: str) -> str:
        """Return the path by which to change the file that the server knows as `path`."""
        return _NOWHERE if self.is_taken(path) else self.locate(path)

    def _folder_of(self, path: str) -> str | None:
        inside = os.path.abspath(path) + os.sep
        return max((each for each in self._folders if inside.startswith(each + os.sep)), key=len, default=None)

    def _through(self, folder: str, path: str) -> str:
        descriptor, status = self._folders[folder]
        with suppress(OSError):
            if not _is_at(folder, status):
                return os.path.join(_DESCRIPTORS, str(descriptor), os.path.relpath(path, folder))
        return path

    def _is_in_folder(self, held: _Held) -> bool:
        """Return whether the open directory still has this file, wherever the directory is. True if unknown."""
        folder = self._folder_of(held.path)
        try:
            return folder is None or _is_at(self._through(folder, held.path), held.status)
        except OSError:
            return True

    def _is_own(self, path: str) -> bool:
        """Return whether `path` is directly in one of the held folders. Nothing else, such as a backup, may vanish."""
        return os.path.dirname(os.path.abspath(path)) in self._folders

    # ---- operations

    def create(self, path: str) -> int:
        try:
            return super().create(self._target(path))
        except ABSENT:
            if not self._is_own(path):
                raise
        descriptor = super().open(os.devnull)
        self._discarding.add(descriptor)
        return descriptor

    def open(self, path: str) -> int:
        try:
            return super().open(self._target(path))
        except ABSENT:
            if not self._is_own(path):
                raise
        return self.create(path)

    def allocate(self, descriptor: int, size_bytes: int) -> None:
        if descriptor not in self._discarding:
            super().allocate(descriptor, size_bytes)

    def sync(self, descriptor: int) -> None:
        if descriptor not in self._discarding:
            super().sync(descriptor)

    def close(self, descriptor: int) -> None:
        self._discarding.discard(descriptor)
        super().close(descriptor)

    def rename(self, source: str, target: str) -> None:
        if target == self._checkpoint_path:
            self._check_checkpoint()
        located = self.locate(source)
        rename = partial(super().rename, located, self._target(target))
        may_vanish = self._is_own(source) and os.path.dirname(source) == os.path.dirname(target)
        if target != self._checkpoint_path:
            _attempt(rename, may_vanish)
            return
        new = None
        with suppress(OSError):  # the file then goes unwatched until it is replaced
            new = _Held(target, status_of(located))
        held, self._checkpoint = self._checkpoint, None
        try:
            held = new if _attempt(rename, may_vanish) else _Held(target, None)
        finally:
            self._checkpoint = held

    def remove(self, path: str) -> None:
        _attempt(partial(super().remove, self._target(path)), self._is_own(path))

    def make_directory(self, path: str) -> None:
        super().make_directory(self._target(path))

    def sync_directory(self, path: str) -> None:
        _attempt(partial(super().sync_directory, self.locate(path)), os.path.abspath(path) in self._folders)


def _attempt(operation: Callable[[], None], may_vanish: bool) -> bool:
    """Run a file operation. Return False if its file is missing and `may_vanish`. Raises OSError."""
    try:
        operation()
    except ABSENT:
        if not may_vanish:
            raise
        return False
    return True


def _find(path: str) -> _Held:
    return _Held(path, status_of(path))


def _is_at(path: str, status: os.stat_result | None) -> bool:
    found = status_of(path)
    return found is not None and status is not None and os.path.samestat(found, status)


def _why_unusable(path: str, descriptor: int) -> str:
    """Return why a start must not or cannot use `path`, whose former directory is open as `descriptor`; else ""."""
    if _is_at(path, os.fstat(descriptor)):
        return ""
    if _is_unmounted(descriptor):
        return f"the volume of {path} is unmounted"
    nearest = path
    while not os.path.lexists(nearest):
        nearest = os.path.dirname(nearest)
    return "" if os.path.isdir(nearest) and os.access(nearest, os.W_OK | os.X_OK) else f"{nearest} cannot be written"


def _is_unmounted(descriptor: int) -> bool:
    """Return whether an open directory is on a detached volume: then its chain of parents does not end at the root."""
    parents, top = os.pardir, os.fstat(descriptor)
    try:
        while not os.path.samestat(parent := os.stat(parents, dir_fd=descriptor), top):
            parents, top = os.path.join(parents, os.pardir), parent
    except FileNotFoundError:  # on some systems a removed directory has no parent
        return False
    return not os.path.samestat(top, os.stat(os.sep))
