"""Platform checks, and clocks, fsync and file locks that differ by system. Importable on Linux, macOS and Windows."""

from __future__ import annotations

import errno
import os
import signal
import sys
import time

#: The errnos by which a kernel, file system or sandbox reports an unsupported call. None of them means data loss.
UNSUPPORTED = frozenset((errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP, errno.EINVAL, errno.EPERM, errno.ENOTTY))

try:
    import fcntl
except ImportError:
    IS_POSIX = False
else:
    IS_POSIX = sys.platform != "win32" and hasattr(os, "geteuid")


class UnsupportedPlatform(RuntimeError):
    """A feature is not available on this operating system. The message is one line."""


def needs_posix(what: str) -> UnsupportedPlatform:
    """Return the error that the feature `what` needs Linux or macOS.

    Raise this instead of calling `require_posix` when the caller tests `sys.platform` itself, which mypy needs in order
    to skip POSIX-only code on Windows.
    """
    return UnsupportedPlatform(f"{what} needs Linux or macOS; on Windows, use WSL")


def require_posix(what: str) -> None:
    """Raise UnsupportedPlatform on Windows. `what` names the feature in the message."""
    if not IS_POSIX:
        raise needs_posix(what)


def has_linux_processes() -> bool:
    """Return whether /proc and Linux's system calls are available. A chroot or an emulated Linux may lack them."""
    has_calls = hasattr(os, "pipe2") and hasattr(signal, "sigwaitinfo")
    return IS_POSIX and sys.platform == "linux" and has_calls and os.path.isdir("/proc/self")


def needs_linux(what: str) -> UnsupportedPlatform:
    """Return the error that the feature `what` needs Linux."""
    return UnsupportedPlatform(f"{what} needs Linux, with /proc mounted")


def require_linux(what: str) -> None:
    """Raise UnsupportedPlatform unless this is Linux with /proc. `what` names the feature in the message."""
    if not has_linux_processes():
        raise needs_linux(what)


def elapsed_s() -> float:
    """Return a monotonic time that includes system suspend, since a session's timeout keeps running then."""
    # Linux has CLOCK_BOOTTIME for that. On macOS CLOCK_MONOTONIC counts sleep, and `time.monotonic` does not.
    # Windows has neither, and there `time.monotonic` counts it.
    if sys.platform != "win32" and hasattr(time, "clock_gettime"):
        for name in ("CLOCK_BOOTTIME", "CLOCK_MONOTONIC"):
            if hasattr(time, name):
                return time.clock_gettime(getattr(time, name))
    return time.monotonic()


def fsync(descriptor: int) -> None:
    """Flush a file to stable storage. macOS needs F_FULLFSYNC: its fsync leaves data in the drive's cache."""
    if sys.platform != "win32" and IS_POSIX and (full_fsync := getattr(fcntl, "F_FULLFSYNC", None)):
        try:
            fcntl.fcntl(descriptor, full_fsync)
            return
        except OSError as error:
            if error.errno not in UNSUPPORTED:
                raise
    os.fsync(descriptor)


def lock_file(descriptor: int) -> None:
    """Lock a file exclusively until the descriptor is closed. Raises BlockingIOError if it is already locked."""
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a file lock")
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


def lock_byte(descriptor: int, offset: int, *, release: bool = False) -> None:
    """Lock or unlock one byte of a file; children do not inherit the lock. Raises OSError if it is held elsewhere."""
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a file lock")
    fcntl.lockf(descriptor, fcntl.LOCK_UN if release else fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)
