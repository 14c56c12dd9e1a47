"""Writes znodes as files, for `znoded dump --directory`. Here a name is a path below the directory, such as /a/b."""

from __future__ import annotations

import os
import re
import shutil
import sys
from collections.abc import Collection
from contextlib import ExitStack, suppress
from hashlib import sha256
from pathlib import Path
from tempfile import NamedTemporaryFile
from typing import NamedTuple
from unicodedata import normalize

from kazoo.security import OPEN_ACL_UNSAFE

from znoded.cli.retries import Retrier
from znoded.cli.subtree.kinds import kind_text
from znoded.cli.subtree.paths import child_path, parent_path, with_ancestors
from znoded.cli.subtree.plan import State, stat_of, without_subtrees
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.znodes.source_directory import (
    DENIED,
    EXCLUDED,
    NULL,
    PARTIAL,
    RECORD,
    Record,
    read_record,
    record_bytes,
)
from znoded.common.acls import has_no_other_readers
from znoded.common.atomic_file import atomic_file
from znoded.common.platforms import IS_POSIX, UnsupportedPlatform, lock_file

#: These stand in place of a checksum. OTHER is a link, a special file, or a file that does not concern the dump.
DIRECTORY, OTHER = "directory", "other"
MAX_NAME_BYTES, MAX_PATH_BYTES = 255, 4000 if sys.platform == "linux" else 1000
_SPECIAL_NAMES = ".git", "..data", RECORD, PARTIAL
_NOT_ON_WINDOWS = re.compile(r'(?i)[\\:*?"<>|]|[. ]$|^(con|prn|aux|nul|com\d|lpt\d)(\.|$)')


class Directory(NamedTuple):
    """What a directory holds, as far as it concerns the dump."""

    #: Name -> a file's checksum, DIRECTORY or OTHER.
    found: dict[str, str]
    #: The files that others than their owner can access.
    shared: set[str]
    record: Record


class FilePlan(NamedTuple):
    """The steps that make a directory equal to a subtree. A name to write that is not in `values` is a directory."""

    delete: list[str]
    write: list[str]
    values: dict[str, bytes | None]
    private: set[str]
    #: The names that are left out or left alone, each with the reason.
    leave: list[tuple[str, str]]
    record: Record
    #: Those in `leave` that are written, but without their value or their kind.
    lost: list[str]


def plan_files(
    znodes: State, excluded: set[str], directory: Directory, prunable: set[str], secret: set[str], origin: str
) -> FilePlan:
    """Plan the file changes of a dump from `origin`, a cluster and path. Names in `secret` get private files."""
    found, shared, old = directory
    stored = {name: znode for name, znode in znodes.items() if znode.stat and not znode.stat.ephemeral_owner}
    leave = {name: "ephemeral" if znodes[name].stat else "unreadable" for name in znodes if name not in stored}
    parents, wanted, private = {"/", *map(parent_path, stored)}, dict[str, str](), set(secret)
    for name, znode in stored.items():
        is_empty_directory = not znode.value and (stat_of(znode).num_children or found.get(name) == DIRECTORY)
        wanted[name] = DIRECTORY if name in parents or is_empty_directory else sha256(znode.value or b"").hexdigest()
        if parent_path(name) in private or not has_no_other_readers(OPEN_ACL_UNSAFE, znode.acl):
            private.add(name)
    values = {name: stored[name].value for name in wanted if wanted[name] != DIRECTORY}

    # Only what this origin wrote, and nobody has edited, may go. A directory stays if anything in it does.
    stale = {name for name in without_subtrees(found, leave) if name in prunable and name not in wanted}
    of_other_kind = {name for name in wanted.keys() & found if (found[name] == DIRECTORY) == (name in values)}
    unwanted = {name for name in stale | (of_other_kind & prunable) if (origin, found[name], name) in old}
    unwanted |= {name for name in found if name.endswith(f"/{PARTIAL}")}
    staying = {name: found[name] for name in with_ancestors(found.keys() - unwanted)}
    for name in wanted:
        if name in staying and (name in of_other_kind or found[name] == OTHER):
            advice = "move it away or --exclude the znode; --prune deletes the files of earlier dumps"
            raise Refusal(f"{stored[name].path}: a link or another kind of file is in its place", advice)
    write = sorted({name for name in wanted if wanted[name] != staying.get(name)} | (private & shared & values.keys()))
    leave |= {
        name: "edited since, or dumped from another path or cluster"
        for _, mark, name in old
        if mark != EXCLUDED and name in stale and name in staying
    }
    lost = {name: f"the kind of {kind_text(each.kind)}" for name, each in stored.items() if each.kind is not None}
    lost |= {name: "the value of a directory" for name in wanted if name not in values and stored[name].value}

    still_true = {*(staying | wanted).items(), *((name, NULL) for name in staying if name not in wanted)}
    record = {(by, mark, name) for by, mark, name in old if (name, mark) in still_true}
    written_before = {name for by, _, name in old if by == origin and name in values}
    record |= {(origin, wanted[name], name) for name in written_before.union(write)}
    record |= {(origin, DENIED, name) for name in znodes if not znodes[name].stat}
    record |= {(origin, EXCLUDED, name) for name in excluded}
    record |= {(origin, NULL, name) for name, value in values.items() if value is None}
    delete = sorted(found.keys() - staying)[::-1]
    return FilePlan(delete, write, values, private, sorted((leave | lost).items()), record, list(lost))


def scan_directory(top: str, znodes: State) -> Directory:
    """Look at the names of `znodes` and of earlier dumps in `top`, following no link. Raises Refusal or OSError."""
    record = read_record(top)
    names = {*znodes, f"/{RECORD}", *with_ancestors(name for _, mark, name in record or () if mark != EXCLUDED)}
    found, shared, directories = {"/": DIRECTORY}, set[str](), ["/"] if os.path.lexists(top) else []
    for parent in directories:
        for entry in list(os.scandir(Path(top + parent))):
            found[name := child_path(parent, entry.name)] = OTHER
            if name in names and entry.is_file(follow_symlinks=False):
                found[name] = sha256(Path(entry).read_bytes()).hexdigest()
                shared.update([name] if IS_POSIX and entry.stat().st_mode & 0o077 else [])
            elif name in names and entry.is_dir() and os.path.realpath(entry) == entry.path:
                found[name] = DIRECTORY
                directories.append(name)
    if f"/{RECORD}" in found and (record is None or found[f"/{RECORD}"] == OTHER):
        raise Refusal(f"{top}/{RECORD} is not the record of a dump", "move it away")
    _require_file_names(top, znodes, found)
    return Directory(found, shared, record or set())


def _require_file_names(top: str, znodes: State, found: Collection[str]) -> None:
    spellings, advice = {normalize("NFD", name).casefold(): Path(name).name for name in found}, "--exclude skips it"
    for name, znode in znodes.items():
        if not znode.stat or znode.stat.ephemeral_owner:
            continue
        last = name.rpartition("/")[2]
        is_long = len(os.fsencode(last)) > MAX_NAME_BYTES or len(os.fsencode(top + name)) > MAX_PATH_BYTES
        if is_long or last.casefold() in _SPECIAL_NAMES or (not IS_POSIX and _NOT_ON_WINDOWS.search(last)):
            raise Refusal(f"{znode.path}: that name is {'too long' if is_long else 'reserved'} for a file", advice)
        if name not in found and (twin := spellings.setdefault(normalize("NFD", name).casefold(), last)) != last:
            with NamedTemporaryFile(dir=next(filter(Path.exists, Path(top + name).parents)), suffix=last) as probe:
                if os.path.exists(probe.name.removesuffix(last) + twin):
                    raise Refusal(f"the file system cannot tell {znode.path} from the name {twin}", advice)


def lock(top: str, timeout_s: float, held: ExitStack) -> None:
    """Wait until no other dump uses the directory. Go on without a lock if there can be none, as on Windows."""
    retrier = Retrier(timeout_s=timeout_s)
    with suppress(OSError, UnsupportedPlatform):
        held.callback(os.close, descriptor := os.open(f"{top}/", os.O_RDONLY))
        while True:
            with suppress(BlockingIOError):
                return lock_file(descriptor)
            if not retrier.pause():
                raise Refusal(f"another dump is writing to {top}", "a longer --timeout waits for it")


def write_files(top: str, directory: Directory, plan: FilePlan) -> None:
    """Carry out the plan. A file is in the record before it exists, so that a repeat can finish after a kill."""
    for name in plan.delete:
        (os.rmdir if directory.found[name] == DIRECTORY else os.unlink)(top + name)
    if plan.write:
        _replace(Path(top, RECORD), record_bytes(directory.record | plan.record), bool(plan.private))
    for name in plan.write:
        if name in plan.values:
            _replace(Path(top + name), plan.values[name] or b"", name in plan.private)
        else:
            os.mkdir(top + name, 0o700 if name in plan.private else 0o777)
    if plan.record != directory.record:
        _replace(Path(top, RECORD), record_bytes(plan.record), bool(plan.private))


def _replace(path: Path, content: bytes, is_private: bool) -> None:
    """Replace a file, so that none of its hard links changes. It keeps its owner if possible, and gains no right."""
    old, partial = path.lstat() if path.exists() else None, path.with_name(PARTIAL)
    with atomic_file(path, 0o600 if is_private or old else 0o666, temporary=str(partial)) as file:
        if old and sys.platform != "win32":
            with suppress(OSError):
                os.fchown(file.fileno(), -1, old.st_gid)
                os.fchown(file.fileno(), old.st_uid, -1)
            rights = 0o700 if is_private else 0o777 if os.fstat(file.fileno()).st_gid == old.st_gid else 0o707
            if rights == 0o777:  # without its POSIX ACL, the ACL's mask would become the group's rights
                shutil.copystat(path, partial)
                os.utime(partial)
            os.fchmod(file.fileno(), old.st_mode & rights)
        file.write(content)
