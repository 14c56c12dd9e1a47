"""Finds out which files of a directory git tracks, ignores or has not checked out, for `znoded apply`."""

from __future__ import annotations

import os
import re
import subprocess
from collections import defaultdict
from contextlib import suppress
from pathlib import Path

from znoded.cli.subtree.plan import Refusal
from znoded.common.input_files import read_text
from znoded.common.units import counted

GIT = ".git"
GITMODULES = ".gitmodules"
NOT_CHECKED_OUT = "not checked out"
_SUBMODULE_MODE = "160000"
#: Git sets these variables in a hook. They point to the hook's repository, which may not be the source's.
_LOCATION_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY")
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:\w+\s+size \d+\s*")
_SUBMODULE_PATH = re.compile(r'^[ \t]*path[ \t]*=[ \t]*(?:"(.+)"|([^#;\r\n]+))', re.MULTILINE | re.IGNORECASE)
_SPARSE_SETTING = re.compile(r"^[ \t]*sparseCheckout[ \t]*=[ \t]*(\w+)", re.MULTILINE | re.IGNORECASE)


class Checkout:
    """The git status of the files below the directory `top`, keyed by real path.

    With `tracked_only`, raises Refusal if git cannot list the files. Otherwise git is optional.
    """

    def __init__(self, top: str, *, tracked_only: bool) -> None:
        self._top = top
        self._tracked_only = tracked_only
        self._visited: set[str] = set()
        self._unmerged: set[str] = set()
        #: By directory, the names that must not be pruned if missing on disk. With `tracked_only`, all tracked names.
        self.expected: defaultdict[str, set[str]] = defaultdict(set)
        #: Directory -> reason, for directories that may not be fully checked out.
        self.incomplete: dict[str, str] = {}
        self.ignored: set[str] = set()
        self.warnings: list[str] = []
        for directory in top, *map(str, Path(top).parents):
            self.visit(directory)
            if _is_work_tree(directory):
                if tracked_only and not self.expected:
                    self.warnings.append(f"git tracks no file in {top}")
                return
        if tracked_only:
            raise Refusal(f"{top} is not in a git repository", "leave out --tracked")

    def visit(self, directory: str) -> None:
        """Load the git status of the work tree at `directory`. If it is not a work tree, read only its .gitmodules."""
        if directory in self._visited:
            return
        self._visited.add(directory)
        if _is_work_tree(directory):
            try:
                self._read_index(directory)
                return
            except OSError as error:
                cause = f"git cannot list the files of {directory}: {error}"
                if self._tracked_only:
                    raise Refusal(cause, "--tracked needs that list") from error
                self.warnings.append(f"ignored and skip-worktree files go unnoticed, since {cause}")
            if _is_sparse(directory):
                self.incomplete[max(directory, self._top, key=len)] = "a sparse checkout that git cannot list"
        if not self._tracked_only:
            for quoted, plain in _SUBMODULE_PATH.findall(_text(directory, GITMODULES)):
                self._add_submodule(os.path.normpath(os.path.join(directory, quoted or plain.strip())))

    def is_listed(self, file: str) -> bool:
        """Return whether this file or directory is known from git to belong to the checkout, even if not on disk."""
        directory, name = os.path.split(file)
        return name in self.expected[directory]

    def placeholder(self, file: str, content: bytes) -> str | None:
        """Return a description if the file holds conflict markers or an LFS pointer instead of content, else None."""
        if file in self._unmerged and re.search(rb"(?m)^<{7}", content):
            return "an unresolved merge conflict"
        return "a Git LFS pointer that is not fetched" if _LFS_POINTER.fullmatch(content) else None

    def _read_index(self, root: str) -> None:
        part = os.path.relpath(max(root, self._top, key=len), root)
        lines = _list_files(root, "--stage", "-v", "--", part)
        with suppress(OSError):  # there is no commit yet
            committed = set(_list_files(root, "--with-tree=HEAD", "--", part))
            if missing := committed.difference(line.partition("\t")[2] for line in lines):
                which = f"{counted(len(missing), 'committed file')}, such as {min(missing)}"
                self.warnings.append(f"git's index lacks {which}; --prune takes that for a deletion")
        for line in lines:
            fields, _, name = line.partition("\t")
            tag, mode, _, stage = fields.split()
            file = os.path.normpath(os.path.join(root, name))
            if self._tracked_only or tag != "H":  # skip-worktree, assume-unchanged or unmerged
                self._expect(file)
            if stage != "0":
                self._unmerged.add(file)
            if mode == _SUBMODULE_MODE:
                self._add_submodule(file)
                self.visit(file)
                if not _is_work_tree(file):
                    self.incomplete[file] = NOT_CHECKED_OUT
        if not self._tracked_only:
            names = _list_files(root, "--others", "--ignored", "--exclude-standard", "--", part)
            self.ignored.update(os.path.normpath(os.path.join(root, name)) for name in names)

    def _add_submodule(self, directory: str) -> None:
        self._expect(directory)
        with suppress(OSError):
            if set(os.listdir(directory)) <= {GIT}:
                self.incomplete[directory] = NOT_CHECKED_OUT

    def _expect(self, file: str) -> None:
        while len(file) > len(self._top) and not self.is_listed(file):
            file, name = os.path.split(file)
            self.expected[file].add(name)


def _is_work_tree(directory: str) -> bool:
    return os.path.lexists(os.path.join(directory, GIT)) or _is_named_work_tree(directory)


def _is_named_work_tree(directory: str) -> bool:
    """Return whether GIT_DIR and GIT_WORK_TREE make this directory a work tree, as in a bare repository's hook."""
    named = os.environ.get("GIT_WORK_TREE")
    return named is not None and "GIT_DIR" in os.environ and os.path.realpath(named) == directory


def _list_files(root: str, *arguments: str) -> list[str]:
    """Return the lines of `git ls-files`. Raises OSError with git's message."""
    environment = {name: value for name, value in os.environ.items() if name not in _LOCATION_VARIABLES}
    if _is_named_work_tree(root):
        environment |= {name: os.path.abspath(os.environ[name]) for name in _LOCATION_VARIABLES if name in os.environ}
    # Reading a directory must not run a program that its .git/config names.
    command = ["git", "-C", root, "-c", "core.fsmonitor=", "--literal-pathspecs", "ls-files", "-z", *arguments]
    done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
    if done.returncode:
        raise OSError(" ".join(done.stderr.decode(errors="replace").split()))
    return os.fsdecode(done.stdout).split("\0")[:-1]


def _is_sparse(root: str) -> bool:
    """Read core.sparseCheckout without git. In a linked worktree or a submodule, .git is a file with a path."""
    own = os.path.join(root, _text(root, GIT).removeprefix("gitdir:").strip() or GIT)
    common = os.path.join(own, _text(own, "commondir").strip())
    values = _SPARSE_SETTING.findall(f"{_text(common, 'config')}\n{_text(own, 'config.worktree')}")
    return bool(values) and values[-1].lower() in ("true", "yes", "on", "1")


def _text(directory: str, name: str) -> str:
    """Return the text of a regular file, or "" if it is missing or unreadable."""
    with suppress(OSError):
        if os.path.isfile(file := os.path.join(directory, name)):
            return read_text(file, fallback="latin-1")
    return ""
