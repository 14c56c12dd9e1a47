"""The interface of backup stores, the naming of backup files, and a store in a local directory. All I/O blocks."""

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
    """The fields of a backup's file name. One cluster's backups sort by zxid, so clock skew cannot reorder them."""

    cell: str
    zxid: int
    time_s: int
    is_encrypted: bool

    @property
    def name(self) -> str:
        time = datetime.fromtimestamp(self.time_s, UTC).strftime(_TIME)
        return f"znoded-{time}-{self.cell}-{self.zxid:x}.backup{'.age' * self.is_encrypted}"


def backups_among(names: Iterable[str]) -> list[Stored]:
    """Parse file names into backups, sorted by cluster and then oldest first. Ignores names of other files."""
    found = []
    for match in filter(None, map(_NAME.fullmatch, names)):
        with suppress(ValueError):
            time_s = int(datetime.strptime(match[1], _TIME).replace(tzinfo=UTC).timestamp())
            found.append(Stored(match[2], int(match[3], 16), time_s, bool(match[4])))
    return sorted(found)


class Store(Protocol):
    """A place that holds backups: a directory, or a prefix in a bucket. Methods raise BackupError or OSError."""

    def location_of(self, name: str) -> str:
        """Return the path or URL of a backup."""

    def names(self) -> list[str]:
        """Return the names of all files in the store, including those that are not backups."""

    def put(self, name: str, content: BinaryIO) -> None:
        """Store `content` under `name`, atomically and durably. Errors from reading `content` propagate."""

    def open(self, name: str) -> tuple[Source, int]:
        """Open a backup for reading, and return the stream and its size in bytes."""

    def delete(self, name: str) -> None: ...

    def drop_unfinished(self, cell: str) -> None:
        """Remove partial backups left by members of this cluster that were killed while writing."""


def is_of_cell(name: str, cell: str) -> bool:
    return any(backup.cell == cell for backup in backups_among([name]))


class DirectoryStore:
    """A backup store in a local directory, which is created on the first write."""

    def __init__(self, path: str) -> None:
        self._path = path

    def location_of(self, name: str) -> str:
        return os.path.join(self._path, name)

    def names(self) -> list[str]:
        return os.listdir(self._path) if os.path.lexists(self._path) else []

    def put(self, name: str, content: BinaryIO) -> None:
        os.makedirs(self._path, DIRECTORY_MODE, exist_ok=True)
        with atomic_file(self.location_of(name), FILE_MODE, temporary=self.location_of(name + _PARTIAL)) as file:
            copyfileobj(content, file)

    def open(self, name: str) -> tuple[Source, int]:
        path = self.location_of(name)
        return open(path, "rb"), os.path.getsize(path)

    def delete(self, name: str) -> None:
        with suppress(FileNotFoundError):
            os.unlink(self.location_of(name))

    def drop_unfinished(self, cell: str) -> None:
        for name in self.names():
            if name.endswith(_PARTIAL) and is_of_cell(name.removesuffix(_PARTIAL), cell):
                self.delete(name)
