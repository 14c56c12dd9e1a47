"""Limits on the path depth of a command's input, and on the znodes that the input creates implicitly.

Every level of a path is a znode with a path of its own, so the work grows with the square of the depth.
"""

from __future__ import annotations

from znoded.cli.subtree.refusal import Refusal

#: For a source directory. Resolving a link there takes a system call for each level.
MAX_DEPTH = 1_000
MAX_IMPLIED_CHARACTERS = 16_000_000
#: A target path within this length is exempt from the limits, so any existing tree can be copied or restored.
SHORT_CHARACTERS = 2_048
SHOWN_CHARACTERS = 60


def require_target(root: str, below: int = 0) -> None:
    """Raise Refusal if `root`, which includes the chroot, is too long to create with its parents and `below` znodes."""
    require_length(root, root.count("/") + below)


def require_depth(path: str) -> None:
    """Raise Refusal if a path has more than MAX_DEPTH levels."""
    if (depth := path.count("/")) > MAX_DEPTH:
        _refuse(path, f"is {depth} levels deep, and the limit is {MAX_DEPTH}", "apply its parts, or a dump")


def require_length(root: str, count: int) -> None:
    """Raise Refusal if `root` is longer than SHORT_CHARACTERS and too long to repeat in the paths of `count` znodes."""
    if len(root) > (limit := max(SHORT_CHARACTERS, MAX_IMPLIED_CHARACTERS // max(count, 1))):
        _refuse(root, f"has {len(root)} characters, and the limit for {count} znodes is {limit}", "use a shorter path")


def _refuse(path: str, reason: str, advice: str) -> None:
    raise Refusal(f"{path[:SHOWN_CHARACTERS]}... {reason}", advice)


class Expansion:
    """Limits the znodes that a dump or directory creates without listing them, such as missing parents.

    This keeps a small input from expanding into a huge tree. `kind` describes these znodes in the error message.
    """

    def __init__(self, kind: str, max_znodes: int, extra_characters: int = 0) -> None:
        self._znodes_left = max_znodes
        self._characters_left = MAX_IMPLIED_CHARACTERS + extra_characters
        self._limit = f"{max_znodes} {kind}, with {self._characters_left} characters of paths"

    def add(self, path: str, *, length_only: bool = False) -> None:
        """Count one implicitly created znode. Raises Refusal at the limit on count or total path length."""
        self._znodes_left -= not length_only
        self._characters_left -= len(path)
        if self._znodes_left < 0 or self._characters_left < 0:
            _refuse(path, f"is beyond the limit of {self._limit}", "give each of them its own entry in the source")
