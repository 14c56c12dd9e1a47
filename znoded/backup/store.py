"""Where scheduled backups are kept, and what they are called there. Everything here blocks."""

from __future__ import annotations

import os
import re
from collections.abc import Iterable
from contextlib import suppress
from datetime import UTC, datetime
from shutil import copyfileobj
from typing import BinaryIO, NamedTuple, Protocol

from znoded.common.atomic_file import atomic_file
from znoded.zab_raft.storage.files import DIRECTORY_MODE, FILE_MODE

_TIME = "%Y%m%dT%H%M%SZ"
_NAME = re.compile(r"znoded-([0-9]{8}T[0-9]{6}Z)-([0-9a-f]{8})-([0-9a-f]{1,16})\.backup(\.age)?")
_PARTIAL = ".partial"
CELL_DIGITS = 8


class BackupError(Exception):
    """A backup cannot be stored or read. The message names the cause."""


class Source(Protocol):
    def read(self, count: int, /) -> bytes: ...

    def close(self) -> None: ...


class Stored(NamedTuple):
    """A backup, as its name tells. Those of one cell sort by age, whatever the members' clocks said."""

    cell: str
    zxid: int
    time_s: int
    is_encrypted: bool

    @property
    def name(self) -> str:
        time = datetime.fromtimestamp(self.time_s, UTC).strftime(_TIME)
        return f"znoded-{time}-{self.cell}-{self.zxid:x}.backup{'.age' * self.is_encrypted}"


def backups_among(names: Iterable[str]) -> list[Stored]:
    """The oldest first, by cell. Any other name is somebody else's file."""
    found = []
    for match in filter(None, map(_NAME.fullmatch, names)):
        with suppress(ValueError):
            time_s = int(datetime.strptime(match[1], _TIME).replace(tzinfo=UTC).timestamp())
            found.append(Stored(match[2], int(match[3], 16), time_s, bool(match[4])))
    return sorted(found)


class Store(Protocol):
    """A directory or a prefix in a bucket. Every method raises BackupError or OSError."""

    def place_of(self, name: str) -> str:
        """The path or URL of a backup."""

    def names(self) -> list[str]:
        """Of all that is there."""

    def put(self, name: str, content: BinaryIO) -> None:
        """The name appears, whole and durable, if and when this returns. Also raises what reading `content` does."""

    def open(self, name: str) -> tuple[Source, int]:
        """A backup and its size in bytes."""

    def delete(self, name: str) -> None: ...

    def drop_unfinished(self, cell: str) -> None:
        """Remove what members of this cell left that were killed while they wrote."""


def is_of_cell(name: str, cell: str) -> bool:
    return any(backup.cell == cell for backup in backups_among([name]))


class DirectoryStore:
    """A directory, which is made at the first write."""

    def __init__(self, path: str) -> None:
        self._path = path

    def place_of(self, name: str) -> str:
        return os.path.join(self._path, name)

    def names(self) -> list[str]:
        return os.listdir(self._path) if os.path.lexists(self._path) else []

    def put(self, name: str, content: BinaryIO) -> None:
        os.makedirs(self._path, DIRECTORY_MODE, exist_ok=True)
        with atomic_file(self.place_of(name), FILE_MODE, temporary=self.place_of(name + _PARTIAL)) as file:
            copyfileobj(content, file)

    def open(self, name: str) -> tuple[Source, int]:
        path = self.place_of(name)
        return open(path, "rb"), os.path.getsize(path)

    def delete(self, name: str) -> None:
        with suppress(FileNotFoundError):
            os.unlink(self.place_of(name))

    def drop_unfinished(self, cell: str) -> None:
        for name in self.names():
            if name.endswith(_PARTIAL) and is_of_cell(name.removesuffix(_PARTIAL), cell):
                self.delete(name)
