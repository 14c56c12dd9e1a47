"""A histogram of durations that is cheap enough to update once for every batch of requests."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from math import inf, nan
from operator import add

#: Upper bounds of the buckets. The alert thresholds, 25 ms and 1 s, are bounds, so alerts need no interpolation.
BOUNDS_S = (
    0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, inf,
)  # fmt: skip


class Histogram:
    """Counts durations by bucket. One thread may write while another reads, so it takes no lock."""

    __slots__ = ("counts", "max_s", "min_s", "recent_max_s", "sum_s")

    def __init__(self) -> None:
        #: For each of `BOUNDS_S`, the observations up to that bound and above the one before it.
        self.counts = [0] * len(BOUNDS_S)
        self.sum_s = 0.0
        self.min_s = inf
        self.max_s = 0.0
        self.recent_max_s = 0.0

    def observe(self, duration_s: float, count: int = 1) -> None:
        """Record `count` events that each took `duration_s`."""
        if duration_s < self.min_s:
            self.min_s = duration_s
        if duration_s > self.recent_max_s:
            self.recent_max_s = duration_s
            self.max_s = max(self.max_s, duration_s)
        self.sum_s += duration_s * count
        self.counts[bisect_left(BOUNDS_S, duration_s)] += count

    def __add__(self, other: Histogram) -> Histogram:
        both = Histogram()
        both.counts = list(map(add, self.counts, other.counts))
        both.sum_s = self.sum_s + other.sum_s
        both.min_s, both.max_s = min(self.min_s, other.min_s), max(self.max_s, other.max_s)
        return both

    def take_recent_max_s(self) -> float:
        """The longest duration since the last call."""
        longest_s, self.recent_max_s = self.recent_max_s, 0.0
        return longest_s

    @property
    def count(self) -> int:
        """The number of observations."""
        return sum(self.counts)

    def count_above(self, bound_s: float) -> int:
        """Return the number of observations above `bound_s`, which must be a bucket boundary in `BOUNDS_S`."""
        return sum(self.counts[BOUNDS_S.index(bound_s) + 1 :])

    def quantile_s(self, rank: float, earlier: Sequence[int] = ()) -> float:
        """Estimate a quantile by interpolation inside its bucket; NaN without observations.

        `earlier` is an older copy of `counts`: only what was observed since then is considered.
        """
        counts = [now - then for now, then in zip(self.counts, earlier or [0] * len(BOUNDS_S), strict=True)]
        remaining = rank * sum(counts)
        for lower_s, upper_s, count in zip((0.0, *BOUNDS_S), BOUNDS_S, counts, strict=False):
            if count and remaining <= count:
                low_s, high_s = max(lower_s, self.min_s), min(upper_s, self.max_s)
                return low_s + (high_s - low_s) * remaining / count
            remaining -= count
        return nan
