"""The limits on the depth of a command's input, and on the znodes that it implies. No I/O.

Every level of a path is a znode with a path of its own, so the work grows with the square of the depth.
"""

from __future__ import annotations

from collections.abc import Collection

from znoded.cli.subtree.plan import Refusal

MAX_DEPTH = 1_000
MAX_IMPLIED_ZNODES = 100_000
MAX_IMPLIED_CHARACTERS = 16_000_000
SHOWN_CHARACTERS = 60


def require_depth(path: str) -> None:
    """Raise Refusal if a path has more than MAX_DEPTH levels."""
    if (depth := path.count("/")) > MAX_DEPTH:
        raise Refusal(f"{path[:SHOWN_CHARACTERS]}... is {depth} levels deep, and the limit is {MAX_DEPTH}")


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
            raise Refusal(f"{self._cause} more than the limit of {limits}", self._way_out)
