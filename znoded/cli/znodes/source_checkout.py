"""Finds out which files of a directory git has committed, tracks or ignores, for `znoded apply`."""

from __future__ import annotations

import hashlib
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Collection, Set
from contextlib import suppress
from pathlib import Path

from znoded.cli.subtree.refusal import Refusal
from znoded.common.input_files import read_text

GIT = ".git"
GITMODULES = ".gitmodules"
NOT_CHECKED_OUT = "git tracks it: check it out, or run `git rm`"
UNCOMMITTED = "git's HEAD has it: check it out, or commit its deletion"
CONFLICT = "a merge conflict: resolve it, and run `git add` or `git rm`"
_UNKNOWN_HEAD = "git has not finished the checkout: check out a branch"
_REBASING = "git has not finished a rebase: continue or abort it"
_MISSING_SUBMODULE = "a submodule is not checked out: run `git submodule update --init --recursive`"
_MOVED_SUBMODULE = "a submodule is not at its committed revision: run `git submodule update`, or commit the new one"
#: A .git directory with none of these has neither files nor patterns.
_REPOSITORY_NAMES = {"objects", "index", "info", "commondir"}
_SUBMODULE_MODE, _LINK_MODE = "160000", "120000"
_UNMERGED_TAG = "M"
#: A name that only a pattern for all names matches.
_ANY_NAME = "any-name-0"
#: Git sets these variables in a hook. They point to the hook's repository, which may not be the source's.
_LOCATION_VARIABLES = ("GIT_DIR", "GIT_WORK_TREE", "GIT_INDEX_FILE", "GIT_COMMON_DIR", "GIT_OBJECT_DIRECTORY")
_ALTERNATES_VARIABLE = "GIT_ALTERNATE_OBJECT_DIRECTORIES"
#: A hook inherits these from options such as `git --literal-pathspecs`. They change or forbid the paths that we pass.
_PATHSPEC_VARIABLES = tuple(f"GIT_{kind}_PATHSPECS" for kind in ("LITERAL", "GLOB", "NOGLOB", "ICASE"))
_HOOK_VARIABLES = {*_LOCATION_VARIABLES, _ALTERNATES_VARIABLE, *_PATHSPEC_VARIABLES}
_LFS_POINTER = re.compile(rb"version https://git-lfs\.github\.com/spec/v1\r?\n(ext-.*\n)*oid sha256:\w+\s+size \d+\s*")
_GIT_CRYPT_HEADER = b"\0GITCRYPT\0"
_LISTED_FILE = re.compile(r"(?:(?:(\S) )?(\d{6}) (?:[a-z]+ )?(\w{40,})(?: \d)?\t)?([^\0]+)\0")
_SUBMODULE_PATH = re.compile(r'^[ \t]*path[ \t]*=[ \t]*(?:"(.+)"|([^#;\r\n]+))', re.MULTILINE | re.IGNORECASE)
_Names = defaultdict[str, dict[str, str]]
#: File -> git's status tag, mode and object id.
_Files = dict[str, tuple[str, ...]]


class Checkout:
    """The git status of the files below the directory `top`, keyed by real path.

    A `top` that git ignores as a whole is a plain directory. Raises Refusal if git cannot list the files of a work
    tree. Only `tracked_only` needs a work tree.
    """

    def __init__(self, top: str, *, tracked_only: bool) -> None:
        self._top = top
        self._tracked_only = tracked_only
        self._visited: set[str] = set()
        self._entries: _Files = {}
        #: Submodule -> the commit that its parent's HEAD has for it.
        self._submodule_commits: dict[str, str] = {}
        #: Directory -> name -> the reason for the gap if the source lacks it: all of HEAD, submodules and conflicts.
        self.expected: _Names = defaultdict(dict)
        #: The same for all that git tracks. Empty unless `tracked_only`.
        self.tracked: _Names = defaultdict(dict)
        #: Directory -> reason, for directories that may not be fully checked out.
        self.incomplete: dict[str, str] = {}
        #: The untracked files, directories and nested repositories that git ignores. Empty with `tracked_only`.
        self.ignored: set[str] = set()
        #: The files that git calls unmerged, whether or not they exist or have conflict markers.
        self.unmerged: set[str] = set()
        for directory in top, *map(str, Path(top).parents):
            self.visit(directory)
            if _is_work_tree(directory):
                if tracked_only and not self._entries:
                    self.incomplete.setdefault(top, "git tracks no file in it: run `git add`, or leave out --tracked")
                if top in self.ignored and not self._entries:
                    self.ignored.clear()
                    self.incomplete.pop(top, None)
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
                git = _Git(directory, max(directory, self._top, key=len))
                tracked = git.files("ls-files", "--stage", "-t")
                self._add_files(self._read_head(git), tracked)
                if not self._tracked_only:
                    self._read_ignored(git, tracked.keys())
            except OSError as error:
                advice = f"install git or mend that, or apply a copy of the wanted files without {GIT}"
                raise Refusal(f"git cannot list the files of {directory}: {error}", advice) from error
            return
        if not self._tracked_only:
            for quoted, plain in _SUBMODULE_PATH.findall(_text(directory, GITMODULES)):
                self._add_submodule(os.path.normpath(os.path.join(directory, quoted or plain.strip())))

    def is_tracked(self, file: str) -> bool:
        """Return whether git tracks this file, or one below this directory. Always False unless `tracked_only`."""
        directory, name = os.path.split(file)
        return name in self.tracked[directory]

    def is_directory(self, file: str) -> bool:
        """Return whether HEAD has a directory or a submodule at this path."""
        return bool(self.expected.get(file)) or file in self._submodule_commits

    def is_within_ignored(self, file: str) -> bool:
        """Return whether git ignores `file` or a directory above it. Unlike `ignored`, this needs no earlier visit."""
        if len(file) <= len(self._top) or self._tracked_only:
            return False
        if self.is_within_ignored(directory := os.path.dirname(file)):
            return True
        self.visit(directory)
        return file in self.ignored

    def placeholder(self, file: str, content: bytes) -> str | None:
        """Return why `content` only stands in for the file's real content, such as an LFS pointer, or else None."""
        _, mode, blob = self._entries.get(file, ("", "", ""))
        if file in self.unmerged:
            return CONFLICT
        if content.startswith(_GIT_CRYPT_HEADER):
            return "encrypted: run `git-crypt unlock`"
        digest = hashlib.sha1 if len(blob) == 40 else hashlib.sha256
        if mode == _LINK_MODE and digest(b"blob %d\0%b" % (len(content), content)).hexdigest() == blob:
            return "a link that git checked out as a text file: clone with `-c core.symlinks=true`"
        return "a Git LFS pointer: run `git lfs pull`" if _LFS_POINTER.fullmatch(content) else None

    def _read_head(self, git: _Git) -> _Files:
        """Return the files of HEAD. Mark the work tree as incomplete if HEAD does not tell which files it must have."""
        try:
            head = git.head()
            committed = git.files("ls-tree", "-r", head) if head else {}
        except OSError:  # a partial clone lacks its trees, or the repository is damaged
            self.incomplete[git.part] = _UNKNOWN_HEAD
            return {}
        if not head and git.has_commits():
            self.incomplete[git.part] = _UNKNOWN_HEAD
        elif git.is_rebasing():
            self.incomplete[git.part] = _REBASING
        elif self._submodule_commits.get(git.root, head) != head:
            self.incomplete[git.part] = _MOVED_SUBMODULE
        return committed

    def _add_files(self, committed: _Files, tracked: _Files) -> None:
        self._entries |= committed | tracked
        for file, (_, mode, object_id) in committed.items():
            self._add(self.expected, file, UNCOMMITTED)
            if mode == _SUBMODULE_MODE:
                self._submodule_commits[file] = object_id
        for file in tracked if self._tracked_only else ():
            self._add(self.tracked, file, NOT_CHECKED_OUT)
        for file, (tag, mode, _) in (committed | tracked).items():
            if tag == _UNMERGED_TAG:
                self.unmerged.add(file)
                self._add(self.expected, file, CONFLICT)
            if mode == _SUBMODULE_MODE:
                self._add_submodule(file)
                if self._tracked_only:  # otherwise the reader visits it, unless it is excluded
                    self.visit(file)
                if not _is_work_tree(file):
                    self.incomplete[file] = _MISSING_SUBMODULE

    def _read_ignored(self, git: _Git, tracked: Set[str]) -> None:
        """Add what git ignores in its part of the work tree. Raises Refusal if that is unknown, or OSError."""
        ignored = "ls-files", "--others", "--ignored", "--exclude-standard"
        try:
            self.ignored |= git.paths(*ignored) - tracked
        except OSError as error:  # a file of patterns is unreadable, or a partial clone has not fetched it
            if git.paths("ls-files", "--others"):
                reason = f"git cannot tell which files of {git.root} it ignores: {error}"
                raise Refusal(reason, "--tracked leaves out all that git does not track") from error
            return
        directories = {git.part} if git.part != git.root and not tracked else set()
        with suppress(OSError):  # git fails if the part is within an ignored directory
            directories |= set(filter(os.path.isdir, git.paths(*ignored, "--directory")))
        # That list also has the directories that hold only ignored files, whose other znodes may be pruned.
        self.ignored |= git.matching_patterns(directories - self.ignored - {git.root})
        # A pattern for every name, such as `build/*`, ignores a directory as a whole too.
        is_untracked = git.part != git.root and not tracked and git.part not in self.ignored
        if is_untracked and git.matching_patterns({os.path.join(git.part, _ANY_NAME)}):
            self.ignored |= set() if git.paths("ls-files", "--others", "--exclude-standard") else {git.part}

    def _add_submodule(self, directory: str) -> None:
        self._add(self.expected, directory, _MISSING_SUBMODULE)
        with suppress(OSError):
            if set(os.listdir(directory)) <= {GIT}:
                self.incomplete[directory] = _MISSING_SUBMODULE

    def _add(self, names: _Names, file: str, reason: str) -> None:
        """Add a file and the directories above it to `names`."""
        while len(file) > len(self._top):
            file, name = os.path.split(file)
            if name in names[file]:
                return
            names[file][name] = reason


class _Git:
    """Asks git about the directory `part` of the work tree `root`. Methods raise OSError with git's message."""

    def __init__(self, root: str, part: str) -> None:
        self.root, self.part, self._variables = root, part, _hook_variables(root)
        self._directory = os.path.realpath(
            os.path.join(root, self._output("rev-parse", "--git-dir").removesuffix("\n"))
        )
        # Before a commit, a hook gets a temporary index. The usual one still has the conflicts that `commit -a` ends.
        index = os.path.realpath(os.environ.get("GIT_INDEX_FILE", ""))
        if os.path.dirname(index) == self._directory and os.path.isfile(index):
            self._variables["GIT_INDEX_FILE"] = index

    def head(self) -> str:
        """Return the commit that HEAD names, or "" if it names none."""
        return self._output("rev-parse", "--quiet", "--verify", "HEAD", statuses=(0, 1)).strip()

    def has_commits(self) -> bool:
        """Return whether the repository has any commit, such as one that was fetched and never checked out."""
        return "commit" in self._output("cat-file", "--batch-all-objects", "--batch-check=%(objecttype)")

    def is_rebasing(self) -> bool:
        """Return whether a rebase is under way, so that HEAD lacks the commits that are not replayed yet."""
        if not any(os.path.isdir(os.path.join(self._directory, name)) for name in ("rebase-merge", "rebase-apply")):
            return False
        # These directories also exist during `git am` and the hook post-rewrite, but then HEAD is a branch.
        return not self._output("symbolic-ref", "--quiet", "HEAD", statuses=(0, 1))

    def files(self, *arguments: str) -> _Files:
        """Return the files that a git command lists with their modes and objects."""
        lines = _LISTED_FILE.findall(self._list(*arguments))
        return {os.path.normpath(os.path.join(self.root, line[-1])): line[:-1] for line in lines}

    def paths(self, *arguments: str) -> set[str]:
        """Return the files and directories that a git command lists by name alone."""
        return self._absolute(self._list(*arguments, needs_patterns="--exclude-standard" in arguments))

    def matching_patterns(self, directories: Collection[str]) -> set[str]:
        """Return those of `directories` that an ignore pattern covers."""
        if not directories:
            return set()
        names = "".join(f"./{os.path.relpath(each, self.root)}\0" for each in directories)  # "./" disarms a colon
        arguments = "check-ignore", "--no-index", "--stdin", "-z"
        return self._absolute(self._output(*arguments, stdin=os.fsencode(names), statuses=(0, 1)))  # 1: none matches

    def _absolute(self, names: str) -> set[str]:
        return {os.path.normpath(os.path.join(self.root, name)) for name in names.split("\0")[:-1]}

    def _list(self, *arguments: str, needs_patterns: bool = False) -> str:
        done = self._run("--literal-pathspecs", *arguments, "-z", "--", os.path.relpath(self.part, self.root))
        if done.returncode or (needs_patterns and b"unable to access" in done.stderr):  # git only warns of that
            raise _failure(done)
        return os.fsdecode(done.stdout)

    def _output(self, *arguments: str, stdin: bytes = b"", statuses: Collection[int] = (0,)) -> str:
        done = self._run(*arguments, stdin=stdin)
        if done.returncode not in statuses:
            raise _failure(done)
        return os.fsdecode(done.stdout)

    def _run(self, *arguments: str, stdin: bytes = b"") -> subprocess.CompletedProcess[bytes]:
        environment = {name: value for name, value in os.environ.items() if name not in _HOOK_VARIABLES}
        # Reading a directory must neither fetch what a partial clone lacks, nor run a program that .git/config names.
        environment |= self._variables | {"GIT_NO_LAZY_FETCH": "1", "GIT_ALLOW_PROTOCOL": "none", "LC_ALL": "C"}
        command = ["git", "-C", self.root, "-c", "core.fsmonitor=", *arguments]
        return subprocess.run(command, env=environment, input=stdin, capture_output=True, check=False)


def _failure(done: subprocess.CompletedProcess[bytes]) -> OSError:
    return OSError(" ".join(done.stderr.decode(errors="replace").split()))


def _is_work_tree(directory: str) -> bool:
    """Return whether a directory is a work tree, or may be a damaged one. A stray file or directory .git is neither."""
    if _hook_variables(directory):
        return True
    if not os.path.lexists(git := os.path.join(directory, GIT)):
        return False
    with suppress(OSError):
        is_stray = _REPOSITORY_NAMES.isdisjoint(os.listdir(git)) if os.path.isdir(git) else not os.path.getsize(git)
        return not is_stray or os.path.lexists(os.path.join(directory, ".gitignore"))
    return True


def _hook_variables(directory: str) -> dict[str, str]:
    """Return git's location variables if they make this directory a work tree, as in a bare repository's hook."""
    found = {name: os.path.realpath(os.environ[name]) for name in _LOCATION_VARIABLES if name in os.environ}
    if _ALTERNATES_VARIABLE in os.environ:  # a list of directories
        found[_ALTERNATES_VARIABLE] = os.environ[_ALTERNATES_VARIABLE]
    return found if "GIT_DIR" in found and found.get("GIT_WORK_TREE") == directory else {}


def _text(directory: str, name: str) -> str:
    """Return the text of a regular file, or "" if it is missing or unreadable."""
    with suppress(OSError):
        if os.path.isfile(file := os.path.join(directory, name)):
            return read_text(file, strict=False)
    return ""
