"""Paths: which are valid (protocol facts 5.3), and whose child a path is. They are UTF-8, and kept as bytes."""

from __future__ import annotations

import re
from collections.abc import Collection, Container

#: Ints, not bytes: `b"/" in path` first tries its operand as an int, and that dropped error takes most of its time.
NUL, _SLASH = b"\0/"

# No possessive group is in these: that of Python 3.11 before 3.11.5 takes what it should not (its issue 106052).
_PLAIN = re.compile(rb"[ -~]+")
#: ZooKeeper judges UTF-16 units, so everything beyond the first plane is out with the surrogates; so are control
#: characters, private use and the last sixteen.
_FORBIDDEN = re.compile("[\0-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]")
#: Matches the valid names of the common kind: printable ASCII that does not start with a dot.
is_plain_name = re.compile(rb"[ -\-0-~][ -.0-~]*").fullmatch
_EMPTY_OR_DOTS = re.compile(rb"/\.{0,2}(?:/|\Z)")


def check_path(path: bytes) -> bool:
    """Whether `path` may be the full path of a znode."""
    if path == b"/":
        return True
    return path.startswith(b"/") and _EMPTY_OR_DOTS.search(path) is None and _has_valid_characters(path)


def check_name(name: bytes) -> bool:
    """Whether `name` may be the last part of a path."""
    return name not in (b"", b".", b"..") and _SLASH not in name and _has_valid_characters(name)


def _has_valid_characters(path: bytes) -> bool:
    if _PLAIN.fullmatch(path) is not None:
        return True
    try:
        return _FORBIDDEN.search(path.decode()) is None
    except UnicodeDecodeError:
        return False


def parent_of(path: bytes) -> bytes:
    """The path of the parent, `path` being valid; the root is its own."""
    return path[: path.rfind(b"/")] or b"/"


def nearest(path: bytes, nodes: Container[bytes]) -> bytes:
    """`path` if it is among the znodes of a tree, or else its deepest ancestor that is.

    A binary search, since trying each ancestor takes time quadratic in the length.
    """
    if path in nodes:
        return path
    found, low, high = b"/", 1, len(path)  # a deeper one ends at a slash from `low` on and before `high`
    while low < high:
        middle = (low + high) // 2
        end = path.find(b"/", middle, high)
        if end > 0 and path[:end] in nodes:
            found, low = path[:end], end + 1
        else:
            high = middle
    return found


def names_bytes(parent: bytes, paths: Collection[bytes]) -> int:
    """The lengths of the names of a znode's children together."""
    return sum(map(len, paths)) - len(paths) * (len(parent) + 1 if parent != b"/" else 1)


def numbered(path: bytes, created: int) -> bytes:
    """The path with the number of the next child behind it: 10 digits, as ZooKeeper writes a signed int."""
    return path + b"%010d" % created
