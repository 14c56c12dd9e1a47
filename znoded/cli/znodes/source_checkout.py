"""Finds out which files of a directory git tracks, ignores or has not checked out, for `znoded apply`."""

from __future__ import annotations

import hashlib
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
UNFINISHED = "git has not finished the checkout"
_SUBMODULE_MODE, _LINK_MODE = "160000", "120000"
#: Git sets these variables in a hook. They point to the hook's repository, which may not be the source's.
_LOCATION_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY")
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:\w+\s+size \d+\s*")
_CACHE_TREE = re.compile(rb"TREE.{4}\0-?\d+ \d+\n", re.DOTALL)
_LISTED_FILE = re.compile(r"(?:(?:(\S) )?(\d{6}) (?:[a-z]+ )?(\w{40,})(?: \d)?\t)?([^\0]+)\0")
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
        self._entries: dict[str, tuple[str, ...]] = {}
        #: Directory -> name -> why it is not pruned if missing on disk. With `tracked_only`, has all tracked names.
        self.expected: defaultdict[str, dict[str, str]] = defaultdict(dict)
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
            git, is_listed = _Git(directory, max(directory, self._top, key=len)), False
            try:
                self._read_index(git)
                is_listed = True
                if not self._tracked_only:  # this fails if a partial clone has not fetched a .gitignore
                    self.ignored.update(git.files("ls-files", "--others", "--ignored", "--exclude-standard"))
                return
            except OSError as error:
                cause = f"git cannot list the files of {directory}: {error}"
                if self._tracked_only:
                    raise Refusal(cause, "--tracked needs that list") from error
                self.warnings.append(f"ignored and skip-worktree files go unnoticed, since {cause}")
            if not is_listed and (git.is_sparse or git.lacks_index or git.is_locked):
                self.incomplete[git.part] = "a sparse checkout that git cannot list" if git.is_sparse else UNFINISHED
        if not self._tracked_only:
            for quoted, plain in _SUBMODULE_PATH.findall(_text(directory, GITMODULES)):
                self._add_submodule(os.path.normpath(os.path.join(directory, quoted or plain.strip())))

    def is_listed(self, file: str) -> bool:
        """Return whether this file or directory is known from git to belong to the checkout, even if not on disk."""
        directory, name = os.path.split(file)
        return name in self.expected[directory]

    def placeholder(self, file: str, content: bytes) -> str | None:
        """Return a description if the file holds conflict markers, a link's target or an LFS pointer, else None."""
        tag, mode, blob = self._entries.get(file, ("", "", ""))
        if tag == "M" and re.search(rb"(?m)^<{7}", content):
            return "an unresolved merge conflict"
        digest = hashlib.sha1 if len(blob) == 40 else hashlib.sha256
        if mode == _LINK_MODE and digest(b"blob %d\0%b" % (len(content), content)).hexdigest() == blob:
            return "a link that git checked out as a text file"
        return "a Git LFS pointer that is not fetched" if _LFS_POINTER.fullmatch(content) else None

    def _read_index(self, git: _Git) -> None:
        entries, committed = git.files("ls-files", "--stage", "-v"), None
        with suppress(OSError):  # there is no commit yet, or a partial clone lacks its trees
            committed = git.files("ls-tree", "-r", "HEAD")
        if git.lacks_index and (committed is None or self._tracked_only):
            self.incomplete[git.part] = UNFINISHED
        elif committed and git.is_partial:
            entries = committed | entries
        elif committed and (missing := committed.keys() - entries):
            which = f"{counted(len(missing), 'committed file')}, such as {os.path.relpath(min(missing), git.root)}"
            self.warnings.append(f"git's index lacks {which}; --prune takes that for a deletion")
        self._entries |= entries
        for file, (tag, mode, _) in entries.items():
            if self._tracked_only or git.is_locked or tag != "H":  # H: in the index, without flags; "": only in HEAD
                self._expect(file, UNFINISHED if git.is_locked or not tag else NOT_CHECKED_OUT)
            if mode == _SUBMODULE_MODE:
                self._add_submodule(file)
                self.visit(file)
                if not _is_work_tree(file):
                    self.incomplete[file] = NOT_CHECKED_OUT

    def _add_submodule(self, directory: str) -> None:
        self._expect(directory, NOT_CHECKED_OUT)
        with suppress(OSError):
            if set(os.listdir(directory)) <= {GIT}:
                self.incomplete[directory] = NOT_CHECKED_OUT

    def _expect(self, file: str, reason: str) -> None:
        while len(file) > len(self._top) and not self.is_listed(file):
            file, name = os.path.split(file)
            self.expected[file][name] = reason


class _Git:
    """Git's records of the directory `part` in the work tree `root`. The attributes are read without running git."""

    def __init__(self, root: str, part: str) -> None:
        self.root, self.part, self._variables = root, part, _hook_variables(root)
        linked = _text(root, GIT).removeprefix("gitdir:").strip()  # in a linked worktree or a submodule, .git is a file
        own = self._variables.get("GIT_DIR", os.path.join(root, linked or GIT))
        common = os.path.join(own, _text(own, "commondir").strip())
        values = _SPARSE_SETTING.findall(f"{_text(common, 'config')}\n{_text(own, 'config.worktree')}")
        self.is_sparse = bool(values) and values[-1].lower() in ("true", "yes", "on", "1")
        file = self._variables.get("GIT_INDEX_FILE", f"{own}/index")
        index = Path(file).read_bytes() if os.path.isfile(file) and os.access(file, os.R_OK) else b""
        self.lacks_index = not index and os.path.isdir(common) and any(Path(common).glob("objects/*/*"))
        # `git rm` keeps the index's cache tree. It has none before the first whole checkout, commit or reset.
        self.is_partial = not index or not (_CACHE_TREE.search(index) or "\treset: " in _text(own, "logs/HEAD"))
        self.is_locked = os.path.exists(f"{file}.lock") and "GIT_INDEX_FILE" not in os.environ  # set in a commit's hook

    def files(self, *arguments: str) -> dict[str, tuple[str, ...]]:
        """Return the tag, mode and object id of each file that a git command lists. Raises OSError with its message."""
        environment = {name: value for name, value in os.environ.items() if name not in _LOCATION_VARIABLES}
        # Reading a directory must neither fetch what a partial clone lacks, nor run a program that .git/config names.
        environment |= self._variables | {"GIT_NO_LAZY_FETCH": "1", "GIT_ALLOW_PROTOCOL": "none"}
        command = ["git", "-C", self.root, "-c", "core.fsmonitor=", "--literal-pathspecs", *arguments, "-z"]
        command += ["--", os.path.relpath(self.part, self.root)]
        done = subprocess.run(command, env=environment, stdin=subprocess.DEVNULL, capture_output=True, check=False)
        if done.returncode:
            raise OSError(" ".join(done.stderr.decode(errors="replace").split()))
        lines = _LISTED_FILE.findall(os.fsdecode(done.stdout))
        return {os.path.normpath(os.path.join(self.root, line[-1])): line[:-1] for line in lines}


def _is_work_tree(directory: str) -> bool:
    return os.path.lexists(os.path.join(directory, GIT)) or bool(_hook_variables(directory))


def _hook_variables(directory: str) -> dict[str, str]:
    """Return git's location variables if they make this directory a work tree, as in a bare repository's hook."""
    found = {name: os.path.realpath(os.environ[name]) for name in _LOCATION_VARIABLES if name in os.environ}
    return found if "GIT_DIR" in found and found.get("GIT_WORK_TREE") == directory else {}


def _text(directory: str, name: str) -> str:
    """Return the text of a regular file, or "" if it is missing or unreadable."""
    with suppress(OSError):
        if os.path.isfile(file := os.path.join(directory, name)):
            return read_text(file, fallback="latin-1")
    return ""
