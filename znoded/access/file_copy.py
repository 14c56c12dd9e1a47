"""Keeps a file in memory for a library that takes only a path, and opens it at each use."""

from __future__ import annotations

import os
import sys
from functools import cache, partial

from znoded.common.input_files import MAX_STORE_BYTES, read_bytes
from znoded.common.platforms import has_linux_processes
from znoded.net.blocking import BlockingCall, uses_threads, wait_at_start


def copy_of(path: str) -> str:
    """Return the path of an up-to-date copy of a file, or of the last copy while the file hangs. Raises OSError.

    Only a server on Linux makes a copy. Elsewhere the result is `path`.
    """
    return _copy(path).refresh() if uses_threads() else path


class _Copy:
    """An anonymous file in memory, whose path stays the same when its content is replaced."""

    def __init__(self, path: str) -> None:
        self._path = path
        self._content = wait_at_start(path, read := partial(read_bytes, path, MAX_STORE_BYTES))
        self._descriptor = _in_memory(self._content)
        self._read = BlockingCall(path, read)
        self._read.poll()

    def refresh(self) -> str:
        if self._descriptor is None:
            return self._path
        try:
            content = self._read.latest()
        except TimeoutError:
            content = self._content
        if content != self._content and (new := _in_memory(content)) is not None:
            os.dup2(new, self._descriptor, inheritable=False)
            os.close(new)
            self._content = content
        return f"/proc/self/fd/{self._descriptor}"


_copy = cache(_Copy)


def _in_memory(content: bytes) -> int | None:
    """Return the descriptor of a new file in memory, or None if the system cannot make one or open it by a path."""
    if sys.platform != "linux" or not has_linux_processes():
        return None
    try:
        with open(os.memfd_create("znoded"), "wb") as file:
            file.write(content)
            return os.dup(file.fileno())
    except (AttributeError, OSError):
        return None
