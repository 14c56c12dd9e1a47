"""The file operations that durability depends on, in one object, so that tests can record, interrupt or fail each."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence

from znoded.common.atomic_file import fsync_directory, replacing
from znoded.common.platforms import UNSUPPORTED, fsync
from znoded.jute.checksum import crc32c
from znoded.zab_raft.errors import DirectoryError, FileDamaged

_CHECKSUM_MARK = b"crc32c "


#: Only the owner may write. The group may read, for example to take backups.
FILE_MODE = 0o640
DIRECTORY_MODE = 0o750
COPY_BYTES = 1 << 20
ZEROS_BYTES = 1 << 20
#: The suffix of a file while it is written.
UNFINISHED = ".new"
#: The errors which mean that nothing is at a path.
ABSENT = (FileNotFoundError, NotADirectoryError)


class Files:
    """Thin wrappers around file system calls. Every method raises `OSError` on failure, and none retries.

    A call that the system does not support falls back to a portable one with the same guarantee.
    """

    def locate(self, path: str) -> str:
        """Return the path by which other code, such as LMDB, reaches the file that these methods know as `path`."""
        return path

    def is_lost(self, path: str) -> bool:
        """Return whether the open checkpoint `path` is known to be removed or replaced, and so cannot be reopened."""
        return False

    def is_taken(self, path: str) -> bool:
        """Return whether another server's files have appeared where `path` is, so that it must not be written."""
        return False

    def create(self, path: str) -> int:
        """Create or truncate a file, and return its descriptor, open for writing."""
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, FILE_MODE)

    def open(self, path: str) -> int:
        """Open an existing file for writing, and return its descriptor."""
        return os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def allocate(self, descriptor: int, size_bytes: int) -> None:
        """Preallocate the file's blocks, so that writes within `size_bytes` find space. New blocks read as zeros."""
        if _if_supported(os, "posix_fallocate", descriptor, 0, size_bytes) is None:
            for offset in range(os.fstat(descriptor).st_size, size_bytes, ZEROS_BYTES):
                _write_all(descriptor, bytes(min(ZEROS_BYTES, size_bytes - offset)), offset)

    def write(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        """Write all `pieces` consecutively, starting at `offset`."""
        written = _if_supported(os, "pwritev", descriptor, pieces, offset) or 0
        if written != sum(map(len, pieces)):
            # A full disk or a signal causes a short write. The next write either finishes or raises the error.
            _write_all(descriptor, b"".join(pieces)[written:], offset + written)

    def truncate(self, descriptor: int, size_bytes: int) -> None:
        """Truncate the file to `size_bytes`. The freed blocks become available once the file is synced."""
        os.ftruncate(descriptor, size_bytes)

    def sync(self, descriptor: int) -> None:
        """Flush the file's data, and the metadata needed to read it back, to the device."""
        if _if_supported(os, "fdatasync", descriptor) is None:
            fsync(descriptor)

    def write_synced(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        """Write and sync, in a single system call (RWF_DSYNC) if possible, which saves a thread wake-up.

        Older kernels and sandboxes refuse the flag, and a Python built against an old glibc, such as conda's, lacks it.
        """
        flag = getattr(os, "RWF_DSYNC", None)
        if flag and _if_supported(os, "pwritev", descriptor, pieces, offset, flag) == sum(map(len, pieces)):
            return
        self.write(descriptor, offset, pieces)
        self.sync(descriptor)

    def close(self, descriptor: int) -> None:
        """Close a file; that does not make it durable."""
        os.close(descriptor)

    def copy(self, source: str, target: str, on_copied: Callable[[int], None] = lambda size_bytes: None) -> None:
        """Copy a file and sync the copy; its name is durable only after `sync_directory`."""
        with open(source, "rb") as file:
            descriptor, offset = self.create(target), 0
            try:
                while piece := file.read(COPY_BYTES):
                    self.write(descriptor, offset, [piece])
                    offset += len(piece)
                    on_copied(len(piece))
                self.sync(descriptor)
            finally:
                self.close(descriptor)

    def rename(self, source: str, target: str) -> None:
        """Rename `source` to `target`, replacing it atomically. Durable only after `sync_directory`."""
        os.rename(source, target)

    def remove(self, path: str) -> None:
        """Remove an existing file. Durable only after `sync_directory`."""
        os.unlink(path)

    def make_directory(self, path: str) -> None:
        """Create the directory and its parents if they do not exist."""
        os.makedirs(path, mode=DIRECTORY_MODE, exist_ok=True)

    def sync_directory(self, path: str) -> None:
        """Sync a directory, so that the creation, renaming and removal of its files are durable."""
        try:
            fsync_directory(path)
        except OSError as error:
            # The parent of a mounted volume may be impossible to open or sync. If it is read-only, we changed nothing.
            if error.errno not in (errno.EACCES, *UNSUPPORTED) or os.access(path, os.W_OK):
                raise

    def replace(self, path: str, content: bytes) -> None:
        """Replace a file's content atomically and durably."""
        with replacing(self, path, path + UNFINISHED) as descriptor:
            self.write(descriptor, 0, [content])


def status_of(path: str) -> os.stat_result | None:
    """Return the status of `path`, or None if nothing is there. Raises OSError if that is unknown."""
    try:
        return os.stat(path)
    except ABSENT:
        return None


def _if_supported(module: object, name: str, *arguments: object) -> int | None:
    """Call `module.name(*arguments)`. Return its result (0 in place of None), or None if the call is unsupported."""
    call = getattr(module, name, None)
    try:
        return None if call is None else call(*arguments) or 0
    except NotImplementedError:
        return None
    except OSError as error:
        if error.errno in UNSUPPORTED:
            return None
        raise


def _write_all(descriptor: int, data: bytes, offset: int) -> None:
    while data:
        written = os.pwrite(descriptor, data, offset)
        data, offset = data[written:], offset + written


def with_checksum(text: bytes) -> bytes:
    """Return `text` with a checksum line appended, as stored in small files such as `meta`."""
    return text + _last_line(text)


def without_checksum(content: bytes, path: str) -> bytes:
    """Verify and strip the checksum line of a file's `content`. Raises FileDamaged, naming `path`, on a mismatch."""
    text, mark, _ = content.rpartition(_CHECKSUM_MARK)
    if not mark or content[len(text) :] != _last_line(text):
        raise FileDamaged(f"{path} is damaged: its checksum does not match")
    return text


def read_checked(path: str, head: bytes = b"") -> bytes | None:
    """Return a small file's text between `head` and its checksum; None if it is missing. Raises DirectoryError."""
    try:
        with open(path, "rb") as file:
            text = without_checksum(file.read(), path)
    except FileNotFoundError:
        return None
    if not text.startswith(head):
        raise DirectoryError(f"{path} has a format that this version does not know; start the version that wrote it")
    return text[len(head) :]


def _last_line(text: bytes) -> bytes:
    return _CHECKSUM_MARK + b"%08x\n" % crc32c(text)
