"""Runs the threads of child processes one at a time under ptrace(2), and counts their system calls.

A thread runs until it sleeps, and then the one that was woken first. So the machine's load has no say in which messages
share a turn of a reactor, and no thread waits for the interpreter lock.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import signal
import struct
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Sequence
from contextlib import closing
from functools import cache
from pathlib import Path

SYSCALL, DETACH, SEIZE, INTERRUPT, GET_SYSCALL_INFO = 24, 17, 0x4206, 0x4207, 0x420E
TRACESYSGOOD, ALL_THREADS = 1, 0x40000000
#: The start of `struct ptrace_syscall_info`: the kind of stop, and the number of the call if that is `ENTRY`.
SYSCALL_INFO, ENTRY = struct.Struct("=B23xQ"), 1
POLL_S, TIMEOUT_S = 20e-6, 120


def ptrace(request: int, thread: int, address: int = 0, data: int = 0) -> None:
    if _libc().ptrace(request, thread, ctypes.c_void_p(address), ctypes.c_void_p(data)) < 0:
        raise OSError(ctypes.get_errno(), f"ptrace: {os.strerror(ctypes.get_errno())}")


@cache
def _libc() -> ctypes.CDLL:
    return ctypes.CDLL(None, use_errno=True)


@cache
def system_call_names() -> dict[int, str]:
    """The names by number, from the C library's headers."""
    macros = subprocess.check_output(["cc", "-E", "-dM", "-"], input="#include <sys/syscall.h>", text=True)
    return {int(number): name for name, number in re.findall(r"#define __NR(?:3264)?_(\w+) (\d+)", macros)}


def are_asleep(pids: Sequence[int]) -> bool:
    """Whether all threads of the processes sleep at the same moment. Raises OSError if one of them just ends.

    It looks twice, since a thread may wake one that was already looked at, and then sleep.
    """

    def states_and_switches() -> list[list[bytes]]:
        files = (path for pid in pids for path in Path(f"/proc/{pid}/task").glob("*/status"))
        return [re.findall(rb"(?:State|ctxt_switches):\s+(\w+)", path.read_bytes()) for path in files]

    threads = states_and_switches()
    return all(state == b"S" for state, *_ in threads) and threads == states_and_switches()


class Thread:
    """A traced thread. It stops before and after each system call."""

    def __init__(self, pid: int, thread_id: int) -> None:
        self.pid = pid
        self.is_main = thread_id == pid
        self._id = thread_id
        self._is_stopped = self._has_ended = False
        self._signal = 0
        ptrace(SEIZE, thread_id, data=TRACESYSGOOD)
        ptrace(INTERRUPT, thread_id)
        self._stat = os.open(f"/proc/{thread_id}/task/{thread_id}/stat", os.O_RDONLY)
        self._wait_for_stop()

    def is_ready(self) -> bool:
        """Wait while it runs or waits for the disk. Returns False if it then sleeps or has ended."""
        while not self._is_stopped and not self._has_ended:
            state = os.pread(self._stat, 100, 0).rpartition(b") ")[2][:1]
            if state == b"S":
                break
            if state == b"t":
                self._wait_for_stop()
            elif state == b"Z":
                self._has_ended = True
                os.waitpid(self._id, ALL_THREADS | os.WNOHANG)
            else:
                time.sleep(POLL_S)
        return self._is_stopped

    def resume(self) -> list[str]:
        """Let it run to its next stop. Returns the system call that it now makes, if any."""
        info = ctypes.create_string_buffer(SYSCALL_INFO.size)
        ptrace(GET_SYSCALL_INFO, self._id, len(info), ctypes.addressof(info))
        ptrace(SYSCALL, self._id, data=self._signal)
        self._is_stopped = False
        kind, number = SYSCALL_INFO.unpack(info)
        return [system_call_names().get(number, str(number))] if kind == ENTRY else []

    def detach(self) -> None:
        if not self._is_stopped and not self._has_ended:
            ptrace(INTERRUPT, self._id)
            self._wait_for_stop()
        if self._is_stopped:
            ptrace(DETACH, self._id, data=self._signal)
        os.close(self._stat)

    def _wait_for_stop(self) -> None:
        _, status = os.waitpid(self._id, ALL_THREADS)
        self._is_stopped = os.WIFSTOPPED(status)
        self._has_ended = not self._is_stopped
        cause = status >> 8  # the stops that tracing itself causes are beyond the signals
        self._signal = cause if cause < signal.NSIG else 0


def obstacle() -> str:
    """Why this machine cannot count system calls; empty if it can."""
    if sys.platform != "linux" or not shutil.which("cc"):
        return "counting system calls needs Linux and a C compiler (cc)"
    with subprocess.Popen(["cat"], stdin=subprocess.PIPE) as child:
        try:
            with closing(Lockstep([child.pid])) as lockstep:
                lockstep.run()
        except OSError as error:
            return f"counting system calls needs Linux 5.3 and permission to trace a child process: {error}"
    return ""


class Lockstep:
    """From the first `run` until `close`, the processes advance only during `run`."""

    def __init__(self, pids: Sequence[int]) -> None:
        #: By process: how often a thread other than the main one has run.
        self.switches: Counter[int] = Counter()
        self._pids = pids
        self._threads: dict[int, Thread] = {}

    def run(self) -> Counter[str]:
        """Run until every thread sleeps. Returns the system calls that were made."""
        for pid in self._pids:
            for thread_id in map(int, os.listdir(f"/proc/{pid}/task")):
                if thread_id not in self._threads:
                    self._threads[thread_id] = Thread(pid, thread_id)
        made: Counter[str] = Counter()
        queue: list[Thread] = []
        deadline_s = time.monotonic() + TIMEOUT_S
        while queue := queue + [each for each in self._threads.values() if each not in queue and each.is_ready()]:
            assert time.monotonic() < deadline_s, f"the servers never become idle: {made}"
            made.update(queue[0].resume())
            if not queue[0].is_ready():
                thread = queue.pop(0)
                self.switches[thread.pid] += not thread.is_main
        return made

    def close(self) -> None:
        for thread in self._threads.values():
            thread.detach()
