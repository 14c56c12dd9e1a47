"""Tells cheaply whether anything has changed in some folders, by the identity, size and times of their files."""

from __future__ import annotations

import os
from collections.abc import Iterable


class FileStamps:
    """The status of some folders, and of the regular files in them, at one moment. All methods block."""

    def __init__(self, folders: Iterable[str]) -> None:
        """Raises OSError."""
        self._stamps: dict[str, tuple[int, ...]] = {}
        for folder in folders:
            self._stamps[folder] = _stamp(folder)  # first, so that a file which the listing misses is a change
            with os.scandir(folder) as entries:
                self._stamps |= {
                    each.path: _stamp(each.path) for each in entries if each.is_file(follow_symlinks=False)
                }

    def are_current(self) -> bool:
        """Return whether each path still leads to the same folder or file, and none of them was changed."""
        try:
            return list(map(_stamp, self._stamps)) == list(self._stamps.values())
        except OSError:
            return False


def _stamp(path: str) -> tuple[int, ...]:
    status = os.stat(path)
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
