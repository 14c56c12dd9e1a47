"""Negotiates *feature levels*, which number the versions of the log and peer formats, for rolling upgrades.

Each member supports levels up to some maximum, and the cluster requires one level of all members, which never drops. A
member stores the required level on disk before it receives data in that format, so an older version never opens a log
that it would misread. The level is therefore sent first: in the handshake, or in a LEVEL frame.

An operator can cap the level that a member allows (a *hold*), which keeps the cluster from raising its required level.
The cap does not disable newer kinds of frame that write nothing to disk.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from typing import NamedTuple

from znoded import __version__
from znoded.common.feature_level import CURRENT, LAST_RELEASE, Level, UpgradeNeeded, release_name

PROCESS_BYTES = 6
RELEASE = tuple(int(part) for part in re.findall(r"\d+", __version__)[:3])


class Versions(NamedTuple):
    """A peer's release and feature levels, as sent in the handshake.

    `supported` is the highest level that its code understands, and `allowed` is that level capped by its operator.
    `required` is the level that every member of its cluster must support.
    """

    supported: int
    required: int
    allowed: int
    release: tuple[int, ...]
    #: A random id, new at each start, that distinguishes a member from a process on a copy of its directory.
    process: bytes

    def why_unsupported(self, name: str) -> str:
        """Return an error text if this peer, called `name`, is older than the last release, or else ""."""
        return "" if self.release >= LAST_RELEASE else too_old(name, release_name(self.release))


def too_old(name: str, release: str) -> str:
    """Return the error text for a peer, called `name`, that runs a `release` before the last one."""
    last = release_name(LAST_RELEASE)
    return (
        f"{name} runs znoded {release}, and {__version__} works only beside {last} or later; "
        f"stop all servers and upgrade them together, or go through {last}, one server at a time"
    )


class Levels:
    """Tracks the newest data format (feature level) that this member supports, and the one that its cluster requires.

    `allowed` is the supported level, capped by the operator. `reported` has each other member's `allowed`, by member
    number, as of when this member last dialled it. `on_raised()` is called when the required level rises.
    """

    def __init__(self) -> None:
        self.own_process = os.urandom(PROCESS_BYTES)
        self.release = RELEASE
        self.supported: int = CURRENT
        self.required: int = Level.BASE
        #: The operator's limit for the required level; 0 for none.
        self.hold = 0
        self.reported: dict[int, int] = {}
        self.store: Callable[[int], None] = lambda level: None
        self.on_raised: Callable[[], None] = lambda: None
        self.on_outdated: Callable[[UpgradeNeeded], None] = lambda error: None

    @property
    def allowed(self) -> int:
        """The highest feature level that this member agrees to raise the cluster to.

        The member still adopts a higher level if the cluster already requires it.
        """
        return min(self.supported, self.hold or self.supported)

    @property
    def versions(self) -> Versions:
        """What this process says of itself in a handshake."""
        return Versions(self.supported, self.required, self.allowed, self.release, self.own_process)

    def use_storage(
        self, stored: int, store: Callable[[int], None], on_outdated: Callable[[UpgradeNeeded], None]
    ) -> None:
        """Set the feature level that the cluster requires to `stored`, as read from disk. `store` saves any increase.

        `store` may raise OSError. `on_outdated(error)` is called if the cluster requires an unsupported level.
        """
        self.required, self.store, self.on_outdated = stored, store, on_outdated

    def require(self, level: int) -> None:
        """Durably raise the required feature level to `level`, so that older peers are rejected. Raises OSError."""
        if level > self.required:
            self.store(level)
            self.required = level
            self.on_raised()

    def why_too_old(self, number: int, other: Versions) -> str:
        """Return an error text if member `number` is too old for the cluster or for this release, or else ""."""
        if other.supported >= self.required:
            return other.why_unsupported(f"member {number}")
        return (
            f"member {number} runs znoded {release_name(other.release)}, which supports feature level "
            f"{other.supported:d}, and the cluster is at level {self.required:d}; upgrade member {number} to znoded "
            f"{__version__}"
        )

    def adopt(self, number: int, other: Versions) -> str:
        """Require the feature level that a peer requires, if higher. Return why it cannot be used or stored, or ""."""
        if other.required > self.supported:
            error = UpgradeNeeded.for_level("the cluster", other.required, release_name(other.release))
            self.on_outdated(error)
            return f"member {number} requires feature level {other.required}, which its peer does not support"
        try:
            self.require(other.required)
        except OSError as error:
            return f"feature level {other.required}, which member {number} requires, cannot be stored: {error}"
        return ""
