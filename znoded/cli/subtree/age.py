"""Decides whether a znode was last used before a time. No I/O.

A Stat has the zxid of the last change of its children (pzxid), but not the time. Zxids grow with time, so every zxid
with a known time is a witness: an old one proves that all lower zxids are old, a recent one that all higher are recent.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from znoded.cli.subtree.tree_reader import SYSTEM, is_within
from znoded.jute.stat import Stat


class Age(Enum):
    """UNPROVED: there is no witness, or witnesses contradict each other, as after a step of a server's clock."""

    OLD = auto()
    RECENT = auto()
    UNPROVED = auto()


@dataclass
class Bounds:
    """The highest zxid that is known to be old, and the lowest that is known to be recent."""

    old: float = -math.inf
    recent: float = math.inf

    def add(self, zxid: int, is_old: bool) -> None:
        if is_old:
            self.old = max(self.old, zxid)
        else:
            self.recent = min(self.recent, zxid)


class Witnesses:
    """Collects witnesses for the time `limit_ms`, and dates znodes by them. Paths have the chroot in front.

    A moved tenant keeps the zxids of its former cluster, which can be compared only with each other. `moved_at` gives
    the zxid of the last move for a top-level name, or 0.
    """

    def __init__(self, limit_ms: float, history: Bounds, moved_at: Callable[[str], float]) -> None:
        self._limit_ms = limit_ms
        self._moved_at = moved_at
        self._cluster = history
        self._tenants = defaultdict[str, Bounds](Bounds)

    def add(self, path: str, stat: Stat) -> None:
        """Take a znode's creation and last write as witnesses. Servers make up the Stats of their own znodes."""
        tenant = _tenant_of(path)
        for zxid, time_ms in (stat.czxid, stat.ctime), (stat.mzxid, stat.mtime):
            if zxid > 0 and time_ms > 0 and not is_within(path, SYSTEM):
                bounds = self._tenants[tenant] if zxid < self._moved_at(tenant) else self._cluster
                bounds.add(zxid, time_ms < self._limit_ms)

    def age(self, path: str, stat: Stat) -> Age:
        """Date a znode by its value and, if it has no children, by the loss of its last child."""
        if stat.mtime >= self._limit_ms:
            return Age.RECENT
        if stat.num_children or stat.pzxid <= stat.mzxid:
            return Age.OLD
        moved_at = self._moved_at(tenant := _tenant_of(path))
        bounds = self._tenants[tenant] if stat.pzxid < moved_at else self._cluster
        is_old = stat.pzxid <= bounds.old or stat.pzxid < moved_at <= self._cluster.old
        is_recent = stat.pzxid >= bounds.recent
        if is_old == is_recent:
            return Age.UNPROVED
        return Age.OLD if is_old else Age.RECENT


def _tenant_of(path: str) -> str:
    return path[1:].partition("/")[0]
