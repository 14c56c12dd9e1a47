"""zxid jumps, which start a restored or imported cluster above every zxid that was issued before.

A backup shows neither later writes nor earlier restores. Only the wall clock orders these, so the new cluster starts
at the zxid that equals the time in microseconds since 1970. No cluster commits a million entries a second, so zxids
never overtake the clock. They stay below 2^53, which JSON clients read exactly, until the year 2255, and their upper
32 bits are an ordinary ZooKeeper epoch.
"""

from __future__ import annotations

import struct
from typing import NamedTuple

#: The maximum number of stored gaps. Beyond it, the oldest gaps are merged.
GAPS_LIMIT = 64
#: The epochs that an import skips: a ZooKeeper restarted by mistake needs this many elections to reach our zxids.
SPARE_EPOCHS = 64
EPOCH_SHIFT = 32
#: The minimum jump when the clock is behind the zxid: two months of 50,000 writes a second.
FALLBACK_JUMP = 1 << 38
#: In storage format 1, `znoded recover` added this to the log index, and recorded nothing in the state.
_FORMAT_1_JUMP = 1 << 40

_LEAD = struct.Struct(">q")
_GAP = struct.Struct(">qq")


class Gap(NamedTuple):
    """A range of skipped zxids, excluding both ends. They may have been assigned to writes that are now lost."""

    last_kept: int
    first_new: int


class Jumps(NamedTuple):
    """The stored record of a cluster's zxid jumps: the ranges of zxids that it skipped, as after a restore.

    A jump goes to the wall clock time in microseconds plus `lead`. `lead` is 0 unless an imported ZooKeeper's zxids
    were ahead of the clock.
    """

    gaps: tuple[Gap, ...] = ()
    lead: int = 0

    @classmethod
    def of_format_1(cls, index: int) -> Jumps:
        """Infer past zxid jumps from a log index, because storage format 1 did not record them.

        In that format, only a recovery produced an index of 2^40 or more.
        """
        jumped = index - index % _FORMAT_1_JUMP
        return cls((Gap(-1, jumped),)) if jumped > 0 else cls()

    def after_loss(self, zxid: int, now_us: int) -> tuple[int, Jumps]:
        """Return the zxid to restart at when the writes after `zxid` are lost, and a `Jumps` that records the skip."""
        first = now_us + self.lead
        if first <= zxid:  # the clock is wrong, but still distinguishes one restore from the next
            first = zxid + FALLBACK_JUMP + now_us % FALLBACK_JUMP
        gaps = (*self.gaps, Gap(zxid, first))
        if len(gaps) > GAPS_LIMIT:
            gaps = (Gap(gaps[0].last_kept, gaps[1].first_new), *gaps[2:])
        return first, self._replace(gaps=gaps)

    def after_import(self, zxid: int, now_us: int) -> tuple[int, Jumps]:
        """Return the zxid to start at after importing ZooKeeper's data up to `zxid`, and the updated `Jumps`."""
        first = max(now_us + self.lead, (zxid >> EPOCH_SHIFT) + SPARE_EPOCHS << EPOCH_SHIFT)
        return first, self._replace(lead=first - now_us)

    def precedes_loss(self, zxid: int) -> bool:
        """Return whether writes after `zxid` may have been lost, for example by a restore from a backup.

        A client whose last zxid is `zxid` may then have seen watch events for writes that the cluster does not have.
        """
        return bool(self.gaps) and zxid < self.gaps[-1].first_new

    def is_lost(self, zxid: int) -> bool:
        """Return whether a jump skipped `zxid`, which may therefore belong to a lost write."""
        return any(gap.last_kept < zxid < gap.first_new for gap in self.gaps)

    def skipped_to(self, zxid: int) -> int | None:
        """Return the zxid reached by the jump that skipped `zxid`, or None if no jump is known to have skipped it.

        Jumps from storage format 1 are ignored, because their start was not recorded.
        """
        return next((gap.first_new for gap in self.gaps if 0 <= gap.last_kept < zxid < gap.first_new), None)

    def encode(self) -> bytes:
        """Encode the record for the checkpoint."""
        return _LEAD.pack(self.lead) + b"".join(_GAP.pack(*gap) for gap in self.gaps)

    @classmethod
    def decode(cls, stored: bytes) -> Jumps:
        gaps = tuple(Gap(*fields) for fields in _GAP.iter_unpack(stored[_LEAD.size :]))
        return cls(gaps, _LEAD.unpack_from(stored)[0])
