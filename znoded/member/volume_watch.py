"""Notices a volume that is mounted under a running member, which must not write into another member's files.

The member starts again, on what is there now. So one that waits to rejoin also finds a log that was only missing.
"""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from twisted.internet.task import LoopingCall
from twisted.internet.threads import deferToThreadPool

from znoded.net.reactor_types import Reactor
from znoded.zab_raft.errors import DirectoryError, FilesChanged
from znoded.zab_raft.replica.rejoin import old_files
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.directory import DataDirectory, read_meta

CHECK_S = 0.25


class VolumeWatch:
    """Reads in a thread, since a volume may hang. A directory that is only gone makes the log fail."""

    def __init__(self, replica: Replica, reactor: Reactor) -> None:
        self._replica = replica
        self._reactor = reactor
        self._first: tuple[str, list[str]] | None = None
        self._timer = LoopingCall(self._check)
        self._timer.clock = reactor

    def start(self) -> None:
        self._timer.start(CHECK_S, now=False)

    def stop(self) -> None:
        if self._timer.running:
            self._timer.stop()

    def _check(self) -> Any:
        if not (self._replica.has_entered or self._replica.waits_for_peers):
            return None
        directory = self._replica.directory
        looking = deferToThreadPool(self._reactor, self._reactor.getThreadPool(), _look, directory)
        return looking.addCallback(self._compare, directory, directory.has_old_files)

    def _compare(self, found: tuple[str, list[str]], directory: DataDirectory, had_old_files: bool) -> None:
        if not self._timer.running or had_old_files != directory.has_old_files:
            return
        self._first = self._first or found
        is_same = found == self._first if had_old_files else found[0] in ("", directory.meta.incarnation)
        if not is_same:
            self._replica.fail(FilesChanged(f"other files have appeared in {directory.path}; starting again on them"))


def _look(directory: DataDirectory) -> tuple[str, list[str]]:
    """The incarnation in `meta`, and the files that an excluded member keeps. Either is empty if it cannot be read."""
    incarnation, files = "", []
    with suppress(DirectoryError, OSError):
        incarnation = read_meta(directory.path).incarnation
    with suppress(OSError):
        files = old_files(directory) if directory.has_old_files else []
    return incarnation, files
