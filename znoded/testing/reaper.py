"""Kills the test servers and removes their temporary directories when the test process exits, even by a crash.

The servers join the process group of a small helper, which reads a pipe. When the test process dies, the pipe closes
and the helper kills the group. A parent-death signal would not work: it fires when the spawning thread exits.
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

from znoded.common.platforms import IS_POSIX, needs_posix
from znoded.library_core.forks import after_fork

#: The helper's program. Killing the group kills the helper too, so it forks a child that leaves the group first.
#: The child sleeps briefly before it removes the directories, so that killed processes finish their last system call.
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


#: The running helpers, by the pid of the process that started each.
_helpers: dict[int, _Helper] = {}


def spawn(command: Sequence[str | Path], **options: Any) -> subprocess.Popen[bytes]:
    """Start a subprocess like `subprocess.Popen`. It and its children get no Ctrl-C, and die with this process."""
    return subprocess.Popen(command, process_group=_running_helper().pid, **options)


def temporary_directory() -> Path:
    """Create a temporary directory that is removed when this process exits."""
    pipe = _running_helper().pipe
    directory = Path(tempfile.mkdtemp(prefix="znoded-")).absolute()
    os.write(pipe, bytes(directory) + b"\0")
    return directory


def _running_helper() -> _Helper:
    """Return the helper process that kills this process's test servers at exit, starting it if needed.

    No lock is used, since a fork or late monkey-patching could leave it held. If two threads each start a helper, the
    second helper is closed.
    """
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
    """Close the helpers' pipes in a forked child, so that the helpers still notice when the parent exits."""
    while _helpers:
        os.close(_helpers.popitem()[1].pipe)


after_fork(_forget_helpers)
