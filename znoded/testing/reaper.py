"""Ends the processes that this one started, and removes their temporary directories, however this one ends.

They all join the process group of one small helper, which reads a pipe. The kernel closes the pipe when this process
dies, and the helper then kills the group. A parent-death signal would not do: it is sent when the starting thread ends.
"""

from __future__ import annotations

import os
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple

from znoded.common.forks import after_fork
from znoded.common.platforms import IS_POSIX, needs_posix

#: The kill would include the helper, so a child of it leaves the group first. It removes a directory only after a
#: moment, in which a killed process finishes its last system call.
_HELPER = """
import os, signal, sys
directories = [each for each in sys.stdin.buffer.read().split(b"\\0") if os.path.isdir(each)]
group = os.getpid()
if os.fork() == 0:
    os.setsid()
    os.killpg(group, signal.SIGKILL)
    import shutil, time
    time.sleep(0.1)
    for directory in directories:
        shutil.rmtree(directory, ignore_errors=True)
else:
    os.wait()
"""


class _Helper(NamedTuple):
    pid: int
    pipe: int


#: By the id of the process that started it.
_helpers: dict[int, _Helper] = {}


def spawn(command: Sequence[str | Path], **options: Any) -> subprocess.Popen[bytes]:
    """As `subprocess.Popen`. The process and its children get no Ctrl-C, and do not outlive this process."""
    return subprocess.Popen(command, process_group=_running_helper().pid, **options)


def temporary_directory() -> Path:
    """A new directory that does not outlive this process."""
    pipe = _running_helper().pipe
    directory = Path(tempfile.mkdtemp(prefix="znoded-")).absolute()
    os.write(pipe, bytes(directory) + b"\0")
    return directory


def _running_helper() -> _Helper:
    """It takes no lock, which a fork or late monkey-patching could leave held. A spare helper ends with its pipe."""
    pid = os.getpid()
    if pid not in _helpers:
        started = _start_helper()
        if _helpers.setdefault(pid, started) is not started:
            os.close(started.pipe)
    return _helpers[pid]


def _start_helper() -> _Helper:
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a znoded server")
    read_end, write_end = os.pipe()
    pid = os.posix_spawn(
        sys.executable,
        [sys.executable, "-I", "-S", "-c", _HELPER],
        os.environ,
        file_actions=[
            (os.POSIX_SPAWN_DUP2, read_end, 0),
            (os.POSIX_SPAWN_OPEN, 1, os.devnull, os.O_WRONLY, 0),
            (os.POSIX_SPAWN_DUP2, 1, 2),
        ],
        setpgroup=0,
        # An orphaned group with a paused process in it gets SIGHUP.
        setsigmask=[signal.SIGHUP, signal.SIGINT, signal.SIGTERM],
    )
    os.close(read_end)
    return _Helper(pid, write_end)


def _forget_helpers() -> None:
    """A forked child must not hold its parent's pipe open."""
    while _helpers:
        os.close(_helpers.popitem()[1].pipe)


after_fork(_forget_helpers)
