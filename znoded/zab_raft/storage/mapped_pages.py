"""Takes the pages of a memory-mapped file out of the process's resident memory. They stay in the page cache."""

from __future__ import annotations

import mmap
import os
from contextlib import suppress


def release_mapped_pages(path: str) -> None:
    """Release the pages of this process's read-only maps of the file `path`. Does nothing without /proc or ctypes.

    The caller must keep the file mapped meanwhile: the same advice would erase other memory at that address.
    """
    name = os.fsencode(os.path.realpath(path))
    with suppress(ImportError, OSError):
        import ctypes

        with open("/proc/self/maps", "rb") as maps:
            lines = [line.rstrip(b"\n").split(maxsplit=5) for line in maps]
        for addresses, permissions, *rest in lines:
            if permissions == b"r--s" and rest[-1] == name:
                start, end = (int(each, 16) for each in addresses.split(b"-"))
                ctypes.CDLL(None).madvise(ctypes.c_void_p(start), ctypes.c_size_t(end - start), mmap.MADV_DONTNEED)
