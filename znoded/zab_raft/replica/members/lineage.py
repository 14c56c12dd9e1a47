"""Compares what two members have committed, without their logs. Pure.

Raft never commits two entries at one index, but a quorum of data directories that were rolled back does. The two
histories then part at the start of a term. So each member keeps where its recent terms began, beyond the log's reach.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from struct import Struct
from typing import NamedTuple

from znoded.jute.primitives import Reader, encode_vector
from znoded.zab_raft.core.messages import LogEnd

#: So many fit into one packet.
MAX_TERMS = 32

_START = Struct(">QQQI")
_END = Struct(">QQ")


class TermStart(NamedTuple):
    """The committed first entry of a term is at index `at`, behind an entry of `previous_term`.

    A rolled-back quorum uses term numbers again. The `checksum` of the term's first command, which has its leader's
    time, tells them apart; it is 0 until that command is applied.
    """

    term: int
    at: int
    previous_term: int
    checksum: int = 0


class Lineage(NamedTuple):
    """A member's last committed entry, and the starts of the last terms that it has applied, oldest first."""

    committed: LogEnd
    starts: tuple[TermStart, ...]

    def conflict_with(self, other: Lineage) -> int:
        """An index up to which the two have not committed the same entries; 0 if none is known."""
        neighbours = pairwise(sorted(self._entries() + other._entries()))
        found = [later.index for each, later in neighbours if each.term < later.term and each.index >= later.index]
        checksums = {start.at: start.checksum for start in other.starts if start.checksum}
        found += [own.at for own in self.starts if own.checksum not in (0, checksums.get(own.at, own.checksum))]
        return min(found, default=0)

    def has_forgotten(self, index: int) -> bool:
        """Whether the term of this entry is too old to be compared."""
        return len(self.starts) == MAX_TERMS and self.starts[0].at > index

    def _entries(self) -> list[LogEnd]:
        """The committed entries whose terms are known. Within one log, a later term has only higher indexes."""
        entries = [self.committed]
        for start in self.starts:
            entries += LogEnd(start.previous_term, start.at - 1), LogEnd(start.term, start.at)
        return [entry for entry in entries if entry.term]

    def encode(self) -> bytes:
        return _END.pack(*self.committed) + encode_starts(self.starts)

    @classmethod
    def decode(cls, payload: bytes) -> Lineage:
        """Raises JuteError. A later release may add more."""
        reader = Reader(payload)
        return cls(LogEnd(*reader.unpack(_END)), read_starts(reader))


def encode_starts(starts: Iterable[TermStart]) -> bytes:
    return encode_vector(list(starts), lambda start: _START.pack(*start))


def read_starts(reader: Reader) -> tuple[TermStart, ...]:
    """Raises JuteError."""
    return tuple(reader.vector(lambda each: TermStart(*each.unpack(_START)), _START.size) or ())[-MAX_TERMS:]
