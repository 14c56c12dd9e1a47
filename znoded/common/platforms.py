"""What differs between Linux, macOS and Windows. It imports on all three."""

from __future__ import annotations

import errno
import os
import signal
import sys
import time

#: How a kernel, a file system or a sandbox says that it does not offer a call. None of them reports lost data.
UNSUPPORTED = frozenset((errno.ENOSYS, errno.EOPNOTSUPP, errno.ENOTSUP, errno.EINVAL, errno.EPERM, errno.ENOTTY))

try:
    import fcntl
except ImportError:
    IS_POSIX = False
else:
    IS_POSIX = sys.platform != "win32" and hasattr(os, "geteuid")


class UnsupportedPlatform(RuntimeError):
    """Something needs another operating system. The message is one line."""


def needs_posix(what: str) -> UnsupportedPlatform:
    """For code that compares `sys.platform` itself, so that mypy knows the platform behind it."""
    return UnsupportedPlatform(f"{what} needs Linux or macOS; on Windows, use WSL")


def require_posix(what: str) -> None:
    """Raises UnsupportedPlatform on Windows."""
    if not IS_POSIX:
        raise needs_posix(what)


def has_linux_processes() -> bool:
    """Whether /proc and Linux's own calls are there. A chroot or an emulation can have only the name."""
    has_calls = hasattr(os, "pipe2") and hasattr(signal, "sigwaitinfo")
    return IS_POSIX and sys.platform == "linux" and has_calls and os.path.isdir("/proc/self")


def needs_linux(what: str) -> UnsupportedPlatform:
    """As `needs_posix`."""
    return UnsupportedPlatform(f"{what} needs Linux, with /proc mounted")


def require_linux(what: str) -> None:
    """Raises UnsupportedPlatform on any other system."""
    if not has_linux_processes():
        raise needs_linux(what)


def elapsed_s() -> float:
    """A monotonic clock that goes on while the machine sleeps, as a session's timeout does."""
    # Linux has CLOCK_BOOTTIME for that. On macOS CLOCK_MONOTONIC counts sleep, and `time.monotonic` does not.
    # Windows has neither, and there `time.monotonic` counts it.
    if sys.platform != "win32" and hasattr(time, "clock_gettime"):
        for name in ("CLOCK_BOOTTIME", "CLOCK_MONOTONIC"):
            if hasattr(time, name):
                return time.clock_gettime(getattr(time, name))
    return time.monotonic()


def fsync(descriptor: int) -> None:
    """As `os.fsync`, which on macOS leaves the data in the drive's cache."""
    if sys.platform != "win32" and IS_POSIX and (full_fsync := getattr(fcntl, "F_FULLFSYNC", None)):
        try:
            fcntl.fcntl(descriptor, full_fsync)
            return
        except OSError as error:
            if error.errno not in UNSUPPORTED:
                raise
    os.fsync(descriptor)


def lock_file(descriptor: int) -> None:
    """Lock a file until the descriptor is closed. Raises BlockingIOError if another has the lock."""
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a file lock")
    fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)


def lock_byte(descriptor: int, offset: int, *, release: bool = False) -> None:
    """Lock one byte of a file for this process, but not for its children. Raises OSError if another has it."""
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a file lock")
    fcntl.lockf(descriptor, fcntl.LOCK_UN if release else fcntl.LOCK_EX | fcntl.LOCK_NB, 1, offset)
