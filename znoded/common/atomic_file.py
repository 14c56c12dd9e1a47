"""Atomic file replacement: after a crash, the file has either all of its old content or all of its new content."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO, NamedTuple, Protocol

from znoded.common.platforms import IS_POSIX, UNSUPPORTED, fsync


class FileOperations(Protocol):
    """The file system calls that `replacing` needs. Raft's storage passes its `Files`, where tests inject faults."""

    def create(self, path: str) -> int: ...
    def sync(self, descriptor: int) -> None: ...
    def close(self, descriptor: int) -> None: ...
    def rename(self, source: str, target: str) -> None: ...
    def remove(self, path: str) -> None: ...
    def sync_directory(self, path: str) -> None: ...


@contextmanager
def replacing(files: FileOperations, path: str, temporary: str) -> Iterator[int]:
    """Create `temporary` and yield its descriptor. On success, fsync and rename it to `path`; on error, remove it."""
    descriptor = files.create(temporary)
    try:
        try:
            yield descriptor
            files.sync(descriptor)
        finally:
            files.close(descriptor)
        files.rename(temporary, path)
    except BaseException:
        with suppress(OSError):
            files.remove(temporary)
        raise
    files.sync_directory(os.path.dirname(path))


@contextmanager
def atomic_file(path: str | os.PathLike[str], mode: int = 0o600, *, temporary: str = "") -> Iterator[BinaryIO]:
    """Yield a file that atomically replaces `path` if the block succeeds. For files outside Raft's storage.

    It is created with `mode`, less the umask. A symbolic link at `path` is replaced, not followed. Raises OSError.
    """
    temporary = temporary or os.path.join(os.path.dirname(path), f".znoded-{os.urandom(8).hex()}")
    with (
        replacing(_PortableFiles(mode), os.fspath(path), temporary) as descriptor,
        open(descriptor, "wb", closefd=False) as file,
    ):
        yield file


class _PortableFiles(NamedTuple):
    """The file operations of an atomic write, made to work on Windows and where a directory cannot be fsynced."""

    mode: int

    def create(self, path: str) -> int:
        return os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | getattr(os, "O_BINARY", 0), self.mode)

    def sync(self, descriptor: int) -> None:
        fsync(descriptor)

    def close(self, descriptor: int) -> None:
        os.close(descriptor)

    def rename(self, source: str, target: str) -> None:
        os.replace(source, target)

    def remove(self, path: str) -> None:
        os.unlink(path)

    def sync_directory(self, path: str) -> None:
        """Fsync a directory if possible. Windows, write-only directories and some network file systems refuse."""
        try:
            if IS_POSIX:
                fsync_directory(path or os.curdir)
        except OSError as error:
            if error.errno not in (errno.EACCES, errno.EBADF, *UNSUPPORTED):
                raise


def fsync_directory(path: str) -> None:
    """Fsync a directory, so that its entries are durable. Raises OSError."""
    descriptor = os.open(path, os.O_RDONLY | getattr(os, "O_DIRECTORY", 0))
    try:
        fsync(descriptor)
    finally:
        os.close(descriptor)
