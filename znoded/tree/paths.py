"""Validates znode paths as ZooKeeper does (protocol.md 5.3), and finds parents and names. Paths are UTF-8 bytes."""

from __future__ import annotations

import re
from collections.abc import Collection, Container

#: Ints, for speed: `b"/" in path` first tries its operand as an int, and that discarded error takes most of the time.
NUL, _SLASH = b"\0/"

# These patterns avoid possessive groups, which match wrongly before Python 3.11.5 (CPython issue 106052).
_PLAIN = re.compile(rb"[ -~]+")
#: ZooKeeper forbids control characters, surrogates, private use and U+FFF0 to U+FFFF. It checks UTF-16 units, so
#: every character above U+FFFF is forbidden too. Compiled on first use, which saves each command over 1 ms.
_FORBIDDEN = "[\0-\x1f\x7f-\x9f\ud800-\uf8ff\ufff0-\U0010ffff]"
#: Translates printable ASCII to "a", a dot to itself, and a slash or any other byte to "A". So `islower` then finds the
#: valid names of the common kind, which is faster than a regular expression.
_PLAIN_TO_LOWER = re.sub(rb"[^a.]", b"A", re.sub(rb"[ -\-0-~]", b"a", bytes(range(256))))
_EMPTY_OR_DOTS = re.compile(rb"/\.{0,2}(?:/|\Z)")


def check_path(path: bytes) -> bool:
    """Return whether `path` is a valid absolute znode path."""
    if path == b"/":
        return True
    return path.startswith(b"/") and _EMPTY_OR_DOTS.search(path) is None and _has_valid_characters(path)


def check_name(name: bytes) -> bool:
    """Return whether `name` is a valid path component."""
    if name.translate(_PLAIN_TO_LOWER).islower():
        return True
    return name not in (b"", b".", b"..") and _SLASH not in name and _has_valid_characters(name)


def _has_valid_characters(path: bytes) -> bool:
    if _PLAIN.fullmatch(path) is not None:
        return True
    try:
        return re.search(_FORBIDDEN, path.decode()) is None
    except UnicodeDecodeError:
        return False


def parent_of(path: bytes) -> bytes:
    """Return the parent of a valid path. The root is its own parent."""
    return path[: path.rfind(b"/")] or b"/"


def nearest(path: bytes, nodes: Container[bytes]) -> bytes:
    """Return `path` if it is in `nodes`, or else its deepest ancestor that is.

    Uses binary search, since trying each ancestor takes time quadratic in the path's length.
    """
    if path in nodes:
        return path
    found, low, high = b"/", 1, len(path)  # any deeper ancestor ends at a slash in path[low:high]
    while low < high:
        middle = (low + high) // 2
        end = path.find(b"/", middle, high)
        if end > 0 and path[:end] in nodes:
            found, low = path[:end], end + 1
        else:
            high = middle
    return found


def names_bytes(parent: bytes, paths: Collection[bytes]) -> int:
    """Return the total length of the names of the children of `parent`, given their full paths."""
    return sum(map(len, paths)) - len(paths) * (len(parent) + 1 if parent != b"/" else 1)


def numbered(path: bytes, created: int) -> bytes:
    """Append the sequence number `created` to `path`, formatted as in ZooKeeper: signed and padded to 10 digits."""
    return path + b"%010d" % created
