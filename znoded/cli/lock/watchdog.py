"""Runs one command, and kills it with all its descendants by a deadline. Linux only.

The lock holder runs this file as a separate process, so that the deadline is enforced even if the holder is killed or
suspended. It therefore imports only the standard library. The watchdog reads orders (signals and new deadlines) from
one pipe, and writes reports to another. As a subreaper it inherits every orphan, so no descendant escapes.
"""

from __future__ import annotations

import ctypes
import fcntl
import math
import os
import select
import signal
import struct
import sys
import time
from collections import defaultdict
from collections.abc import Collection
from contextlib import suppress
from enum import IntEnum

TYPE_CHECKING = False  # importing `typing` would add a third to the watchdog's start
if TYPE_CHECKING:
    from typing import NoReturn

assert sys.platform == "linux"

#: A message from the holder: a signal to forward and whether the terminal sent it, or else signal 0 and the new
#: deadlines for SIGTERM (or the pause) and SIGKILL.
ORDER = struct.Struct("=B?dd")
#: The delay from SIGTERM to SIGKILL when a leftover daemon is stopped, or when `znoded lock` has died.
KILL_AFTER_S = 2.0
#: How long the caller waits for the processes that outlive the command, such as a filter of its output.
LINGER_S = 1.0
#: The longest wait between reads of the clock, since a poll timeout does not count time in system suspend.
CLOCK_POLL_S = 0.25
NOT_EXECUTABLE, NOT_FOUND, SIGNALLED = 126, 127, 128
#: Signals forwarded to the command's whole process group, as a terminal would send them.
#: COMMAND_SIGNALS go only to the command itself, since they would kill its children by accident.
GROUP_SIGNALS = (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT, signal.SIGTERM)
COMMAND_SIGNALS = (signal.SIGUSR1, signal.SIGUSR2, signal.SIGALRM, signal.SIGWINCH)

_PR_SET_CHILD_SUBREAPER = 36
_KILL_POLL_S = 0.005


class Report(IntEnum):
    """How the command under the lock ended, as its supervising process reports it. The next byte is the exit status."""

    #: The command has exited, but its background processes are still running. Another report follows.
    IN_BACKGROUND = 0
    ENDED = 1
    #: As ENDED, but a daemon had to be stopped.
    STOPPED_DAEMON = 2
    #: The deadline passed, or the holder closed its pipe.
    STOPPED = 3


class Process:
    """A process's parent pid, process group, session and state, from /proc/PID/stat."""

    def __init__(self, stat: bytes) -> None:
        self.state, *numbers = stat.rpartition(b")")[2].split()[:4]
        self.parent, self.group, self.session = map(int, numbers)


def now_s() -> float:
    """Return the time on the clock used for deadlines, which is the same in every process."""
    return time.clock_gettime(time.CLOCK_BOOTTIME)


def adopt_orphans(adopts: bool) -> None:
    """Set whether this process is a subreaper, which adopts its orphaned descendants. Raises OSError."""
    arguments = map(ctypes.c_ulong, (adopts, 0, 0, 0))
    if ctypes.CDLL(None, use_errno=True).prctl(_PR_SET_CHILD_SUBREAPER, *arguments):
        raise OSError(ctypes.get_errno(), "cannot become a subreaper")


def restore_locale() -> None:
    """Restore the original LC_CTYPE for the command. Python overrides it in the C locale, as under cron."""
    with open("/proc/self/environ", "rb") as environment:
        original = dict(entry.partition(b"=")[::2] for entry in environment.read().split(b"\0"))
    os.environb.pop(b"LC_CTYPE", None)
    if b"LC_CTYPE" in original:
        os.environb[b"LC_CTYPE"] = original[b"LC_CTYPE"]


def reserve_standard_descriptors() -> None:
    """Open /dev/null on each closed descriptor from 0 to 2, so that no other file gets that number before `exec`."""
    while (descriptor := os.open(os.devnull, os.O_RDWR)) <= 2:
        pass
    os.close(descriptor)


def inherited_descriptors() -> list[int]:
    """Return the open file descriptors that survive `exec`."""
    found = []
    for descriptor in map(int, os.listdir("/proc/self/fd")):
        with suppress(OSError):  # the descriptor that `listdir` used is closed by now
            if os.get_inheritable(descriptor):
                found.append(descriptor)
    return found


def redirect_to_null(descriptors: Collection[int]) -> None:
    """Point the descriptors at /dev/null, which closes their files but keeps their numbers in use."""
    with open(os.devnull, "r+b") as nothing:
        for descriptor in descriptors:
            os.dup2(nothing.fileno(), descriptor, inheritable=False)


def descendants(spared: Collection[int] = ()) -> dict[int, Process]:
    """Return this process's descendants by pid, parents first, excluding `spared` and their descendants."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except ChildProcessError:  # saves reading every process of the machine
        return {}
    children: defaultdict[int, dict[int, Process]] = defaultdict(dict)
    for pid in map(int, filter(str.isdigit, os.listdir("/proc"))):
        if pid not in spared and (process := _process(pid)):
            children[process.parent][pid] = process
    found = list(children.pop(os.getpid(), {}).items())
    for pid, _ in found:
        found += children.pop(pid, {}).items()
    return dict(found)


def _process(pid: int) -> Process | None:
    with suppress(OSError, ValueError), open(f"/proc/{pid}/stat", "rb") as stat:
        return Process(stat.read())
    return None


def _is_background_child(pid: int) -> bool:
    """Return whether `pid` is a child of this process and not a daemon.

    A daemon, such as gpg-agent, has left the Unix session and has no standard output. A zombie counts as a child until
    it is reaped, because processes that it started may still be running.
    """
    process = _process(pid)
    if process is None or process.parent != os.getpid():
        return False
    if process.session == os.getsid(0) or process.state == b"Z":
        return True
    with suppress(OSError):
        return os.readlink(f"/proc/{pid}/fd/1") != os.devnull
    return False


def kill_descendants(spared: Collection[int] = ()) -> None:
    """Kill all descendants except `spared`, and wait until they are gone. Those that may not be killed are awaited."""
    pause_s = _KILL_POLL_S
    while pids := descendants(spared):
        for pid in pids:
            _send(pid, signal.SIGKILL)
        time.sleep(pause_s)
        pause_s = min(2 * pause_s, CLOCK_POLL_S)
        for pid in pids:
            with suppress(ChildProcessError):
                os.waitpid(pid, os.WNOHANG)


def is_command_paused(watchdog_pid: int) -> bool:
    """Return whether all descendants but the watchdog are stopped, dead, or in disk I/O, after which they stop."""
    return all(process.state in b"TtDZX" for pid, process in descendants().items() if pid != watchdog_pid)


def _send(target: int, number: int) -> None:
    with suppress(ProcessLookupError, PermissionError):
        os.kill(target, number)


class _Watchdog:
    """Runs the user's command, forwards signals to it, and stops it before the lock that protects it can expire.

    `group` is the command's process group, or 0 for a new group. `blocked` is the command's signal mask. With
    `grace_s`, the command is paused at its deadline, and killed only if no new deadline arrives within that time.
    """

    def __init__(
        self, orders: int, reports: int, group: int, blocked: list[int], grace_s: float, command: list[str]
    ) -> None:
        self._orders: int | None = orders
        self._reports = reports
        self._group = group
        self._blocked = blocked
        self._command = command
        self._grace_s = grace_s
        #: The pids that the watchdog paused. Processes that the user had suspended are left out, and stay suspended.
        self._paused: set[int] = set()
        self._pid = 0
        self._status: int | None = None
        self._term_s = self._kill_s = -math.inf
        self._child_exited, wakeup = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(wakeup, warn_on_full_buffer=False)
        signal.signal(signal.SIGCHLD, lambda *_: None)
        signal.pthread_sigmask(signal.SIG_SETMASK, signal.valid_signals() - {signal.SIGCHLD})

    def run(self) -> None:
        """Run the user's command and, once all its processes are gone, tell the lock-holding process how it ended."""
        while self._orders is not None and self._status is None and now_s() >= self._term_s:
            self._wait(math.inf)
        if self._orders is None or self._status is not None:
            self._report(Report.STOPPED if self._status is None else Report.ENDED)
            return
        self._start()
        outcome = self._supervise()
        if self._reap():
            is_cut_off = outcome is Report.STOPPED and self._orders is not None
            kill_s = self._kill_s if is_cut_off else min(self._kill_s, now_s() + KILL_AFTER_S)
            for pid in descendants():
                _send(pid, signal.SIGTERM)
            while self._reap() and now_s() < kill_s:
                self._wait(kill_s)
            os.close(self._tripwire)
            kill_descendants()
        self._report(outcome)

    def _supervise(self) -> Report:
        """Wait until the command's processes end, its deadline passes or only daemons remain, and return which."""
        linger_s = math.inf
        background: list[int] = []
        while self._reap():
            if self._orders is None or now_s() >= self._term_s + self._grace_s:
                return Report.STOPPED
            if self._grace_s and now_s() >= self._term_s:
                self._pause()
                self._wait(self._term_s + self._grace_s)
                continue
            self._resume()
            if self._status is not None:
                linger_s = min(linger_s, now_s() + LINGER_S)
            if now_s() >= linger_s and not any(map(_is_background_child, background)):
                is_reported = bool(background)
                if not (background := list(filter(_is_background_child, descendants()))):
                    return Report.STOPPED_DAEMON
                if not is_reported:
                    self._report(Report.IN_BACKGROUND)
            self._wait(self._term_s)
        return Report.ENDED

    def _pause(self) -> None:
        """Send SIGSTOP to every descendant, including those that are forked meanwhile."""
        sent: set[int] = set()
        while running := [pid for pid, process in descendants().items() if process.state != b"T" and pid not in sent]:
            for pid in running:
                _send(pid, signal.SIGSTOP)
            sent.update(running)
        self._paused |= sent

    def _resume(self) -> None:
        """Resume the paused processes, children first, so that a shell does not see a stopped job."""
        for pid in reversed(descendants() if self._paused else {}):
            if pid in self._paused:
                _send(pid, signal.SIGCONT)
        self._paused.clear()

    def _report(self, report: Report) -> None:
        with suppress(BrokenPipeError):
            os.write(self._reports, bytes((report, self._status or 0)))

    def _start(self) -> None:
        # If this pipe closes, as when the watchdog is killed, the kernel sends SIGKILL to the command (see `_execute`).
        ends = os.pipe()
        self._tripwire = ends[1]
        self._pid = os.fork()
        if not self._pid:
            _execute(self._command, self._group, self._blocked, ends)
        with suppress(OSError):  # the child makes the same call, and either may run first
            os.setpgid(self._pid, self._group)
        redirect_to_null(inherited_descriptors())

    def _wait(self, until_s: float) -> None:
        """Wait until time `until_s`, a child's exit or a message from the lock-holding process. Handle the messages."""
        poll = select.poll()
        poll.register(self._child_exited, select.POLLIN)
        if self._orders is not None:
            poll.register(self._orders, select.POLLIN)
        poll.poll(1000 * min(max(until_s - now_s(), 0), CLOCK_POLL_S))
        with suppress(BlockingIOError):
            os.read(self._child_exited, 4096)
        with suppress(BlockingIOError):
            while self._orders is not None:
                if order := os.read(self._orders, ORDER.size):
                    self._handle_order(*ORDER.unpack(order))
                else:
                    self._orders = None

    def _handle_order(self, number: int, is_from_terminal: bool, term_s: float, kill_s: float) -> None:
        if self._paused and number in (signal.SIGINT, signal.SIGQUIT, signal.SIGTERM):
            self._grace_s = 0  # a paused command cannot handle the signal, and must not run
        if not number:
            self._term_s, self._kill_s = term_s, kill_s
        elif not self._pid:
            if number != signal.SIGWINCH:
                self._status = SIGNALLED + number
        elif is_from_terminal and self._group:
            pass  # the terminal has already sent the signal to the command
        elif number not in GROUP_SIGNALS:
            if self._status is None:
                _send(self._pid, number)
        elif self._status is None and not self._group:
            _send(-self._pid, number)
        else:
            for pid, process in descendants().items():
                if pid == self._pid or process.group == (self._group or self._pid):
                    _send(pid, number)
            if self._status == 0:  # its background processes may not have finished their work
                self._status = SIGNALLED + number

    def _reap(self) -> bool:
        """Collect the children that have exited. Returns whether any is left."""
        with suppress(ChildProcessError):
            while (exited := os.waitpid(-1, os.WNOHANG))[0]:
                if exited[0] == self._pid and self._status is None:
                    code = os.waitstatus_to_exitcode(exited[1])
                    self._status = code if code >= 0 else SIGNALLED - code
            return True
        return False


def _execute(command: list[str], group: int, blocked: list[int], tripwire: tuple[int, int]) -> NoReturn:
    """Exec the command in the forked child, which dies if the pipe `tripwire` closes. Exit 126 or 127 on failure."""
    status = NOT_EXECUTABLE
    try:
        os.setpgid(0, group)
        for end in tripwire:
            fcntl.fcntl(end, fcntl.F_SETOWN, os.getpid() if group else -os.getpid())
            fcntl.fcntl(end, fcntl.F_SETSIG, signal.SIGKILL)
            fcntl.fcntl(end, fcntl.F_SETFL, os.O_ASYNC)
        for number in signal.valid_signals():  # undo Python's handlers; signals that the caller ignores stay ignored
            if callable(signal.getsignal(number)) or number in (signal.SIGPIPE, signal.SIGXFSZ):
                signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, blocked)
        libc = ctypes.CDLL(None, use_errno=True)  # unlike Python's, its execvp gives a script without `#!` to sh
        arguments = (ctypes.c_char_p * (len(command) + 1))(*map(os.fsencode, command))
        libc.execvp(arguments[0], arguments)
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    except OSError as error:
        reason = error.strerror
        if isinstance(error, FileNotFoundError):
            status, reason = NOT_FOUND, reason if "/" in command[0] else "command not found"
        os.write(2, os.fsencode(f"{command[0]}: {reason}\n"))
    finally:
        os._exit(status)


def _main(arguments: list[str]) -> None:
    orders, reports, group, mask = map(int, arguments[:4])
    for pipe in (orders, reports):
        os.set_inheritable(pipe, False)
    os.set_blocking(orders, False)
    reserve_standard_descriptors()
    adopt_orphans(True)
    restore_locale()
    blocked = [number for number in range(1, signal.NSIG) if mask >> number & 1]
    _Watchdog(orders, reports, group, blocked, float(arguments[4]), arguments[5:]).run()


if __name__ == "__main__":
    _main(sys.argv[1:])
