"""Finds data in a path's parent or child directories, so that a path one level off does not start an empty tree."""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from contextlib import suppress

from znoded.common.volume import contents_of
from znoded.zab_raft.errors import DirectoryError, FileDamaged
from znoded.zab_raft.replica.machine import OfflineMachine
from znoded.zab_raft.replica.startup.decision import Kind
from znoded.zab_raft.replica.startup.facts import kind_of
from znoded.zab_raft.replica.startup.unused import is_unused_at
from znoded.zab_raft.storage.directory import find_meta

#: The names of backups that a member makes in or beside its directory. Its other copies are two levels down.
_OWN_COPY = re.compile(r"unused-seed-[0-9]+|(.+\.)?backup-[0-9a-f]+")


def neighbours(path: str) -> list[str]:
    """Return those of the parent and direct children of `path` that are znoded data directories and may hold data."""
    path, real_path = os.path.abspath(path), os.path.realpath(path)
    places = {os.path.dirname(path), os.path.dirname(real_path)}
    with suppress(OSError):
        places.update(os.path.join(path, name) for name in contents_of(path) if not _OWN_COPY.fullmatch(name))
    return [each for each in sorted(places) if _may_hold_data(each) and os.path.realpath(each) != real_path]


def neighbour_error(path: str, new_machine: Callable[[], OfflineMachine]) -> str:
    """Return an error message if a parent or child of `path` is a data directory with writes or votes; else ""."""
    found = next((each for each in neighbours(path) if not is_unused_at(each, new_machine())), "")
    return found and (
        f"{found} is a data directory, so no second one is begun in {path}, one level away. To use its data, set "
        f"data_dir (dataDir, --data-dir) to {found}; otherwise move that data away, or name a directory elsewhere"
    )


def check_neighbours(path: str, new_machine: Callable[[], OfflineMachine]) -> None:
    """Raise DirectoryError if a parent or child of `path` is a data directory with writes or votes. For imports."""
    if why := neighbour_error(path, new_machine):
        raise DirectoryError(why)


def _may_hold_data(path: str) -> bool:
    try:
        return kind_of(path, find_meta(path)) not in (Kind.UNKNOWN, Kind.EMPTY, Kind.DISCARDED)
    except (FileDamaged, OSError):
        return False
    except DirectoryError:
        return True  # written by a later version
