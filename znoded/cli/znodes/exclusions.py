"""Matches paths against the patterns of `apply --exclude`, which are written as in a .gitignore. No I/O."""

from __future__ import annotations

import fnmatch
import posixpath
import re
from collections.abc import Iterable

_ANY_LEVELS = "(?:/[^/]+)*"
_TOKEN = re.compile(r"\\.|\[!?+.[^]]*]|\*+|.", re.DOTALL)


class Exclusions:
    """The `--exclude` patterns of one `apply`, matched against znode paths below `root`."""

    def __init__(self, root: str, globs: Iterable[str], directory: str = "") -> None:
        """Compile the `--exclude` globs for the znodes under `root`. A glob may begin with the source `directory`."""
        self._patterns = {
            glob: re.compile("|".join(_path_pattern(root, each) for each in _spellings(glob, directory)))
            for glob in globs
            if glob
        }
        self._matched: set[str] = set()

    @property
    def unmatched(self) -> list[str]:
        """The patterns that have not matched any path yet."""
        return [glob for glob in self._patterns if glob not in self._matched]

    def covers(self, path: str) -> bool:
        """Return whether a pattern matches the path or one of its ancestors."""
        matching = [glob for glob, pattern in self._patterns.items() if pattern.match(path)]
        self._matched.update(matching)
        return bool(matching)

    def covers_children(self, path: str) -> bool:
        """Return whether every possible child of `path` is excluded, as by the pattern `locks` or `locks/*`."""
        return self.covers(f"{path}/\0")  # only `*` matches a NUL


def _spellings(glob: str, directory: str) -> list[str]:
    path, prefix = posixpath.normpath(glob), f"{posixpath.normpath(directory)}/"
    return [glob, f"./{path.removeprefix(prefix)}"] if path.startswith(prefix) else [glob]


def _path_pattern(root: str, glob: str) -> str:
    start = f"(?:{re.escape(root.rstrip('/'))})"
    if glob.startswith("/"):
        start += "?"
    elif "/" not in glob.rstrip("/"):
        start += _ANY_LEVELS
    names = [name for name in glob.split("/") if name not in ("", ".")]
    levels = (
        _ANY_LEVELS if name == "**" and number < len(names) else "/" + _TOKEN.sub(_token_pattern, name)
        for number, name in enumerate(names, 1)
    )
    return rf"{start}{''.join(levels)}(?:/|\Z)"


def _token_pattern(token: re.Match[str]) -> str:
    if token[0].startswith("*"):
        return "[^/]*"
    if token[0].startswith("\\"):
        return re.escape(token[0][-1])
    return r"(?![/\0])" + fnmatch.translate(token[0].replace("[^", "[!", 1))[: -len(r"\Z")]
