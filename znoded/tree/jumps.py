"""Makes a restored or imported cluster skip ahead (*jump*) to a zxid above every zxid that was issued before.

A backup cannot tell which zxids were issued after it was taken, or by an earlier restore of it. So the new cluster
starts at the zxid that equals the time in microseconds since 1970. No cluster commits a million entries a second, so
zxids never overtake the clock. They stay below 2^53, which JSON clients read exactly, until the year 2255, and their
upper 32 bits are an ordinary ZooKeeper epoch.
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
    """The zxids strictly between these two, which a restore or recovery skipped because lost writes may have them."""

    last_kept: int
    first_new: int


class Jumps(NamedTuple):
    """The stored record of a cluster's zxid jumps: the ranges of zxids that it skipped, as after a restore.

    To skip ahead, the cluster sets its zxid to the wall clock time in microseconds, and adds the offset `lead`. That
    offset is 0 unless the zxids of an imported ZooKeeper were ahead of the clock.
    """

    gaps: tuple[Gap, ...] = ()
    lead: int = 0

    @classmethod
    def of_format_1(cls, index: int) -> Jumps:
        """Infer which zxids a cluster has skipped from its current log index. Storage format 1 did not record them.

        In that format, `znoded recover` added 2^40 to the log index, and nothing else produced so high an index.
        """
        jumped = index - index % _FORMAT_1_JUMP
        return cls((Gap(-1, jumped),)) if jumped > 0 else cls()

    @classmethod
    def of_partial_import(cls, zxid: int) -> Jumps:
        """Return the record of a seed that lacks ZooKeeper's writes after `zxid`. `after_import` sets the gap's end."""
        return cls((Gap(zxid, 0),))

    def after_loss(self, zxid: int, now_us: int) -> tuple[int, Jumps]:
        """Choose a clock-based zxid to restart at when writes after `zxid` are lost. Return it and the new record."""
        first = now_us + self.lead
        if first <= zxid:  # the clock is wrong, but still distinguishes one restore from the next
            first = zxid + FALLBACK_JUMP + now_us % FALLBACK_JUMP
        gaps = (*self.gaps, Gap(zxid, first))
        if len(gaps) > GAPS_LIMIT:
            gaps = (Gap(gaps[0].last_kept, gaps[1].first_new), *gaps[2:])
        return first, self._replace(gaps=gaps)

    def after_import(self, zxid: int, now_us: int) -> tuple[int, Jumps]:
        """Choose the first zxid for a cluster that imports ZooKeeper's data: above `zxid`, and at least `now_us`.

        Return that zxid, and a copy of this record whose `lead` says how far the zxid is ahead of the clock.
        """
        first = max(now_us + self.lead, (zxid >> EPOCH_SHIFT) + SPARE_EPOCHS << EPOCH_SHIFT)
        gaps = tuple(Gap(gap.last_kept, gap.first_new or first) for gap in self.gaps)
        return first, Jumps(gaps, first - now_us)

    def precedes_loss(self, zxid: int) -> bool:
        """Return whether `zxid` predates the cluster's latest loss of writes, such as a restore from a backup.

        A client whose last zxid is `zxid` may then have seen watch events for writes that the cluster does not have.
        """
        return bool(self.gaps) and zxid < self.gaps[-1].first_new

    def is_lost(self, zxid: int) -> bool:
        """Return whether a restore or recovery skipped `zxid`, because a lost write may have had that zxid."""
        return any(gap.last_kept < zxid < gap.first_new for gap in self.gaps)

    def skipped_to(self, zxid: int) -> int | None:
        """If a restore or recovery skipped `zxid`, return the zxid at which the cluster resumed; otherwise None.

        Skips from storage format 1 are ignored, because their start was not recorded.
        """
        return next((gap.first_new for gap in self.gaps if 0 <= gap.last_kept < zxid < gap.first_new), None)

    def encode(self) -> bytes:
        """Encode the record for the checkpoint."""
        return _LEAD.pack(self.lead) + b"".join(_GAP.pack(*gap) for gap in self.gaps)

    @classmethod
    def decode(cls, stored: bytes) -> Jumps:
        gaps = tuple(Gap(*fields) for fields in _GAP.iter_unpack(stored[_LEAD.size :]))
        return cls(gaps, _LEAD.unpack_from(stored)[0])
