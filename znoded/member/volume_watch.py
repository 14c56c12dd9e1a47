"""Notices a volume that is mounted under a running member, which must not write into another member's files.

The member starts again, on what is there now. So one that waits to rejoin also finds a log that was only missing.
"""

from __future__ import annotations

from typing import Any

from twisted.internet.task import LoopingCall
from twisted.internet.threads import deferToThreadPool

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.errors import FilesChanged
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.directory import DataDirectory

CHECK_S = 0.25


class VolumeWatch:
    """Reads in a thread, since a volume may hang."""

    def __init__(self, replica: Replica, reactor: Reactor) -> None:
        self._replica = replica
        self._reactor = reactor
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
        looking = deferToThreadPool(self._reactor, self._reactor.getThreadPool(), directory.has_other_files)
        return looking.addCallback(self._looked, directory, directory.has_old_files)

    def _looked(self, has_other_files: bool, directory: DataDirectory, had_old_files: bool) -> None:
        if has_other_files and self._timer.running and had_old_files == directory.has_old_files:
            self._replica.fail(FilesChanged(f"other files have appeared in {directory.path}; starting again on them"))
