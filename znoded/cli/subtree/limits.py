"""The limits on the depth of a command's input, and on the znodes that it implies.

Every level of a path is a znode with a path of its own, so the work grows with the square of the depth.
"""

from __future__ import annotations

import os
from collections.abc import Collection

MAX_DEPTH = 1_000
MAX_IMPLIED_CHARACTERS = 16_000_000
#: A target within these takes a source of any depth and size, so that every tree that exists can be copied or restored.
SHALLOW_DEPTH = 32
SHORT_CHARACTERS = 2_048
SHOWN_CHARACTERS = 60
NO_LIMIT_VARIABLE = "ZNODED_NO_PATH_LIMIT"


def require_target(root: str, below: Collection[str] = ()) -> None:
    """Raise Refusal if `root`, with its chroot, is too deep or long to create with these relative paths below it."""
    if (depth := root.count("/")) > SHALLOW_DEPTH:
        require_depth(root + max(below, key=lambda path: path.count("/"), default=""))
    require_length(root, depth + len(below))


def require_depth(path: str) -> None:
    """Raise Refusal if a path has more than MAX_DEPTH levels."""
    if (depth := path.count("/")) > MAX_DEPTH:
        _refuse_unless_lifted(path, f"is {depth} levels deep, and the limit is {MAX_DEPTH}")


def require_length(root: str, count: int) -> None:
    """Raise Refusal if `root` is too long to be repeated in the paths of `count` znodes."""
    if len(root) > (limit := max(SHORT_CHARACTERS, MAX_IMPLIED_CHARACTERS // max(count, 1))):
        _refuse_unless_lifted(root, f"has {len(root)} characters, and the limit for {count} znodes is {limit}")


def _refuse_unless_lifted(path: str, reason: str) -> None:
    if os.environ.get(NO_LIMIT_VARIABLE) != "1":
        from znoded.cli.subtree.plan import Refusal  # at the top, it would slow each start of `lock` by a third

        raise Refusal(f"{path[:SHOWN_CHARACTERS]}... {reason}", f"{NO_LIMIT_VARIABLE}=1 lifts this limit")


class Expansion:
    """Counts the znodes that an input implies without listing them, so that a small one cannot stand for a huge tree.

    `kind` names these znodes in the refusal.
    """

    def __init__(self, kind: str, max_znodes: int, extra_characters: int = 0) -> None:
        self._znodes_left = max_znodes
        self._characters_left = MAX_IMPLIED_CHARACTERS + extra_characters
        self._limit = f"{max_znodes} {kind}, with {self._characters_left} characters of paths"

    def add(self, path: str) -> None:
        """Count an implied znode. Raises Refusal at a limit."""
        self._znodes_left -= 1
        self._characters_left -= len(path)
        if self._znodes_left < 0 or self._characters_left < 0:
            _refuse_unless_lifted(path, f"is beyond the limit of {self._limit}")
