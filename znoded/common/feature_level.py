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
    """Return the hash of a znoded version, which `srvr` shows where ZooKeeper shows its Git commit."""
    return hashlib.sha1(f"znoded {version}".encode(), usedforsecurity=False).hexdigest()


BUILD_ID = build_id(__version__)
#: `srvr` shows only a hash of the version. To reverse it, all minor and patch numbers below this limit are tried.
_VERSION_PART_LIMIT = 50


def parse_release(srvr: bytes) -> tuple[int, ...]:
    """Return the znoded version in a `srvr` response, or an empty tuple if the server is not znoded."""
    found = re.search(rb"-([0-9a-f]{40})", srvr)
    return _versions_by_build_id().get(found[1].decode(), ()) if found else ()


@cache
def _versions_by_build_id() -> dict[str, tuple[int, ...]]:
    majors, parts = range(int(__version__.partition(".")[0]) + 1), range(_VERSION_PART_LIMIT)
    return {build_id(".".join(map(str, each))): each for each in product(majors, parts, parts)}


class Level(IntEnum):
    """A feature level: the commands, peer frames and tables that a cluster may use. Each includes all lower levels.

    From level 7, a level is named after its release, and each of its features is an alias, which is what code compares
    with. Iteration and `name` give only the level's own name.
    """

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

    RELEASE_0_10 = 7
    #: A path's quota or lock-delay needs ADMIN on that path.
    SETTINGS_NEED_ADMIN = RELEASE_0_10
    #: Sequence numbers end at 2^31 - 1, and do not wrap.
    SEQUENCE_LIMIT = RELEASE_0_10
    #: The names of the HTTP API's contenders begin with their number, so that all libraries sort them.
    NUMBERED_CONTENDERS = RELEASE_0_10
    #: A report on a member's sessions has a peer frame of its own.
    TELL_FRAME = RELEASE_0_10
    #: A request to transfer the leadership has a peer frame of its own.
    TRANSFER_FRAME = RELEASE_0_10

    RELEASE_0_11 = 8
    #: A znode that the HTTP API creates without an ACL inherits its parent's, as does one with `inherit:parent`.
    INHERITED_ACLS = RELEASE_0_11
    #: The HTTP API can create a missing parent as a container.
    CONTAINER_PARENTS = RELEASE_0_11
    #: A used-up sequence counter gives its last number to one ephemeral child at a time.
    LAST_SEQUENCE_NUMBER = RELEASE_0_11
    #: A lock's persistent child does not cancel its lock-delay.
    DELAY_IGNORES_PERSISTENT = RELEASE_0_11
    #: The history records why a session ended.
    SESSION_ENDINGS = RELEASE_0_11
    #: The leader gives a session's report a grace, so that reads in quick succession share one report.
    REPORT_GRACE = RELEASE_0_11


#: The highest level that this version supports.
CURRENT = max(Level)
#: The oldest release that may run beside this one, and to which a held cluster can go back.
LAST_RELEASE = (0, 10, 0)


def release_name(release: tuple[int, ...]) -> str:
    return ".".join(map(str, release))


class UpgradeNeeded(Exception):
    """The cluster or its data uses something that this version does not know. The member must stop."""

    @classmethod
    def for_level(cls, user: str, level: int, version: str) -> UpgradeNeeded:
        """Create the error that says to upgrade to `version`. `user` names the thing that needs `level`."""
        return cls(
            f"{user} needs feature level {level}, and znoded {__version__} supports levels up to {CURRENT:d}; "
            f"upgrade this member to znoded {version} or later"
        )
