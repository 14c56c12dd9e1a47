"""The file operations that durability rests on, in one object, so that a test can record, cut and fail each of them."""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Sequence

from znoded.common.atomic_file import fsync_directory, replacing
from znoded.common.platforms import UNSUPPORTED, fsync
from znoded.jute.checksum import crc32c
from znoded.zab_raft.errors import FileDamaged

_CHECKSUM_MARK = b"crc32c "


#: The owner alone changes anything; its group, such as that of backups, may read.
FILE_MODE = 0o640
DIRECTORY_MODE = 0o750
COPY_BYTES = 1 << 20
ZEROS_BYTES = 1 << 20
#: The suffix of a file while it is written.
UNFINISHED = ".new"


class Files:
    """Every method raises `OSError` when the operation failed; none of them retries.

    A call that the system lacks or refuses is replaced by a portable one with the same guarantee.
    """

    def create(self, path: str) -> int:
        """Make an empty file, in the place of whatever had that name, and return its descriptor, open for writing."""
        return os.open(path, os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_CLOEXEC, FILE_MODE)

    def open(self, path: str) -> int:
        """The descriptor of a file that is there, open for writing."""
        return os.open(path, os.O_RDWR | os.O_CLOEXEC)

    def allocate(self, descriptor: int, size_bytes: int) -> None:
        """Reserve the file's blocks, so that writing within `size_bytes` meets no full disk; they read as zeros."""
        if _if_supported(os, "posix_fallocate", descriptor, 0, size_bytes) is None:
            for offset in range(os.fstat(descriptor).st_size, size_bytes, ZEROS_BYTES):
                _write_all(descriptor, bytes(min(ZEROS_BYTES, size_bytes - offset)), offset)

    def write(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        """Write all pieces, one behind the other, from `offset` on."""
        written = _if_supported(os, "pwritev", descriptor, pieces, offset) or 0
        if written != sum(map(len, pieces)):
            # The kernel stops short at a full disk or a signal; the second write gives the reason or the rest.
            _write_all(descriptor, b"".join(pieces)[written:], offset + written)

    def truncate(self, descriptor: int, size_bytes: int) -> None:
        """Give back the file's blocks behind its first bytes; others can have them once it is synced."""
        os.ftruncate(descriptor, size_bytes)

    def sync(self, descriptor: int) -> None:
        """Return when the file's data, and the metadata needed to read it back, is on the device."""
        if _if_supported(os, "fdatasync", descriptor) is None:
            fsync(descriptor)

    def write_synced(self, descriptor: int, offset: int, pieces: Sequence[bytes]) -> None:
        """`write`, then `sync`. Where the kernel does both in one call, the caller's thread is woken once less.

        Older kernels and sandboxes refuse that, and a Python built against an old glibc, as conda's is, cannot ask.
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
        """Put `source` atomically in the place of `target`; durable only after `sync_directory`."""
        os.rename(source, target)

    def remove(self, path: str) -> None:
        """Remove a file that is there; durable only after `sync_directory`."""
        os.unlink(path)

    def make_directory(self, path: str) -> None:
        """Make the directory unless it is there."""
        os.makedirs(path, mode=DIRECTORY_MODE, exist_ok=True)

    def sync_directory(self, path: str) -> None:
        """Return when the names in the directory (files made, renamed, removed) are on the device."""
        try:
            fsync_directory(path)
        except OSError as error:
            # Above a mounted volume lies a directory that we cannot have changed, and may be unable to open or sync.
            if error.errno not in (errno.EACCES, *UNSUPPORTED) or os.access(path, os.W_OK):
                raise

    def replace(self, path: str, content: bytes) -> None:
        """Replace a file's content durably; a crash leaves the old one or the new one, whole."""
        with replacing(self, path, path + UNFINISHED) as descriptor:
            self.write(descriptor, 0, [content])


def _if_supported(module: object, name: str, *arguments: object) -> int | None:
    """The result of a system call, 0 if it has none; None if the system lacks or refuses the call."""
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
    """The content of a small file, such as `meta`, that holds `text`: its lines, and one with their checksum."""
    return text + _last_line(text)


def without_checksum(content: bytes, path: str) -> bytes:
    """The text of the file `path`, which has this content. Raises FileDamaged if it is damaged."""
    text, mark, _ = content.rpartition(_CHECKSUM_MARK)
    if not mark or content[len(text) :] != _last_line(text):
        raise FileDamaged(f"{path} is damaged: its checksum does not match")
    return text


def _last_line(text: bytes) -> bytes:
    return _CHECKSUM_MARK + b"%08x\n" % crc32c(text)
