"""Lower bounds on the age of changes, measured on this member's monotonic clock.

A command's timestamp comes from the wall clock of the leader at that time. After a failover or a clock adjustment,
comparing it with another wall clock could expire TTL nodes and history early. Every member therefore samples its
applied zxid over time, so that it has the samples when it becomes leader.
"""

from __future__ import annotations

from bisect import bisect_left

#: The largest assumed difference between the wall clocks of two members.
SKEW_MS = 24 * 3_600_000
#: Old samples are thinned out, which underestimates an age by at most this fraction of it.
PRECISION = 0.01
SAMPLES_LIMIT = 4096


class Ages:
    """Samples when this process applied which zxid, to tell how old a change is at least. `now_ms` is monotonic.

    For a change from before this process started, its wall clock timestamp is trusted too, with `skew_ms` of margin.
    Otherwise, a member that restarts more often than a znode's TTL would never expire that znode.
    """

    def __init__(self, zxid: int, now_ms: int, skew_ms: int) -> None:
        self.recovered_zxid = zxid
        self.skew_ms = skew_ms
        self._zxids = [zxid]
        self._times_ms = [now_ms]

    def sample(self, zxid: int, now_ms: int) -> None:
        """Record that all changes up to `zxid` were applied by `now_ms`."""
        if zxid > self._zxids[-1]:
            self._zxids.append(zxid)
            self._times_ms.append(now_ms)
            if len(self._zxids) % SAMPLES_LIMIT == 0:
                self._thin_out(now_ms)

    def newest_older_than(self, age_ms: int, now_ms: int) -> int:
        """Return the highest zxid that is known to have been applied more than `age_ms` ago, or -1."""
        count = bisect_left(self._times_ms, now_ms - age_ms)
        return self._zxids[count - 1] if count else -1

    def is_older(self, now_ms: int, wall_ms: int, zxid: int, time_ms: int, age_ms: int) -> bool:
        """Return whether the change at `zxid`, stamped `time_ms`, is known to be over `age_ms` old."""
        if zxid <= self.newest_older_than(age_ms, now_ms):
            return True
        return zxid <= self.recovered_zxid and wall_ms - time_ms > age_ms + self.skew_ms

    def _thin_out(self, now_ms: int) -> None:
        """Drop old (zxid, time) samples to save memory. Ages may then be too low by up to the fraction `PRECISION`."""
        times_ms, kept = self._times_ms, [0]
        for index in range(1, len(times_ms) - 1):
            next_ms = times_ms[index + 1]
            if next_ms - times_ms[kept[-1]] > (now_ms - next_ms) * PRECISION:
                kept.append(index)
        kept.append(len(times_ms) - 1)
        self._zxids = [self._zxids[index] for index in kept]
        self._times_ms = [times_ms[index] for index in kept]
