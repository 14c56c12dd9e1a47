"""Watches a server's data files, reports their loss, and rewrites them or restarts a spare member."""

from __future__ import annotations

import os
from contextlib import suppress
from enum import Enum, auto
from typing import Any

from twisted.internet.defer import CancelledError, Deferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.access.operator import OperatorAccess
from znoded.member.file_stamps import FileStamps
from znoded.net.blocking import BlockingCall, Lookout
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.status.health_warnings import way_out_of_lost_files
from znoded.zab_raft.errors import Excluded, FilesChanged
from znoded.zab_raft.replica.replica import Replica
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.held_files import HeldFiles, Loss

log = Logger()

CHECK_S = 0.25
#: Every so many checks read the files even if their status is unchanged, since a status may be cached or coarse.
#: Only a read vouches for the files in the health report, so reads must be less than its `WINDOW_S` apart.
CHECKS_PER_READ = 6
#: How long a loss must stay the same before a member restarts. By then a removal or a copy has ended, and no member
#: that lost its files at the same time is still reported to have them. A leader waits at most twice as long.
SETTLE_S = 5.0
#: How long a loss must stay the same before files are rewritten, so that none appears in a folder during `rm -r`.
REWRITE_AFTER_S = 1.0
_REWRITING = "Do not restart it: it rewrites the files from memory"


class Step(Enum):
    """What a server that has lost its files does next."""

    SERVE = auto()
    HAND_OVER = auto()
    RESTART = auto()


def next_step(loss: Loss, age: float, *, is_unused: bool, is_empty: bool, is_spare: bool, leads: bool) -> Step:
    """Decide what a cluster member does about a loss of its files that has lasted `age` times `SETTLE_S`.

    `is_unused`: no client has written to its tree. `is_empty`: it still waits for its first entries.
    `is_spare`: a quorum of other voters has its files, and would take this member back.
    """
    if loss.obstacle:
        return Step.SERVE
    if loss.is_replaced and is_unused:  # its volume was mounted late
        return Step.RESTART
    if loss.is_foreign or age < 1 or not (is_spare or is_empty):
        return Step.SERVE
    return Step.HAND_OVER if leads and age < 2 else Step.RESTART


class VolumeWatch:
    """Checks that a start would find the server's files. The checks run in a thread, because a volume can hang.

    A member that has not joined its cluster yet restarts as soon as other files appear, such as its missing log.
    """

    def __init__(
        self, replica: Replica, files: HeldFiles, access: OperatorAccess, reactor: Reactor, time_scale: float
    ) -> None:
        self._replica = replica
        self._files = files
        self._access = access
        self._reactor = reactor
        self._settle_s = SETTLE_S * time_scale
        self._loss: Loss | None = None
        self._since_s = 0.0
        self._has_handed_over = False
        self._checked_index = self._checks_since_read = 0
        #: The files' status just before they were last read and found intact; None if the next check must read them.
        self._intact: FileStamps | None = None
        self._lookout = Lookout(self._read_files)
        self._loss_check = BlockingCall("the data directory", self._find_loss)
        self._change_check = BlockingCall("the data directory", DataDirectory.has_other_files)
        self._timer = Periodic(reactor, self._check)

    def start(self) -> None:
        self._timer.start(CHECK_S, now=False)

    def stop(self) -> None:
        self._timer.stop()
        self._lookout.stop()
        self._access.withdraw_token()

    def _check(self) -> Any:
        replica = self._replica
        if replica.has_joined:
            return self._check_files()
        if not replica.waits_for_peers:
            return None
        directory = replica.directory
        checking = self._change_check.deferred(directory)
        return checking.addCallbacks(self._restart_if_changed, _ignore_unknown, (directory, directory.has_old_files))

    def _restart_if_changed(self, has_other_files: bool, directory: DataDirectory, had_old_files: bool) -> None:
        if has_other_files and self._timer.running and had_old_files == directory.has_old_files:
            self._replica.fail(FilesChanged(f"other files have appeared in {directory.path}; starting again on them"))

    def _check_files(self) -> Deferred[None] | None:
        """Look for a loss. While the log is idle, files whose status has not changed are read only now and then."""
        before, self._checked_index = self._checked_index, self._replica.last_index
        is_idle, intact = before == self._checked_index, self._intact
        self._checks_since_read += 1
        if is_idle and intact and self._checks_since_read < CHECKS_PER_READ and self._lookout.start(intact.are_current):
            return None
        return self._read_files(is_idle)

    def _read_files(self, is_idle: bool = False) -> Deferred[None]:
        self._intact, self._checks_since_read = None, 0
        return self._loss_check.deferred(is_idle).addCallbacks(self._checked, _ignore_unknown)

    def _find_loss(self, is_idle: bool) -> Loss | None:
        stamps = self._take_stamps() if is_idle else None
        loss = self._files.find_loss()
        if loss is None:
            self._access.remember_token()
        self._intact = None if loss else stamps
        return loss

    def _take_stamps(self) -> FileStamps | None:
        directory = self._replica.directory
        with suppress(OSError):
            return FileStamps(
                {directory.path, directory.state_path, directory.log_path, os.path.dirname(directory.log_path)}
            )
        return None

    def _checked(self, loss: Loss | None) -> None:
        replica, now_s = self._replica, self._reactor.seconds()
        if not self._timer.running or replica.is_stopping:
            return
        replica.note_files(str(loss or ""))
        if loss != self._loss:
            self._loss, self._since_s, self._has_handed_over = loss, now_s, False
            self._announce(loss)
        if loss and loss.is_rewritable and now_s - self._since_s >= REWRITE_AFTER_S:
            replica.rewrite_files()
        if loss is None or replica.standalone:
            return
        step = next_step(
            loss,
            (now_s - self._since_s) / self._settle_s,
            is_unused=replica.is_unused,
            is_empty=not replica.applied_index,
            is_spare=replica.is_spare,
            leads=replica.leads,
        )
        if step is Step.HAND_OVER and not self._has_handed_over:
            self._has_handed_over = True
            replica.transfer_leadership(None)
        elif step is Step.RESTART:
            # What is left of its own directory is set aside by a rejoin. A repair would need the process to exit.
            is_partial = loss.path != replica.directory.path and not (loss.is_replaced and replica.is_unused)
            replica.fail((Excluded if is_partial else FilesChanged)(f"{loss}; this member starts again"))

    def _announce(self, loss: Loss | None) -> None:
        if loss is None:
            self._access.withdraw_token()
            log.info("the data files are back in place", event="files_back")
            return
        self._access.offer_token()
        obstacle = loss.obstacle or ("another server's data is there" if loss.is_foreign else "")
        log.error(
            "data files lost: {loss}{obstacle}. A restart would not find this server's data. {how}",
            event="files_lost",
            loss=str(loss),
            obstacle=obstacle and f" ({obstacle}, which needs an operator)",
            how=_REWRITING if loss.is_rewritable else way_out_of_lost_files(self._replica.standalone),
        )


def _ignore_unknown(failure: Failure) -> None:
    """Keep the last finding after an I/O error: a file that cannot be examined is neither lost nor present."""
    failure.trap(OSError, CancelledError)
