"""Detects that two members have committed different entries, without exchanging their logs. No I/O.

Raft never commits two entries at one index, but a quorum of rolled-back data directories can. The histories then
diverge at the start of a term. So each member remembers where its recent terms began, even after log compaction.
"""

from __future__ import annotations

from collections.abc import Iterable
from itertools import pairwise
from struct import Struct
from typing import NamedTuple

from znoded.jute.primitives import Reader, encode_vector
from znoded.zab_raft.core.messages import LogEnd

#: The number of term starts to keep, chosen to fit into one packet.
MAX_TERMS = 32

_START = Struct(">QQQI")
_END = Struct(">QQ")


class TermStart(NamedTuple):
    """The position of a term's first committed entry: at index `at`, after an entry of `previous_term`.

    Term numbers are reused if a quorum restarts from old copies of its data. The `checksum` of the term's first
    command, which has a timestamp, tells such terms apart. It is 0 until that command is applied.
    """

    term: int
    at: int
    previous_term: int
    checksum: int = 0


class Lineage(NamedTuple):
    """A summary of a member's log: its last committed entry, and the starts of its recent terms, oldest first."""

    committed: LogEnd
    starts: tuple[TermStart, ...]

    def conflict_with(self, other: Lineage) -> int:
        """Return a log index by which the two members have committed different entries; 0 if no conflict shows."""
        neighbours = pairwise(sorted(self._entries() + other._entries()))
        found = [later.index for each, later in neighbours if each.term < later.term and each.index >= later.index]
        checksums = {start.at: start.checksum for start in other.starts if start.checksum}
        found += [own.at for own in self.starts if own.checksum not in (0, checksums.get(own.at, own.checksum))]
        return min(found, default=0)

    def has_forgotten(self, index: int) -> bool:
        """Return whether `index` is older than the terms in this summary, so that a conflict there would not show."""
        return len(self.starts) == MAX_TERMS and self.starts[0].at > index

    def _entries(self) -> list[LogEnd]:
        """Return (term, index) of the last committed entry, and of the entries on both sides of each term change."""
        entries = [self.committed]
        for start in self.starts:
            entries += LogEnd(start.previous_term, start.at - 1), LogEnd(start.term, start.at)
        return [entry for entry in entries if entry.term]

    def encode(self) -> bytes:
        return _END.pack(*self.committed) + encode_starts(self.starts)

    @classmethod
    def decode(cls, payload: bytes) -> Lineage:
        """Decode a summary of a member's log, ignoring trailing bytes from a later release. Raises JuteError."""
        reader = Reader(payload)
        return cls(LogEnd(*reader.unpack(_END)), read_starts(reader))


def encode_starts(starts: Iterable[TermStart]) -> bytes:
    return encode_vector(list(starts), lambda start: _START.pack(*start))


def read_starts(reader: Reader) -> tuple[TermStart, ...]:
    """Decode a list of the log positions at which terms began, and keep the last `MAX_TERMS`. Raises JuteError."""
    return tuple(reader.vector(lambda each: TermStart(*each.unpack(_START)), _START.size) or ())[-MAX_TERMS:]
