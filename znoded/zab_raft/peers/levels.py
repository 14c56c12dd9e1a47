"""Feature levels between members: what each one supports and allows, and what the cluster requires.

A member stores a required level in its data directory before it can receive anything of that level, so an older version
never opens a log that it would misread. The requirement travels ahead of everything else on a connection: in the
handshake, or in a LEVEL frame on a connection that is already open. It never goes down.

A member with a hold allows less than it supports. It still uses the newer frames, of which nothing is stored.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable
from struct import Struct
from typing import NamedTuple

from znoded import __version__
from znoded.common.feature_level import CURRENT, Level, UpgradeNeeded, first_release

PROCESS_BYTES = 6
#: znoded 0.1 accepts no additional field in a handshake, so the levels take the start of the nonce. The proofs cover
#: them, and 12 bytes remain random. The allowed level is random too below `Level.HEALING`, and the process id below
#: `Level.LINEAGE`.
_IN_NONCE = Struct(f">8sBB3BB{PROCESS_BYTES}s")
_MARKER = b"\xd2levels\x00"
_RELEASE = tuple(int(part) for part in re.findall(r"\d+", __version__)[:3])


class Versions(NamedTuple):
    """What one side of a handshake reports: the levels that it supports, requires and allows, and its version."""

    supported: int
    required: int
    allowed: int
    release: str
    #: Drawn at each start; it tells a member from a copy of it.
    process: bytes = b""

    @classmethod
    def of_nonce(cls, nonce: bytes) -> Versions:
        """A nonce without the marker comes from znoded 0.1."""
        marker, supported, required, *release, allowed, process = _IN_NONCE.unpack_from(nonce)
        if marker != _MARKER:
            return cls(Level.BASE, Level.BASE, Level.BASE, "0.1.0")
        allowed = allowed if supported >= Level.HEALING else supported
        process = process if supported >= Level.LINEAGE else b""
        return cls(supported, required, allowed, ".".join(map(str, release)), process)


class Levels:
    """This member's levels. `reported` is what each member, by number, allowed when it was last dialled.

    `on_raised()` is called when the required level has risen.
    """

    def __init__(self) -> None:
        self._process = os.urandom(PROCESS_BYTES)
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
        """The highest level that this member lets the cluster rise to. It adopts a higher one that is required."""
        return min(self.supported, self.hold or self.supported)

    @property
    def own_process(self) -> bytes:
        """This process' id, as the other side of a handshake reads it."""
        return Versions.of_nonce(self.in_nonce(bytes(_IN_NONCE.size))).process

    def keep_in(self, stored: int, store: Callable[[int], None], on_outdated: Callable[[UpgradeNeeded], None]) -> None:
        """Start from the level that the data directory requires. `store(level)` raises it there, or raises OSError.

        `on_outdated(error)` is called when the cluster requires more than this member supports.
        """
        self.required, self.store, self.on_outdated = stored, store, on_outdated

    def in_nonce(self, random: bytes) -> bytes:
        """A nonce of the same length as `random` that carries the levels."""
        levels = _IN_NONCE.pack(_MARKER, self.supported, self.required, *_RELEASE, self.allowed, self._process)
        return levels + random[len(levels) :]

    def require(self, level: int) -> None:
        """Refuse peers below `level` from now on, also after a restart. Raises OSError."""
        if level > self.required:
            self.store(level)
            self.required = level
            self.on_raised()

    def why_too_old(self, number: int, other: Versions) -> str:
        """Why member `number` is refused for its version; empty if it is not."""
        if other.supported >= self.required:
            return ""
        return (
            f"member {number} runs znoded {other.release}, which supports feature level {other.supported:d}, and the "
            f"cluster is at level {self.required:d}; upgrade member {number} to znoded {first_release(self.required)} "
            "or later"
        )

    def adopt(self, number: int, other: Versions) -> str:
        """Take over what a member of this cluster requires. Returns why that is impossible, or an empty string."""
        if other.required > self.supported:
            error = UpgradeNeeded.for_level("the cluster", other.required, other.release)
            self.on_outdated(error)
            return f"member {number} requires feature level {other.required}, which its peer does not support"
        try:
            self.require(other.required)
        except OSError as error:
            return f"feature level {other.required}, which member {number} requires, cannot be stored: {error}"
        return ""
