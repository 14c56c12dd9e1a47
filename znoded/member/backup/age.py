"""Encrypts and decrypts backups in the age format (age-encryption.org) with pyrage, so `age --decrypt` works too."""

from __future__ import annotations

import io
import os
import re
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, BinaryIO

import pyrage

from znoded.common.input_files import read_text
from znoded.member.backup.store import BackupError

Read = Callable[[int], bytes]

#: Enough for 10,000 recipients. pyrage parses headers in quadratic time, so a longer header is rejected beforehand.
MAX_HEADER_BYTES = 1 << 20
_HEADER_END = re.compile(rb"\n--- .{43}\n")


class _File:
    """Wraps a read or write function as a file for pyrage. Saves any exception, which pyrage would hide, in `error`."""

    def __init__(self, call: Callable[[Any], Any]) -> None:
        self.error: BaseException | None = None
        self._call = call

    def read(self, argument: Any) -> Any:
        if self.error is not None:
            raise self.error
        try:
            return self._call(argument)
        except BaseException as error:
            self.error = error
            raise

    write = read

    def flush(self) -> None:
        """Do nothing, since writes are not buffered."""


def recipients_of(keys: Sequence[str]) -> list[Any]:
    """Parse age public keys into pyrage recipients. Raises BackupError for an invalid key."""
    try:
        return [pyrage.x25519.Recipient.from_str(key) for key in keys]
    except pyrage.RecipientError as error:
        raise BackupError(f"backup.age_recipients has an invalid age public key ({error})") from error


class _Output(io.RawIOBase):
    """A readable stream of the output of a pyrage call that runs in a thread. Raises the call's error at EOF."""

    def __init__(self, call: Callable[..., None], read: Read, keys: list[Any]) -> None:
        read_end, write_end = os.pipe()
        self._pipe = io.FileIO(read_end)
        self._error: BaseException | None = None

        def pump() -> None:
            with suppress(BrokenPipeError), open(write_end, "wb") as pipe:
                try:
                    _run(call, read, pipe, keys)
                except BaseException as error:
                    self._error = error

        threading.Thread(target=pump, daemon=True).start()

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        count = self._pipe.readinto(buffer)
        if not count and self._error:
            raise self._error
        return count

    def close(self) -> None:
        self._pipe.close()
        super().close()


def encrypted(read: Read, recipients: list[Any]) -> BinaryIO:
    """Return a stream, which the caller must close, that encrypts the data from `read`. Read errors propagate."""
    return io.BufferedReader(_Output(pyrage.encrypt_io, read, recipients))


@contextmanager
def decrypting(read: Read, key_file: str) -> Iterator[Read]:
    """Yield a function that reads decrypted data from `read`. Raises BackupError for a wrong key or corruption."""
    identities, head = _identities(key_file), io.BytesIO(read(MAX_HEADER_BYTES))
    if not _HEADER_END.search(head.getvalue()):
        raise BackupError(f"it is truncated or damaged: its age header does not end within {MAX_HEADER_BYTES} bytes")
    with io.BufferedReader(_Output(pyrage.decrypt_io, lambda n: head.read(n) or read(n), identities)) as plain:

        def read_plain(count: int) -> bytes:
            try:
                return plain.read(count)
            except (pyrage.DecryptError, BackupError, OSError) as error:
                raise BackupError(f"cannot decrypt it with {key_file}: {error}") from error

        yield read_plain


def _run(call: Callable[..., None], read: Read, sink: BinaryIO, keys: list[Any]) -> None:
    reader, writer = _File(read), _File(sink.write)
    try:
        call(reader, writer, keys)
    finally:  # even after a success: pyrage does not report a failure of its last write
        if error := reader.error or writer.error:
            raise error


def _identities(key_file: str) -> list[Any]:
    try:
        lines = [line.strip() for line in read_text(key_file).splitlines()]
    except OSError as error:
        raise BackupError(f"{key_file} cannot be read: {error.strerror}") from error
    try:
        if keys := [pyrage.x25519.Identity.from_str(line) for line in lines if line and not line.startswith("#")]:
            return keys
    except pyrage.IdentityError:
        pass
    raise BackupError(f"{key_file} is not a key file of age-keygen: its lines begin with AGE-SECRET-KEY-1 or #")
