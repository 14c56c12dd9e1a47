"""The limit on the depth of the paths that a command takes as input. No I/O.

Every level of a path is a znode with a path of its own, so the work grows with the square of the depth.
"""

from __future__ import annotations

from znoded.cli.subtree.plan import Refusal

MAX_DEPTH = 1_000
SHOWN_CHARACTERS = 60


def require_depth(path: str) -> None:
    """Raise Refusal if a path has more than MAX_DEPTH levels."""
    if (depth := path.count("/")) > MAX_DEPTH:
        raise Refusal(f"{path[:SHOWN_CHARACTERS]}... is {depth} levels deep, and the limit is {MAX_DEPTH}")
