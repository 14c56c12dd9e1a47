"""The holder process of `znoded lock`: it acquires the lock, and keeps it while the command runs. Linux only."""

from __future__ import annotations

import math
import os
import select
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass

import click

from znoded.cli.connection.kazoo_errors import errors_for
from znoded.cli.connection.zk_client import Connection
from znoded.cli.lock import holder_process, watchdog
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.common.acls import Acl
from znoded.common.kazoo_types import KazooLike
from znoded.recipes import (
    AcquireCancelled,
    AcquireTimeout,
    FencedLock,
    FencedReadLock,
    LatchConflict,
    Lease,
    SessionTimeoutUnknown,
    Standing,
)
from znoded.recipes.connection import Removals, per_client
from znoded.recipes.errors import AclRefused, ChrootDenied, PathUnavailable
from znoded.recipes.keeper import CONFIRMATIONS

assert sys.platform == "linux"

#: The fractions of the session timeout that remain at SIGTERM and at SIGKILL. A partitioned ZooKeeper follower may not
#: have reported the last lease confirmation to its leader, so SIGKILL must meet the previous confirmation's deadline.
TERM_SHARE, KILL_SHARE = 0.4, 1 / CONFIRMATIONS
#: How many times per session timeout the holder sends new deadlines to the watchdog.
RENEWALS = 40
#: Runs a file from its cached bytecode. Python would compile a script at every start.
_LAUNCHER = "import sys, importlib.machinery as m; exec(m.SourceFileLoader('w', sys.argv.pop(1)).get_code('w'))"

CUT_OFF = "the cluster did not confirm the lock in time"
LOST = "the lock was lost (its znode was deleted, or its session ended)"
TIMED_OUT = "timed out waiting for the lock"
NO_WATCHDOG = "the watchdog process was killed"


class CommandStopped(Exception):
    """The command was stopped, or not started, for the reason in the message."""


class LeasedCommand:
    """Runs a command under a watchdog process for as long as a lease is valid.

    Call `run` once, in a process without other children. Any thread may call the other methods.
    """

    def __init__(self, command: Sequence[str], caller: holder_process.Caller, grace_s: float) -> None:
        self._command = command
        self._grace_s = grace_s
        self._caller = caller
        self._mutex = threading.Lock()
        self._orders: int | None = None
        self._watchdog: subprocess.Popen[bytes] | None = None
        self._reason: str | None = None
        #: The signal that arrived before the command started and so cancels the start; 0 if none.
        self.early_signal = 0
        self.has_stopped_daemon = False
        self.has_lost_lock = False

    def run(self, lease: Lease) -> int:
        """Run the command, and return its shell-style exit status or raise CommandStopped. No descendant survives."""
        with self._mutex:
            if self.early_signal:
                return watchdog.SIGNALLED + self.early_signal
            if self._reason:
                raise CommandStopped(self._reason)
            reports = self._start(lease.token)
        try:
            self._caller.leave_group()
            report = self._renew_until_done(lease, reports)
        finally:
            self.kill(NO_WATCHDOG)
        if not report or report[0] == watchdog.Report.STOPPED:
            reason = CUT_OFF if report else self._reason
            was_killed = reason == NO_WATCHDOG or self.early_signal
            self.has_lost_lock = not was_killed or lease.standing is not Standing.SAFE
            raise CommandStopped(reason)
        self.has_stopped_daemon = report[0] == watchdog.Report.STOPPED_DAEMON
        return report[1]

    def send_signal(self, number: int, is_from_terminal: bool) -> None:
        """Forward a signal to the user's command, which runs under the lock, unless the terminal has sent it there."""
        with self._mutex:
            if self._watchdog:
                self._order(number, is_from_terminal, 0, 0)
            elif number != signal.SIGWINCH:
                self.early_signal = number

    def stop(self) -> None:
        """Tell the watchdog to terminate the command, or cancel the start if the command is not running yet."""
        with self._mutex:
            self.early_signal = self.early_signal or signal.SIGTERM
            self._close_orders()

    def kill(self, reason: str) -> None:
        """Kill the watchdog and the command, and return when they are gone."""
        with self._mutex:
            self._reason = self._reason or reason
            if self._watchdog:
                self._watchdog.kill()  # this immediately kills the command's process group too
                watchdog.kill_descendants()
                self._watchdog.wait()
                self._close_orders()

    def _start(self, token: int) -> int:
        """Start the watchdog process, which runs the command with the fencing `token`. Return its report pipe."""
        watchdog.restore_locale()
        watchdog.adopt_orphans(True)
        (their_orders, orders), (reports, their_reports) = os.pipe(), os.pipe()
        os.set_blocking(orders, False)
        theirs = their_orders, their_reports
        numbers = *theirs, self._caller.group, sum(1 << each for each in self._caller.blocked), self._grace_s
        self._watchdog = subprocess.Popen(
            [sys.executable, "-I", "-S", "-B", "-c", _LAUNCHER, watchdog.__file__, *map(str, numbers), *self._command],
            env={**os.environ, "ZNODED_TOKEN": str(token)},
            pass_fds=(*self._caller.descriptors, *theirs),
            process_group=0,
        )
        self._orders = orders
        for pipe in theirs:
            os.close(pipe)
        return reports

    def _renew_until_done(self, lease: Lease, reports: int) -> bytes:
        """Keep postponing the command's kill deadline while the lease is valid. Return the watchdog's final report.

        The watchdog is the process that runs the command and writes to the fd `reports`. If it was killed, return b"".
        """
        poll = select.poll()
        poll.register(reports, select.POLLIN)
        kill_s = watchdog.now_s() + lease.session_timeout_s
        while True:
            now_s = watchdog.now_s()
            remaining_s, timeout_s = lease.remaining_s, lease.session_timeout_s
            if now_s >= kill_s and not self._is_in_grace(now_s - kill_s):  # the watchdog may be suspended
                self.kill(CUT_OFF)
            elif remaining_s:
                term_s, kill_s = (now_s + remaining_s - share * timeout_s for share in (TERM_SHARE, KILL_SHARE))
                with self._mutex:
                    self._order(0, False, term_s, kill_s)
            if poll.poll(1000 * timeout_s / RENEWALS):
                report = os.read(reports, 2)
                if not report or report[0] != watchdog.Report.IN_BACKGROUND:
                    return report
                self._caller.detach(report[1])

    def _is_in_grace(self, overdue_s: float) -> bool:
        assert self._watchdog is not None
        return overdue_s < self._grace_s and watchdog.is_command_paused(self._watchdog.pid)

    def _close_orders(self) -> None:
        if self._orders is not None:
            os.close(self._orders)
            self._orders = None

    def _order(self, number: int, is_from_terminal: bool, term_s: float, kill_s: float) -> None:
        if self._orders is not None:
            with suppress(BlockingIOError, BrokenPipeError):
                os.write(self._orders, watchdog.ORDER.pack(number, is_from_terminal, term_s, kill_s))


Outcome = holder_process.Outcome
NOT_ACQUIRED, STOPPED = 75, 76
#: Time for the previous holder to kill its command if all its znodes were deleted, or its session expired, by hand.
HANDOVER_S = 0.25
#: How long the holder outlives `znoded lock` to release the lock after an outage. After that, only expiry frees it.
RELEASE_TIMEOUT_S = 300.0


@dataclass(frozen=True)
class LockHolder:
    """Acquires a lock and runs a command under it. The fields are the options of `znoded lock`."""

    connection: Connection
    path: str
    owner: str
    is_shared: bool
    wait_s: float | None
    grace_s: float
    acl: Acl = ()

    def run(self, command: Sequence[str]) -> int:
        """Run the command under the lock, and return the exit status for `znoded lock`."""
        return holder_process.run_holder(
            lambda caller: self._hold(command, caller), self._stopped("the holder process was killed")
        )

    def _hold(self, command: Sequence[str], caller: holder_process.Caller) -> Outcome:
        leased = LeasedCommand(command, caller, self.grace_s)
        fenced: FencedLock | None = None

        def on_standing(_lease: Lease, standing: Standing) -> None:
            if standing is Standing.LOST:  # the lease gives up its other znodes only after this returns
                leased.kill(LOST)

        def stop_waiting() -> None:
            if fenced is None:  # still connecting, so there is nothing to clean up
                caller.finish(Outcome(watchdog.SIGNALLED + leased.early_signal))
            fenced.close()

        def on_signal(number: int, is_from_terminal: bool) -> None:
            leased.send_signal(number, is_from_terminal)
            if leased.early_signal:
                stop_waiting()

        def on_killed() -> None:
            leased.stop()
            stop_waiting()

        caller.listen(on_signal, on_killed)
        connection = self.connection
        # Stay with the given hosts: dialling an unreachable member would use up the lease's remaining time.
        with connection.open(any_member=not connection.hosts, writes=True, waits=True) as client, errors_for(self.path):
            client.default_acl = self.acl or None
            fenced = (FencedReadLock if self.is_shared else FencedLock)(
                client,
                self.path,
                self.owner,
                grace_s=math.inf,  # the watchdog enforces the grace period
                survive_outage=self.grace_s > 0,
                on_standing=on_standing,
                handover_s=HANDOVER_S,
            )
            outcome = self._run_locked(client, fenced, leased)
            removals = per_client(client, Removals)
            if removals.unanswered:
                caller.finish_after(outcome, lambda: removals.wait(RELEASE_TIMEOUT_S) and client.stop())
        return outcome

    def _run_locked(self, client: KazooLike, fenced: FencedLock, leased: LeasedCommand) -> Outcome:
        try:
            lease = self._acquire(fenced)
            if lease is None:
                return self._not_acquired(client, "the lock is taken")
            try:
                status = leased.run(lease)
            finally:
                if leased.has_lost_lock:  # keep the lock-delay: work that the command began elsewhere may continue
                    lease.abandon()
                else:
                    lease.release()
        except AcquireCancelled:
            return Outcome(watchdog.SIGNALLED + leased.early_signal)
        except AcquireTimeout as error:
            return self._not_acquired(client, TIMED_OUT, error.__cause__)
        except LatchConflict as error:
            raise click.ClickException(str(error)) from error
        except (SessionTimeoutUnknown, PathUnavailable, ChrootDenied) as error:
            raise click.ClickException(f"{self.path}: {error}") from error
        except AclRefused as error:
            raise click.ClickException(str(AclRefused(self.path, error.reason, "give --acl"))) from error
        except CommandStopped as error:
            return self._stopped(str(error))
        note = f"{self.path}: the command left a daemon, which was stopped before the lock was released"
        return Outcome(status, note if leased.has_stopped_daemon else "")

    def _acquire(self, fenced: FencedLock) -> Lease | None:
        """Acquire the lock; None if others still hold it after `--wait`. A slow cluster may take longer."""
        if self.wait_s is None:
            return fenced.acquire()
        ends_s = time.monotonic() + self.wait_s
        if self.wait_s < self.connection.timeout_s:
            try:
                return fenced.acquire(0)
            except AcquireTimeout as error:
                if time.monotonic() >= ends_s and error.__cause__:
                    raise
                if not self.wait_s:
                    return None
        return fenced.acquire(max(ends_s - time.monotonic(), 0) + HANDOVER_S)

    def _not_acquired(self, client: KazooLike, reason: str, cause: BaseException | None = None) -> Outcome:
        """Return the outcome of a `--wait` that ran out. Name the holders only if the cluster answers."""
        from znoded.cli.lock.locks import holders_hint  # only a failure needs it

        if not client.connected or per_client(client, Removals).unanswered:
            return Outcome(NOT_ACQUIRED, f"{self.path}: {TIMED_OUT}: no connection to the cluster")
        details = f": {cause}" if cause else holders_hint(LiveTree(self.connection, client), self.path)
        return Outcome(NOT_ACQUIRED, f"{self.path}: {reason}{details}")

    def _stopped(self, reason: str) -> Outcome:
        return Outcome(STOPPED, f"{self.path}: {reason}; the command was stopped")
