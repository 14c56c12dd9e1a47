"""Matches paths against the patterns of `apply --exclude`, which are written as in a .gitignore. No I/O."""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Iterable

_ANY_LEVELS = "(?:/[^/]+)*"
_TOKEN = re.compile(r"\\.|\[!?+.[^]]*]|\*+|.", re.DOTALL)


class Exclusions:
    """The excluded subtrees below `root`."""

    def __init__(self, root: str, globs: Iterable[str]) -> None:
        self._patterns = [re.compile(_path_pattern(root, glob)) for glob in globs if glob]

    def covers(self, path: str) -> bool:
        """Return whether a pattern matches the path or one of its ancestors."""
        return any(pattern.match(path) for pattern in self._patterns)

    def covers_children(self, path: str) -> bool:
        """Return whether every possible child is excluded, as both `locks` and `locks/*` do for `locks`."""
        return self.covers(f"{path}/\0")  # only `*` matches a NUL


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
