"""Forks `znoded lock` into a parent, which the calling shell waits for, and the holder, which owns the session.

As with `flock`, the lock is kept if the parent is suspended, or exits before the command's background processes. The
parent forwards signals to the holder, and exits with the status that the holder reports. The holder leaves the caller's
process group, so that it can release the lock when that group is killed. Linux only.
"""

from __future__ import annotations

import json
import os
import signal
import socket
import stat
import sys
import threading
import traceback
from collections.abc import Callable, Collection, Iterator
from contextlib import ExitStack, contextmanager, suppress
from typing import NamedTuple, NoReturn

import click

from znoded.cli.lock import watchdog
from znoded.cli.output import warn

assert sys.platform == "linux"

#: The signals that the kernel sends to a terminal's whole foreground process group.
_TERMINAL_SIGNALS = (signal.SIGINT, signal.SIGQUIT, signal.SIGWINCH)
_STDERR = 2

#: A callback that gets a signal number, and whether the terminal sent the signal.
OnSignal = Callable[[int, bool], None]


class Outcome(NamedTuple):
    """How `znoded lock` ends: its exit status, and a line for standard error."""

    status: int
    message: str = ""


class Caller:
    """The link from the forked child that holds the lock to its parent, `znoded lock`, for signals and exit status."""

    def __init__(self, channel: socket.socket, blocked: Collection[int]) -> None:
        #: The signals that the caller has blocked, and the descriptors that it passed on.
        self.blocked = blocked
        self.descriptors = watchdog.inherited_descriptors()
        #: The process group for the command. Without a terminal it is 0, which means a new group.
        self.group = os.getpgrp() if _has_terminal() else 0
        self._channel = channel
        if not self.group:  # on a terminal, Ctrl-Z must suspend the wait for the lock
            os.setpgid(0, 0)

    def listen(self, on_signal: OnSignal, on_killed: Callable[[], None]) -> None:
        """Start a thread that calls `on_signal` for each forwarded signal, and `on_killed` when the parent dies."""

        def work() -> None:
            with suppress(ConnectionError):
                while sent := self._channel.recv(2, socket.MSG_WAITALL):
                    on_signal(sent[0], bool(sent[1]))
            on_killed()

        threading.Thread(target=work, daemon=True).start()

    def leave_group(self) -> None:
        """Leave the process group of `znoded lock`, to keep running after Ctrl-Z, and close the inherited descriptors.

        Call this only after the user's command has been started and has inherited those descriptors.
        """
        os.setpgid(0, 0)
        watchdog.redirect_to_null(self.descriptors)

    def detach(self, status: int) -> None:
        """Make `znoded lock` exit with `status` while the holder process keeps running."""
        self._report(Outcome(status), is_detached=True)

    def finish_after(self, outcome: Outcome, clean_up: Callable[[], object]) -> NoReturn:
        """Make the parent, `znoded lock`, exit with `outcome`. Then run `clean_up` (SIGTERM interrupts it) and exit."""
        self.leave_group()
        self._report(outcome, is_detached=True)
        self._report(Outcome(outcome.status), is_detached=False)
        signal.signal(signal.SIGTERM, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGTERM})
        clean_up()
        os._exit(0)

    def finish(self, outcome: Outcome) -> NoReturn:
        """Make the parent process, `znoded lock`, exit with `outcome`, and exit this child process."""
        self._report(outcome, is_detached=False)
        os._exit(0)

    def _report(self, outcome: Outcome, is_detached: bool) -> None:
        with suppress(OSError):
            self._channel.sendall(json.dumps([*outcome, is_detached]).encode() + b"\n")


def run_holder(hold: Callable[[Caller], Outcome], if_killed: Outcome) -> int:
    """Fork a child that runs `hold`, which takes the lock and runs the user's command, and return its exit status.

    If the child is killed, return `if_killed.status`. If a forwarded signal ended the command, raise it here too.
    """
    watchdog.reserve_standard_descriptors()
    blocked = signal.pthread_sigmask(signal.SIG_BLOCK, ())
    passed_on = {*watchdog.GROUP_SIGNALS, *watchdog.COMMAND_SIGNALS} - blocked
    passed_on = {each for each in passed_on if signal.getsignal(each) != signal.SIG_IGN}
    passed_on |= {signal.SIGWINCH, signal.SIGCONT}
    received: set[tuple[int, bool]] = set()
    spared = set(watchdog.descendants())  # children of a shell that became this process by `exec`
    ours, theirs = socket.socketpair()

    def pass_on(number: int, is_from_terminal: bool) -> None:
        if number == signal.SIGCONT:  # the holder may have been stopped with this process
            with suppress(ProcessLookupError):
                os.kill(holder, number)
            return
        received.add((number, is_from_terminal))
        with suppress(OSError):
            ours.send(bytes((number, is_from_terminal)), socket.MSG_DONTWAIT)

    def await_report() -> tuple[int, str, bool] | None:
        """Forward signals to the child until it reports (exit status, message, whether it runs on). None if killed."""
        with _signals_to(pass_on, passed_on), suppress(ConnectionError):
            if line := reports.readline():
                status, message, is_detached = json.loads(line)
                return status, message, is_detached
        return None

    with ours, ours.makefile("rb") as reports, ExitStack() as stack:
        for each in {signal.SIGCHLD} | ({signal.SIGINT} & passed_on):
            stack.callback(signal.signal, each, signal.signal(each, signal.SIG_DFL))
        signal.pthread_sigmask(signal.SIG_BLOCK, passed_on)
        stack.callback(signal.pthread_sigmask, signal.SIG_SETMASK, blocked)
        watchdog.adopt_orphans(True)
        stack.callback(watchdog.adopt_orphans, False)
        with theirs:
            if not (holder := os.fork()):
                reports.close()
                ours.close()
                _be_holder(hold, Caller(theirs, blocked))
        report = await_report()
        status, message, is_detached = report or (*if_killed, False)
        if is_detached:
            _continue_in_background(lambda: (await_report() or if_killed)[1])
        else:
            os.waitpid(holder, 0)
        if not report:
            watchdog.kill_descendants(spared)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, passed_on & {signal.SIGTERM})  # standard error may be stalled
        _print_warning(message)
        for number, is_from_terminal in received:
            # A shell goes on with its script after Ctrl-C unless its child dies of SIGINT.
            if status == watchdog.SIGNALLED + number or (number == signal.SIGINT and is_from_terminal):
                signal.raise_signal(number)  # delivered when the mask is restored
    return status


def _continue_in_background(await_message: Callable[[], str]) -> None:
    """Fork a child that keeps forwarding signals to the command's background processes after `znoded lock` exits."""
    if os.fork():
        return
    try:
        mode = os.fstat(_STDERR).st_mode
        may_keep = {_STDERR} if stat.S_ISREG(mode) or stat.S_ISCHR(mode) else set()
        watchdog.redirect_to_null({*watchdog.inherited_descriptors()} - may_keep)
        signal.signal(signal.SIGTTOU, signal.SIG_IGN)
        _print_warning(await_message())
    finally:
        os._exit(0)


def _print_warning(message: str) -> None:
    if message:
        with suppress(OSError):
            warn(message)


def _has_terminal() -> bool:
    """Return whether there is a controlling terminal.

    If so, the command stays in the caller's process group, so that input, Ctrl-C, Ctrl-Z and pipelines work as usual.
    """
    try:
        os.close(os.open("/dev/tty", os.O_RDONLY | os.O_NONBLOCK))
    except OSError:
        return False
    return True


def _be_holder(hold: Callable[[Caller], Outcome], caller: Caller) -> NoReturn:
    try:
        caller.finish(hold(caller))
    except click.ClickException as error:
        caller.finish(Outcome(error.exit_code, error.format_message()))
    except OSError as error:
        caller.finish(Outcome(1, error.strerror or str(error)))
    except BaseException:  # the child must not return into its parent's code
        caller.finish(Outcome(1, traceback.format_exc()))


@contextmanager
def _signals_to(receive: OnSignal, numbers: Collection[int]) -> Iterator[None]:
    """During the block, call `receive(signal, whether the terminal sent it)` from a thread: a handler could not tell.

    `numbers` must be blocked already, and must include SIGWINCH, which wakes the thread at the end.
    """
    mutex, is_done = threading.Lock(), False

    def work() -> None:
        while True:
            sent = signal.sigwaitinfo(numbers)
            receive(sent.si_signo, sent.si_code > 0 and sent.si_signo in _TERMINAL_SIGNALS)
            with mutex:
                if is_done:
                    return

    thread = threading.Thread(target=work, daemon=True)
    thread.start()
    try:
        yield
    finally:
        with mutex:
            is_done = True
            signal.pthread_kill(thread.ident or 0, signal.SIGWINCH)
        thread.join()
