"""The log file of `twistd --logfile`, made to work with logrotate."""

from __future__ import annotations

import fcntl
import os
import stat
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from twisted.logger import Logger

from znoded.process.output_queue import write_lines
from znoded.process.threads import briefly

#: The size at which the file is rotated, the same as in twistd.
ROTATE_BYTES = 1_000_000
_NOT_OPEN = -1

log = Logger()


class LogFile:
    """A rotating log file that tolerates being truncated, renamed or removed by another program.

    Rotation renames FILE to FILE.1, FILE.1 to FILE.2, and so on. Other processes may write to the same path. The
    methods can block for ever, so call them through one `OutputQueue`.
    """

    def __init__(self, path: str, rotate_bytes: int | None = None, mode: int = 0o666) -> None:
        """Open the file for appending, and create it with `mode` if it does not exist. Raises OSError.

        If opening hangs, as with a FIFO that has no reader yet, the first write opens the file.
        """
        self._rotate_bytes = rotate_bytes or ROTATE_BYTES
        self._path = os.path.abspath(path)
        self._mode = mode
        opening = briefly(lambda: self._open(mode))
        self._descriptor = opening.result() if opening.done() else _NOT_OPEN
        self._is_failing = False

    def write(self, text: str, on_progress: Callable[[], None] = lambda: None) -> None:
        """Append `text`, first reopening or rotating the file if needed. If that fails, write to the old file.

        Raises OSError if the text is lost. Only the first of consecutive failures is logged.
        """
        fault = ""
        try:
            try:
                self.reopen()
                if os.fstat(self._descriptor).st_size >= self._rotate_bytes:
                    self.rotate()
            except OSError as error:
                if self._descriptor == _NOT_OPEN:
                    raise
                fault = self.why_no_new_file(error)
            write_lines(self._descriptor, text.encode(errors="backslashreplace"), on_progress)
        except OSError as error:
            fault = f"cannot write to {self._path}: {error.strerror}; its lines are lost"
            raise
        finally:
            was_failing, self._is_failing = self._is_failing, bool(fault)
            if fault and not was_failing:
                log.error("{fault}", fault=fault)

    def why_no_new_file(self, error: OSError) -> str:
        """Return a message for the operator that says why the log file could not be reopened or rotated."""
        advice = f"check that uid {os.geteuid()} can write the file and its directory"
        return f"cannot start a new {self._path}: {error.strerror}; lines still go to the old file; {advice}"

    def rotate(self) -> bool:
        """Rotate the file, unless another process just did. Return whether a new file is now open. Raises OSError.

        A device or a symbolic link, such as /dev/stdout, is never rotated.
        """
        if self._descriptor == _NOT_OPEN:
            return self.reopen()
        with suppress(BlockingIOError), self._rotation_lock():
            if self.reopen():
                return True
            if not stat.S_ISREG(os.lstat(self._path).st_mode):
                return False
            for number in sorted(self._rotated_numbers(), reverse=True):
                os.rename(f"{self._path}.{number}", f"{self._path}.{number + 1}")
            os.rename(self._path, f"{self._path}.1")
            return self.reopen()
        return False

    @contextmanager
    def _rotation_lock(self) -> Iterator[None]:
        """Hold an exclusive flock on the file during a rotation. Raises BlockingIOError if another process holds it."""
        try:
            fcntl.flock(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise
        except OSError:
            pass  # a file system without locks
        try:
            yield
        finally:
            fcntl.flock(self._descriptor, fcntl.LOCK_UN)  # if the file was reopened, closing the old one unlocked it

    def _rotated_numbers(self) -> list[int]:
        folder, name = os.path.split(self._path)
        parts = (each.rpartition(".") for each in os.listdir(folder))
        return [int(end) for stem, _, end in parts if stem == name and end.isdecimal() and not end.startswith("0")]

    def reopen(self) -> bool:
        """Reopen the path if the file was moved or removed; return whether it was. An OSError keeps the old file."""
        if self._descriptor == _NOT_OPEN:
            self._descriptor = self._open(self._mode)
            return True
        opened = os.fstat(self._descriptor)
        with suppress(OSError):
            if os.path.samestat(os.stat(self._path), opened):
                return False
        old, self._descriptor = self._descriptor, self._open(stat.S_IMODE(opened.st_mode))
        os.close(old)
        return True

    def _open(self, mode: int) -> int:
        return os.open(self._path, os.O_WRONLY | os.O_APPEND | os.O_CREAT | os.O_CLOEXEC, mode)
