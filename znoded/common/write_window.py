"""Bounds the writes in flight by the time that they take to apply.

Reads, session reports and resumes wait behind the writes that are in the log. A fixed limit that keeps a fast cluster
busy would outlast every lease on one with little CPU time, so the limit follows the measured throughput.
"""

from __future__ import annotations

from collections.abc import Callable

#: The half-life of the count of recently applied writes. It is also about how long a full window takes to apply: a
#: quarter of the shortest default lease.
HALF_LIFE_S = 0.5
#: The share of the recently applied writes that may be in flight. Below 1, so that a slow round trip shrinks the window
#: even if all its writes are applied at once.
GAIN = 0.5


class WriteWindow:
    """An adaptive limit on writes in flight. It grows with throughput, and decays to `minimum` when idle.

    So a burst after an idle period starts small. The caller chooses the unit: a number of writes, or their cost.
    """

    def __init__(self, minimum: int, clock_s: Callable[[], float]) -> None:
        self._minimum = minimum
        self._clock_s = clock_s
        self._updated_s = clock_s()
        self._total_applied = 0
        self._recently_applied = 0.0

    def update(self, total_applied: int) -> int:
        """Update the window from the running total of applied writes, and return its new size.

        Writes applied since the previous call decay as if they were applied right after that call.
        """
        now_s = self._clock_s()
        self._recently_applied += total_applied - self._total_applied
        self._recently_applied *= 0.5 ** ((now_s - self._updated_s) / HALF_LIFE_S)
        self._total_applied, self._updated_s = total_applied, now_s
        return self._minimum + int(GAIN * self._recently_applied)
