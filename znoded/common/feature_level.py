"""Feature levels: which commands, peer frames and stored tables the members of a cluster may use.

Anything that an older version would not know, or would apply differently, belongs to a level. A command or a table is
used only when `Tree.level` has reached its level, and a frame is sent only to a peer that supports its level.
"""

from __future__ import annotations

import hashlib
import re
from enum import IntEnum
from functools import cache
from itertools import product

from znoded import __version__


def build_id(version: str) -> str:
    """What a release has in `srvr` in the place of ZooKeeper's commit."""
    return hashlib.sha1(f"znoded {version}".encode(), usedforsecurity=False).hexdigest()


#: Stands for this release in the version text of `srvr`, where ZooKeeper has its commit.
BUILD_ID = build_id(__version__)
#: `srvr` has only a hash of the version, so the minor and patch numbers below this are tried.
_VERSION_PART_LIMIT = 50


def release_in(srvr: bytes) -> tuple[int, ...]:
    """The version of znoded in an answer to `srvr`; empty for any other server."""
    found = re.search(rb"-([0-9a-f]{40})", srvr)
    return _versions_by_build_id().get(found[1].decode(), ()) if found else ()


@cache
def _versions_by_build_id() -> dict[str, tuple[int, ...]]:
    majors, parts = range(int(__version__.partition(".")[0]) + 1), range(_VERSION_PART_LIMIT)
    return {build_id(".".join(map(str, each))): each for each in product(majors, parts, parts)}


class Level(IntEnum):
    """Each level includes the ones before it."""

    #: znoded 0.1, which does not know about levels.
    BASE = 1
    #: znoded 0.2: leader-assigned times, the keyspace limit, state digests, the zxid base.
    ONE_ENGINE = 2
    #: znoded 0.3: moving tenants between cells.
    TENANT_MOVES = 3
    #: znoded 0.4: incarnations in the membership, confirmed session reports, digests at proxies.
    SAFETY = 4
    #: znoded 0.5: reports of disk faults and snapshot progress, the repair of one of two voters in any term,
    #: the memory limit.
    HEALING = 5
    #: znoded 0.6: process ids in the handshake, the comparison of commits at the start of a link, ephemeral puts.
    LINEAGE = 6


#: The highest level that this version supports.
CURRENT = max(Level)
#: Not every release adds a level: 0.7 has none of its own.
FIRST_RELEASES: dict[int, str] = {
    Level.BASE: "0.1",
    Level.ONE_ENGINE: "0.2",
    Level.TENANT_MOVES: "0.3",
    Level.SAFETY: "0.4",
    Level.HEALING: "0.5",
    Level.LINEAGE: "0.6",
}


def first_release(level: int) -> str:
    """Name the oldest release that supports the level, after the word "znoded". A newer server's level is unknown."""
    return FIRST_RELEASES.get(level, f"with feature level {level:d}")


class UpgradeNeeded(Exception):
    """The cluster or its data uses something that this version does not know. The member must stop."""

    @classmethod
    def for_level(cls, user: str, level: int, version: str) -> UpgradeNeeded:
        """`user` needs feature level `level`, which znoded `version` supports."""
        return cls(
            f"{user} needs feature level {level}, and znoded {__version__} supports levels up to {CURRENT:d}; "
            f"upgrade this member to znoded {version} or later"
        )
