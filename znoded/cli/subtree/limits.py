"""The limits on the depth of a command's input, and on the znodes that it implies. No I/O.

Every level of a path is a znode with a path of its own, so the work grows with the square of the depth.
"""

from __future__ import annotations

import os
from collections.abc import Collection

MAX_DEPTH = 1_000
MAX_IMPLIED_ZNODES = 100_000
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
        raise _refusal(f"{path[:SHOWN_CHARACTERS]}... {reason}", f"{NO_LIMIT_VARIABLE}=1 lifts this limit")


def _refusal(reason: str, way_out: str) -> Exception:
    from znoded.cli.subtree.plan import Refusal  # at the top, it would slow each start of `lock` by a third

    return Refusal(reason, way_out)


class Expansion:
    """Counts the znodes that an input implies without listing them, so that a small one cannot stand for a huge tree.

    The `listed` paths raise the limits by their own number and length. `cause` begins the refusal.
    """

    def __init__(self, cause: str, way_out: str, listed: Collection[str] = ()) -> None:
        self._cause = cause
        self._way_out = way_out
        self._znodes = -len(listed)
        self._characters = -sum(map(len, listed))

    def add(self, path: str) -> None:
        """Count an implied znode. Raises Refusal at a limit."""
        self._znodes += 1
        self._characters += len(path)
        if self._znodes > MAX_IMPLIED_ZNODES or self._characters > MAX_IMPLIED_CHARACTERS:
            limits = f"{MAX_IMPLIED_ZNODES} znodes or {MAX_IMPLIED_CHARACTERS} characters of paths"
            raise _refusal(f"{self._cause} more than the limit of {limits}", self._way_out)
