"""Reads a directory of files as a subtree, for `znoded apply`."""

from __future__ import annotations

import os
import re
import stat
from collections import defaultdict, deque
from pathlib import Path
from typing import NamedTuple

from znoded.cli.retries import FIRST_PAUSE_S, Retrier
from znoded.cli.subtree.dump_format import Entry
from znoded.cli.subtree.limits import Expansion, require_depth, require_length
from znoded.cli.subtree.paths import tree_order
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.znodes.exclusions import Exclusions
from znoded.cli.znodes.source import Source, is_empty
from znoded.cli.znodes.source_checkout import CONFLICT, GIT, GITMODULES, NOT_CHECKED_OUT, UNCOMMITTED, Checkout
from znoded.cli.znodes.writing import MAX_VALUE_BYTES
from znoded.tree.paths import check_name

MAX_ZNODES = 1_000_000
MAX_REPEATED_ZNODES = 50_000
MAX_BYTES = 1 << 30
MAX_READS = 10
#: In a Kubernetes volume, this links to a dated directory with the files. An update replaces the link.
MOUNT_LINK = "..data"
_MOUNT_VERSION = re.compile(r"\.\.\d{4,}_\d[\d_.]*")
#: `dump --directory` lists what it wrote in RECORD. A file has the name PARTIAL until it is complete.
RECORD, PARTIAL = ".znoded-dump", ".znoded-dump.partial"
NULL, DENIED, EXCLUDED = "null", "denied", "excluded"
_LEFT_OUT_BY = {DENIED: "--skip-denied", EXCLUDED: "--exclude"}
_RECORD_HEADER = "znoded-dump-record 1"
#: Lines of (hash of the cluster and path, checksum, name). NULL, DENIED or EXCLUDED may replace the checksum.
Record = set[tuple[str, str, str]]


def read_record(directory: str) -> Record | None:
    """Return the record of the dumps into a directory, or None if there is no readable one."""
    is_readable = os.path.isfile(file := Path(directory, RECORD)) and os.access(file, os.R_OK)
    header, _, lines = (file.read_bytes().decode(errors="replace") if is_readable else "").partition("\n")
    return set(re.findall(r"(?m)^(\w+) (\w+) (/[^\r\n]*)", lines)) if header.rstrip() == _RECORD_HEADER else None


def record_bytes(record: Record) -> bytes:
    return "\n".join([_RECORD_HEADER, *sorted(map(" ".join, record)), ""]).encode()


def read_directory(
    directory: str, root: str, exclusions: Exclusions, *, tracked_only: bool, assume_complete: bool
) -> Source:
    """Read a directory as the subtree at `root`. Retries if a Kubernetes volume changes meanwhile. Raises Refusal."""
    retrier = Retrier(count=MAX_READS - 1, max_s=FIRST_PAUSE_S)
    while True:
        reader = _Reader(directory, root, exclusions, tracked_only, assume_complete)
        try:
            source = reader.read()
            if reader.is_current():
                return source
        except Refusal:
            if reader.is_current():
                raise
        if not retrier.pause():
            raise Refusal(f"{directory} was updated during each of {MAX_READS} reads", "repeat the command")


class _Visit(NamedTuple):
    """A queued file or directory. `path` is relative to the source; `ancestors` (real paths) detect link cycles."""

    path: str
    file: str
    ancestors: tuple[str, ...]
    #: The number of links to directories on the way here. Only nested ones multiply the tree at each level.
    links: int = 0


class _Reader:
    """Reads a directory tree into a `Source`. Each file is read once, however many links lead to it."""

    def __init__(
        self, directory: str, root: str, exclusions: Exclusions, tracked_only: bool, assume_complete: bool
    ) -> None:
        self._directory = directory
        self._prefix = root.rstrip("/")
        self._exclusions = exclusions
        self._tracked_only = tracked_only
        self._assume_complete = assume_complete
        self._top = os.path.realpath(directory)
        self._checkout = Checkout(self._top, tracked_only=tracked_only)
        self._expansion = Expansion("znodes that nested links to directories repeat", MAX_REPEATED_ZNODES)
        self._waiting = deque([_Visit("", self._top, ())])
        self._total_bytes = 0
        #: Symlink -> target when read, for the links that a volume update replaces.
        self._versions = {directory: self._top}
        self._links: set[str] = set()
        #: File -> reason, for what git expects and the source lacks, and for a dump's unfinished file.
        self._missing: dict[str, str] = {}
        #: (real path, what a dump's record marks it as)
        self._marks: set[tuple[str, str]] = set()
        self._resolved: dict[str, tuple[str, os.stat_result]] = {}
        self._listings: dict[str, dict[str, str]] = {}
        self._values: dict[str, bytes] = {}
        self._entries: dict[str, Entry | None] = {}
        self._gaps: dict[str, str] = {}
        self._ignored: list[str] = []
        self._names_by_inode: defaultdict[tuple[int, int], set[str]] = defaultdict(set)

    def read(self) -> Source:
        while self._waiting:
            visit = self._waiting.pop()
            path, shown = self._prefix + visit.path or "/", self._directory.rstrip("/") + visit.path
            try:
                if not self._exclusions.covers(path):
                    self._add(visit, path, shown)
            except OSError as error:
                if os.path.lexists(visit.file) or not self._checkout.is_tracked(visit.file):
                    raise Refusal(f"cannot read {shown}: {error.strerror}", "--exclude leaves it out") from error
                self._gaps.setdefault(path, NOT_CHECKED_OUT)
            require_length(self._prefix, len(self._entries))
            if len(self._entries) > MAX_ZNODES or self._total_bytes > MAX_BYTES:
                limits = f"{MAX_ZNODES} files or {MAX_BYTES} bytes"
                raise Refusal(f"{self._directory} has more than {limits}", "apply its parts")
        for file, mark in self._marks:
            if mark in _LEFT_OUT_BY and not self._exclusions.covers_children(path := self._path_of(file) or "/"):
                self._gaps[path] = f"left out by dump {_LEFT_OUT_BY[mark]}"
        entries = {path: self._entries[path] for path in sorted(self._entries, key=tree_order)}
        if self._ignored and is_empty(entries, root := self._prefix or "/"):
            way_on = "ignore the directory and track nothing in it, or apply a copy outside the checkout"
            self._gaps.setdefault(root, f"git ignores all its files: {way_on}")
        aliases = list(self._names_by_inode.values())
        gaps = dict(sorted(self._gaps.items()))
        return Source(entries, gaps, sorted(self._ignored), aliases)

    def is_current(self) -> bool:
        """Return whether no Kubernetes volume was updated during the read, which would have repointed its symlink."""
        return all(os.path.realpath(link) == target for link, target in self._versions.items())

    def _add(self, visit: _Visit, path: str, shown: str) -> None:
        if visit.file in self._checkout.ignored:  # this comes first: its name, kind or target may be a refused one
            self._ignored.append(path)
            return
        if visit.file in self._checkout.unmerged:
            self._gaps[path] = CONFLICT
        if visit.file in self._missing:
            self._gaps.setdefault(path, self._missing[visit.file])
            return
        if visit.file not in self._resolved:
            self._resolved[visit.file] = self._resolve(visit.file, shown)
        real, status = self._resolved[visit.file]
        if real in visit.ancestors:
            raise Refusal(f"{shown} is a link to a directory that contains it", "--exclude leaves it out")
        if (real != visit.file or not stat.S_ISDIR(status.st_mode)) and self._checkout.is_directory(visit.file):
            self._gaps[path] = UNCOMMITTED
        if real != visit.file and self._checkout.is_within_ignored(real):
            self._gaps[path] = "a link to what git ignores: replace it with a copy"
            self._ignored.append(path)
        elif self._tracked_only and visit.path and not self._checkout.is_tracked(real):
            self._gaps[path] = "a link to what git does not track: run `git add` on its target"
        elif stat.S_ISDIR(status.st_mode):
            self._add_directory(visit, path, real)
        elif not stat.S_ISREG(status.st_mode):
            raise Refusal(f"{shown} is neither a file nor a directory", "--exclude leaves it out")
        elif status.st_size > MAX_VALUE_BYTES:
            raise Refusal(f"{shown} is too large for a znode", "--exclude leaves it out")
        else:
            self._add_file(visit, path, real, status)

    def _resolve(self, file: str, shown: str) -> tuple[str, os.stat_result]:
        """Return a file's real path and status. Raises Refusal for a bad znode name or a link out of the directory."""
        status = os.stat(file)
        if file != self._top and not check_name(os.path.basename(file).encode(errors="surrogatepass")):
            reason = f"{shown}: the name of a znode must be UTF-8 without control characters and emoji"
            raise Refusal(reason, "rename it, or leave it out with --exclude")
        if os.name == "posix" and not os.path.islink(file):  # Windows also has junctions
            return file, status
        real = Path(os.path.realpath(file, strict=True))
        if not real.is_relative_to(self._top) or GIT in real.relative_to(self._top).parts:
            raise Refusal(f"{shown} is a link out of the directory, or into {GIT}", "replace it with a copy")
        return str(real), status

    def _add_file(self, visit: _Visit, path: str, real: str, status: os.stat_result) -> None:
        if real not in self._values:
            with open(real, "rb") as file:
                self._values[real] = file.read()
        value = self._values[real]
        self._total_bytes += len(value)
        if not self._assume_complete and (reason := self._checkout.placeholder(real, value)):
            self._gaps[path] = reason
            return
        self._entries[path] = Entry(visit.path, None if (real, NULL) in self._marks and not value else value)
        if (original := self._path_of(real)) != path or status.st_nlink > 1:
            self._names_by_inode[status.st_dev, status.st_ino] |= {path, original}

    def _path_of(self, real: str) -> str:
        return self._prefix + real.removeprefix(self._top).replace(os.sep, "/")

    def _add_directory(self, visit: _Visit, path: str, real: str) -> None:
        self._entries[path] = None
        if self._exclusions.covers_children(path):
            return
        if not (is_repeated := real in self._listings):
            self._listings[real] = self._list(real)
        if real in self._checkout.incomplete:
            self._gaps[path] = self._checkout.incomplete[real]
        ancestors, links = (*visit.ancestors, real), visit.links + (real != visit.file)
        for name, file in self._listings[real].items():
            require_depth(child := f"{visit.path}/{name}")
            if is_repeated:
                self._expansion.add(child, length_only=links < 2)
            # Links come last: resolving one is slow in a deep directory, which may be refused anyway.
            enqueue = self._waiting.appendleft if file in self._links else self._waiting.append
            enqueue(_Visit(child, file, ancestors, links))

    def _list(self, directory: str) -> dict[str, str]:
        """Map the names in `directory` to their paths, including the names that git expects and it lacks."""
        names = set(self._checkout.tracked[directory] if self._tracked_only else os.listdir(directory))
        if names & {GIT, GITMODULES}:
            self._checkout.visit(directory)
        expected = self._checkout.expected[directory]
        self._missing |= {os.path.join(directory, name): expected[name] for name in expected.keys() - names}
        names.update(expected)
        if PARTIAL in names:
            self._missing[os.path.join(directory, PARTIAL)] = "a dump into this directory has not finished: repeat it"
        files = {name: os.path.join(directory, name) for name in sorted(names - {GIT})}
        self._links.update(filter(os.path.islink, files.values()))
        files = self._volume_files(directory, files) if MOUNT_LINK in files else files
        record = read_record(directory)
        marked = [(name, mark) for _, mark, name in record or () if mark in (NULL, *_LEFT_OUT_BY)]
        self._marks |= {(os.path.normpath(directory + name), mark) for name, mark in marked}
        return {name: file for name, file in files.items() if name != RECORD or record is None}

    def _volume_files(self, directory: str, files: dict[str, str]) -> dict[str, str]:
        """Return `files` without Kubernetes' internal entries, if `directory` is a mounted volume or a copy of one."""
        link = files[MOUNT_LINK]
        version = self._versions[link] = os.path.realpath(link)
        parent, current = os.path.split(version)
        is_linked = version != link and parent == directory and current.startswith("..") and not os.path.isfile(link)
        internal = {name for name in files if _MOUNT_VERSION.fullmatch(name) or (is_linked and name == current)}
        if not (is_linked or internal):
            return files
        files = {name: files[name] for name in files if name not in (*internal, MOUNT_LINK, f"{MOUNT_LINK}_tmp")}
        if not is_linked:
            return files
        # The per-key symlinks lag behind an update, so take the list of keys from the dated directory.
        return {name: os.path.join(version, name) for name in os.listdir(version) if name != GIT} | {
            name: file
            for name, file in files.items()
            if not (file in self._links and os.readlink(file) == os.path.join(MOUNT_LINK, name))
        }
