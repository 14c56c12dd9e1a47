"""A command that runs only while a lease is certain: the side of `znoded lock` that talks to the watchdog."""

from __future__ import annotations

import os
import select
import signal
import subprocess
import sys
import threading
from collections.abc import Sequence
from contextlib import ExitStack, suppress

from znoded.cli import watchdog
from znoded.recipes import Lease
from znoded.recipes.lease import CONFIRMATIONS

#: The shares of the session timeout that are left at SIGTERM and at SIGKILL. A follower of ZooKeeper that is cut off
#: may not have reported the last confirmation to its leader, so SIGKILL must be in time for the one before.
TERM_SHARE, KILL_SHARE = 0.4, 1 / CONFIRMATIONS
#: How often in a session timeout the watchdog gets its deadlines.
RENEWALS = 40

CUT_OFF = "the cluster did not confirm the lock in time"
LOST = "the lock was lost (its znode was deleted, or its session ended)"
NO_WATCHDOG = "the watchdog process was killed"


class CommandStopped(Exception):
    """The command was stopped, or not started, for the reason in the message."""


class LeasedCommand:
    """`run` is called once; `send_signal` and `kill` may be called by any thread."""

    def __init__(self, command: Sequence[str]) -> None:
        self._command = command
        self._mutex = threading.Lock()
        self._orders: int | None = None
        self._watchdog: subprocess.Popen[bytes] | None = None
        self._spared: set[int] = set()
        self._reason: str | None = None
        #: The signal that came before the start, which is then given up.
        self.early_signal = 0

    def run(self, lease: Lease) -> int:
        """The exit status as a shell reports it. Raises CommandStopped. Either way, all its processes are gone."""
        with ExitStack() as stack:
            with self._mutex:
                if self.early_signal:
                    return watchdog.SIGNALLED + self.early_signal
                if self._reason:
                    raise CommandStopped(self._reason)
                report = self._start(lease.token, stack)
            stack.callback(self.kill, NO_WATCHDOG)
            outcome = self._renew_until_reported(lease, report)
        if outcome.isdigit():
            return int(outcome)
        raise CommandStopped(CUT_OFF if outcome else self._reason)

    def send_signal(self, number: int, is_from_terminal: bool) -> None:
        """Pass a signal on to the command."""
        with self._mutex:
            if self._watchdog:
                self._order(number, is_from_terminal, 0, 0)
            elif number != signal.SIGWINCH:
                self.early_signal = number

    def kill(self, reason: str) -> None:
        """Kill the watchdog and the command, and return when they are gone."""
        with self._mutex:
            self._reason = self._reason or reason
            if self._watchdog and self._orders is not None:
                self._watchdog.kill()  # at once, and with it the command's process group
                watchdog.kill_descendants(self._spared)
                self._watchdog.wait()
                os.close(self._orders)
                self._orders = None

    def _start(self, token: int, stack: ExitStack) -> int:
        """Returns the pipe on which the watchdog reports."""
        self._spared = set(watchdog.descendants())  # those of a shell that became this process by `exec`
        watchdog.restore_locale()
        watchdog.adopt_orphans(True)
        stack.callback(watchdog.adopt_orphans, False)
        stack.callback(signal.signal, signal.SIGCHLD, signal.signal(signal.SIGCHLD, signal.SIG_DFL))
        (their_orders, orders), (report, their_report) = os.pipe(), os.pipe()
        stack.callback(os.close, report)
        os.set_blocking(orders, False)
        theirs = their_orders, their_report
        for pipe in theirs:
            os.set_inheritable(pipe, True)
        arguments = [sys.executable, "-I", "-S", watchdog.__file__, *map(str, (*theirs, _group())), *self._command]
        environment = {**os.environ, "ZNODED_TOKEN": str(token)}
        self._watchdog = subprocess.Popen(arguments, env=environment, close_fds=False, process_group=0)
        self._orders = orders
        for pipe in theirs:
            os.close(pipe)
        return report

    def _renew_until_reported(self, lease: Lease, report: int) -> bytes:
        poll = select.poll()
        poll.register(report, select.POLLIN)
        kill_s = None
        while True:
            now_s = watchdog.now_s()
            remaining_s, timeout_s = lease.remaining_s, lease.session_timeout_s
            if kill_s is not None and now_s >= kill_s:  # the watchdog may be stopped
                self.kill(CUT_OFF)
            elif remaining_s:
                term_s, kill_s = (now_s + remaining_s - share * timeout_s for share in (TERM_SHARE, KILL_SHARE))
                with self._mutex:
                    self._order(0, False, term_s, kill_s)
            if poll.poll(1000 * timeout_s / RENEWALS):
                return os.read(report, select.PIPE_BUF)

    def _order(self, number: int, is_from_terminal: bool, term_s: float, kill_s: float) -> None:
        if self._orders is not None:
            with suppress(BlockingIOError, BrokenPipeError):
                os.write(self._orders, watchdog.ORDER.pack(number, is_from_terminal, term_s, kill_s))


def _group() -> int:
    """On a terminal the command stays in the caller's job, so that input, Ctrl-C, Ctrl-Z and pipelines work as ever."""
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return 0
    return os.getpgrp()
