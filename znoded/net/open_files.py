"""Manages the process's open file limit, so that client connections leave enough descriptors for the log."""

from __future__ import annotations

import fcntl
import os
import resource
from contextlib import suppress

#: Descriptors reserved for the log, the checkpoint, the listeners and the admin connections.
RESERVED = 128
#: The default of the kernel's per-process ceiling, `fs.nr_open`. A higher limit cannot be set.
UNLIMITED = 1 << 20
#: Fallback limits. macOS starts at 256, and rejects more than `kern.maxfilesperproc` whatever the hard limit says.
LOWER_LIMITS = (122_880, 61_440, 24_576, 10_240, 4096, 1024)
#: The number of entries to preallocate in the kernel's descriptor table (128 KB).
INITIAL_TABLE_SIZE = 1 << 14


def connection_capacity() -> int:
    """Raise the open file limit as far as allowed, and return the number of descriptors available for connections."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if hard == resource.RLIM_INFINITY:
        hard = UNLIMITED
    if soft != resource.RLIM_INFINITY and soft < hard:
        tries = [hard, *(each for each in LOWER_LIMITS if soft < each < hard)]
        hard = next((each for each in tries if _set_limit(each)), soft)
    return max(hard - RESERVED, hard // 2)  # under a very low limit, clients still get half


def _set_limit(files: int) -> bool:
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
    except (OSError, ValueError):
        return False
    return True


def grow_table() -> None:
    """Grow the kernel's descriptor table before clients connect.

    The table starts at 64 entries and doubles when full. Each doubling stalls the process's threads for about 10 ms.
    """
    soft, _hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    last = INITIAL_TABLE_SIZE if soft == resource.RLIM_INFINITY else min(INITIAL_TABLE_SIZE, soft)
    descriptor = os.open(os.devnull, os.O_RDONLY)
    with suppress(OSError):
        os.close(fcntl.fcntl(descriptor, fcntl.F_DUPFD_CLOEXEC, last - 1))
    os.close(descriptor)
