"""Decides whether a znode was last modified before a cutoff time. No I/O.

A Stat has the zxid of the last change to its children (pzxid), but not the time. Zxids grow with time, so any zxid
with a known time is a "witness": if it is old, so are all lower zxids, and if it is recent, so are all higher ones.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum, auto

from znoded.cli.subtree.paths import SYSTEM, is_within
from znoded.jute.stat import Stat


class Age(Enum):
    """Whether a znode was last modified before a cutoff time. UNPROVED if unknown, or if a clock reset confuses it."""

    OLD = auto()
    RECENT = auto()
    UNPROVED = auto()


@dataclass
class Bounds:
    """The highest zxid that is known to be from before a cutoff time, and the lowest known to be from after it."""

    old: float = -math.inf
    recent: float = math.inf

    def add(self, zxid: int, is_old: bool) -> None:
        if is_old:
            self.old = max(self.old, zxid)
        else:
            self.recent = min(self.recent, zxid)


class Witnesses:
    """Collects zxids with known times, and uses them to tell whether znodes changed before the timestamp `limit_ms`.

    Paths include the chroot. A tenant that was moved from another cluster keeps that cluster's zxids, which cannot be
    compared with this cluster's. `moved_at` maps a tenant's top-level name to the zxid of its last move, or 0.
    """

    def __init__(self, limit_ms: float, history: Bounds, moved_at: Callable[[str], float]) -> None:
        self._limit_ms = limit_ms
        self._moved_at = moved_at
        self._cluster = history
        self._tenants = defaultdict[str, Bounds](Bounds)

    def add(self, path: str, stat: Stat) -> None:
        """Record the zxids and times of a znode's creation and last write. Ignores /zookeeper's synthetic Stats."""
        tenant = _tenant_of(path)
        for zxid, time_ms in (stat.czxid, stat.ctime), (stat.mzxid, stat.mtime):
            if zxid > 0 and time_ms > 0 and not is_within(path, SYSTEM):
                bounds = self._tenants[tenant] if zxid < self._moved_at(tenant) else self._cluster
                bounds.add(zxid, time_ms < self._limit_ms)

    def age(self, path: str, stat: Stat) -> Age:
        """Return a znode's `Age`, from its mtime and, if it is childless, from when its last child was deleted."""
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
