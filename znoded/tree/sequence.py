"""Sequential znodes: the number at the end of a name, and a lock's contenders, which are sorted by it."""

from __future__ import annotations

import math
import re
from bisect import bisect_left, insort
from collections.abc import Callable, Iterable

#: Below 0 once its parent has counted beyond 2147483647. A single `-` in front of it ends the name, as in `lock-`.
_SEQUENCE = re.compile(rb"(?:(?<=[_-])-[0-9]{9,10}|[0-9]{10})\Z")
#: With its sign and the character before that.
_MAX_SEQUENCE_BYTES = 12


def sequence_of(path: bytes) -> int | None:
    """The sequence number at the end of a path, None if there is none."""
    found = _SEQUENCE.search(path[-_MAX_SEQUENCE_BYTES:])
    return int(found[0]) if found else None


def numbered(path: bytes, created: int) -> bytes:
    """The path with the number of the next child behind it: 10 digits, as ZooKeeper writes a signed int."""
    return path + b"%010d" % created


_SEQUENCES = 1 << 32
#: In the names of contenders that share a lock: Kazoo's readers and ours, and Curator's.
_SHARED = (b"__rlock__", b"__READ__")


class Contenders:
    """Those of one lock. Other children are ignored."""

    def __init__(self, children: Iterable[bytes]) -> None:
        self._all = sorted((path for path in children if sequence_of(path) is not None), key=_order)
        self._exclusive = [path for path in self._all if not is_shared(path)]

    def changed(self, path: bytes, is_created: bool) -> None:
        """A child was created or deleted."""
        if sequence_of(path) is None:
            return
        for paths in (self._all,) if is_shared(path) else (self._all, self._exclusive):
            if is_created:
                insort(paths, path, key=_order)
            else:
                del paths[bisect_left(paths, _order(path), key=_order)]

    def first(self, origin: int, only_exclusive: bool, counts: Callable[[bytes], bool]) -> float:
        """The least `distance` from `origin` of a contender that `counts`; infinite if there is none."""
        paths = self._exclusive if only_exclusive else self._all
        start = bisect_left(paths, ((origin + _SEQUENCES // 2) % _SEQUENCES, b""), key=_order)
        for at in range(start - len(paths), start):
            if counts(paths[at]):
                return distance(_order(paths[at])[0], origin)
        return math.inf


def distance(sequence: int, origin: int) -> int:
    """How far a sequence number comes after another one; after 2147483647 comes -2147483648."""
    return (sequence - origin + _SEQUENCES // 2) % _SEQUENCES - _SEQUENCES // 2


def is_shared(path: bytes) -> bool:
    """Whether this contender is a reader, which holds its lock together with the readers before it."""
    name = path[path.rfind(b"/") :]
    return any(mark in name for mark in _SHARED)


def _order(path: bytes) -> tuple[int, bytes]:
    return (sequence_of(path) or 0) % _SEQUENCES, path
