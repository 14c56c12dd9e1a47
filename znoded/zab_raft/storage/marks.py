"""Reads and removes the installer's marker files that permit a bootstrap; see `znoded.common.bootstrap_marks`."""

from __future__ import annotations

import os

from znoded.common.bootstrap_marks import BOOTSTRAP, FIRST_START
from znoded.zab_raft.storage.directory import DataDirectory


def marks_in(path: str) -> set[str]:
    """Return the names of the installer's empty files in `path` that permit creating a cluster. Raises OSError."""
    files = {name: os.path.join(path, name) for name in (FIRST_START, BOOTSTRAP)}
    return {name for name, file in files.items() if os.path.isfile(file) and not os.path.getsize(file)}


def remove_marks(directory: DataDirectory) -> None:
    """Durably remove the installer's files that permit creating a cluster, so they work only once. Raises OSError."""
    for name in sorted(marks_in(directory.path)):
        directory.files.remove(os.path.join(directory.path, name))
        directory.files.sync_directory(directory.path)
