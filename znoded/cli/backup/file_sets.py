"""Finds the checkpoint-and-log sets in a data directory: the current set, and older sets moved aside. Read-only."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator
from contextlib import suppress
from glob import glob
from typing import NamedTuple

from znoded.common.volume import paths_in
from znoded.zab_raft.errors import FileDamaged
from znoded.zab_raft.replica.recovery import rejoin, repair
from znoded.zab_raft.storage.checkpoint import DATA_FILE, INCREMENT_FILE
from znoded.zab_raft.storage.directory import UNFINISHED_SEED, Meta, find_meta
from znoded.zab_raft.storage.log_location import LOCATION_FILE, own_log_root, read_link
from znoded.zab_raft.storage.segment import sequence_of
from znoded.zab_raft.storage.sync_note import NOTE_FILE


class FileSet(NamedTuple):
    """A checkpoint and the log that belongs to it."""

    #: The path that identifies this set to the operator.
    place: str
    #: The directory with the set's `meta` and other small files.
    home: str
    #: The path of each file, by its name in a data directory.
    files: dict[str, str]
    #: Why the set may lack writes even if it is fully readable; empty if there is no such reason.
    doubt: str = ""
    #: The index that the log is known to have reached; 0 if unknown.
    last_index: int = 0
    is_set_aside: bool = False
    #: Whether the data directory has held other data since this set was moved aside.
    is_outdated: bool = False


def file_sets(path: str, log_dir: str | None = None) -> list[FileSet]:
    """Return each checkpoint with its log in a data directory: the current pair, then older ones that were moved aside.

    If `path` points at files that were moved aside, return only those. Raises StorageError or OSError.
    """
    path = outer = os.path.abspath(path)
    location = os.path.join(path, LOCATION_FILE)
    if not log_dir and os.path.exists(location) and not read_link(location) and not paths_in(path, ["log"]):
        raise FileDamaged(f"{location} is damaged: name the server's log.dir (dataLogDir) with --log-dir")
    if os.path.basename(outer) in repair.KEPT_FOLDERS:
        outer = os.path.dirname(os.path.dirname(outer))
    if os.path.basename(os.path.dirname(outer)) == rejoin.FOLDER:
        outer = os.path.dirname(os.path.dirname(outer))
    if outer != path:
        found = [each for each in _all_sets(outer, log_dir, path) if path in (each.place, each.home)]
        if found:
            return found
    return _all_sets(path, log_dir, path)


def is_server_directory(path: str) -> bool:
    """Return whether `path` has a server's files, even without `meta`. An unfinished restore's files do not count."""
    if os.path.exists(os.path.join(path, "meta")):
        return True
    if not os.path.isdir(path) or os.path.exists(os.path.join(path, UNFINISHED_SEED)):
        return False
    return bool(_all_sets(path, None, path))


def original_of(path: str, log_dir: str) -> str | None:
    """If `path` is a copy of a data directory that still keeps its log in `log_dir`, return that original."""
    owner = read_link(os.path.join(log_dir, "znoded", "owner"))
    if owner is None or owner.path == os.path.realpath(path):
        return None
    return owner.path if os.path.exists(os.path.join(owner.path, LOCATION_FILE)) else None


def meta_if_intact(path: str) -> Meta | None:
    """Read a directory's `meta`; None if missing or damaged. Raises DirectoryError for a newer format, or OSError."""
    with suppress(FileDamaged):
        return find_meta(path)
    return None


def _all_sets(path: str, log_dir: str | None, named: str) -> list[FileSet]:
    root = os.path.join(log_dir, "znoded") if log_dir else own_log_root(path, None)
    roots = [root, *_replaced_dirs(root)] if root else []
    sets = list(_sets_of(path, roots))
    for home in filter(os.path.isdir, [*_replaced_dirs(path), *_numbered_dirs(path, "unused-seed-")]):
        for each in _sets_of(home, roots):
            doubt = f"only files that were set aside earlier have data{each.doubt and '; '}{each.doubt}"
            sets.append(each if home == named else each._replace(doubt=doubt, is_set_aside=True, is_outdated=True))
    return [each for each in sets if each.files]


def _replaced_dirs(path: str) -> list[str]:
    folder = os.path.join(path, rejoin.FOLDER)
    partial, latest, first = (os.path.join(folder, name) for name in ("partial", "latest", "first"))
    return [partial, latest, *_numbered_dirs(folder, rejoin.EARLIER), first]


def _numbered_dirs(folder: str, prefix: str) -> list[str]:
    names = sorted(glob(f"{prefix}*", root_dir=folder), key=lambda name: (len(name), name), reverse=True)
    return [os.path.join(folder, name) for name in names]


def _sets_of(home: str, roots: list[str]) -> Iterator[FileSet]:
    """Yield the checkpoint and log of the data directory `home`, then the older ones that repairs have moved aside."""
    meta, due = meta_if_intact(home), None
    with suppress(FileDamaged):
        due = repair.read_repair(home, meta.cell) if meta else None
    log_root, doubt = _log_root(home, meta, roots)
    state, log = _part_path(home, "state"), _part_path(log_root, "log")
    own = _files(state, log)
    is_moving = due is not None and due.stage is repair.Stage.DISCARDING
    if not is_moving:
        yield FileSet(home, home, own, doubt)
    for folder in repair.KEPT_FOLDERS:
        files = _files(os.path.join(state, folder), os.path.join(log, folder))
        if is_moving and folder == repair.SET_ASIDE:
            files = own | files
        why = f"a repair has set the files aside{f', since {due.reason}' if due else ''}"
        if f"log/{NOTE_FILE}" not in own | files:
            why = ""  # up to version 0.6, operators accepted the loss by deleting this file
        place = os.path.join(home, "state", folder)
        yield FileSet(place, home, files, doubt or why, due.promises.floor.index if due else 0, is_set_aside=True)


def _log_root(home: str, meta: Meta | None, roots: list[str]) -> tuple[str, str]:
    """Find the directory with the `log` folder of the data directory `home`: one of `roots`, or else `home` itself.

    Also return a warning, normally empty, if the log was not found or may be the wrong one.
    """
    if paths_in(home, ["log"]):
        return home, ""
    location = read_link(os.path.join(home, LOCATION_FILE))
    owners = {root: owner for root in roots if (owner := read_link(os.path.join(root, "owner")))}
    owner = owners.get(roots[0]) if roots else None
    if location is None:  # there is no log.dir, or the file is lost
        is_of_predecessor = meta and not meta.initialised and paths_in(home, ["state"])
        is_its_log = owner and owner.path == os.path.realpath(home) and not is_of_predecessor
        return roots[0] if is_its_log else home, ""
    if root := next((root for root in owners if owners[root].id == location.id), None):
        return root, ""
    if owner is None and roots and roots[0] == os.path.join(location.path, "znoded") and paths_in(roots[0], ["log"]):
        return roots[0], f"{roots[0]}/owner is missing or damaged, so nothing proves that this log is the right one"
    why = f"its log was in log.dir, {location.path}: mount that, or give its copy to `znoded restore --log-dir`"
    if owner:
        why = f"{os.path.dirname(roots[0])} holds the log of another member or cluster ({owner.path}); {why}"
    return home, why


def _part_path(home: str, part: str) -> str:
    """Return the path of the `state` or `log` folder (`part`) of `home`, a current or moved-aside data directory.

    That is `home/part`, unless the folder is on a separate volume and was moved aside into a hidden folder there.
    """
    folder, name = os.path.split(home)
    hidden = os.path.join(os.path.dirname(folder), part, f".{os.path.basename(folder)}", name)
    return hidden if os.path.isdir(hidden) and not paths_in(home, [part]) else os.path.join(home, part)


def _files(state: str, log: str) -> dict[str, str]:
    def listed(part: str, folder: str, counts: Callable[[str], bool]) -> dict[str, str]:
        names = filter(counts, os.listdir(folder)) if os.path.isdir(folder) else ()
        return {f"{part}/{name}": os.path.join(folder, name) for name in names}

    checkpoint = listed("state", state, lambda name: name in (DATA_FILE, INCREMENT_FILE))
    return checkpoint | listed("log", log, lambda name: name == NOTE_FILE or sequence_of(name) is not None)
