"""Limits the writes in flight to as many as the cluster can apply in a short, fixed time.

Reads, session keep-alives and reconnecting clients all wait behind the writes that are already in the log. With a fixed
limit high enough for a fast cluster, that wait would outlast session timeouts on a cluster that is short of CPU. So the
limit follows the measured throughput.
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
        """Return how many writes may be in flight, given the running total of applied writes.

        The limit grows with the number of recently applied writes, a count that halves every HALF_LIFE_S. Writes since
        the previous call are treated as being as old as that call.
        """
        now_s = self._clock_s()
        self._recently_applied += total_applied - self._total_applied
        self._recently_applied *= 0.5 ** ((now_s - self._updated_s) / HALF_LIFE_S)
        self._total_applied, self._updated_s = total_applied, now_s
        return self._minimum + int(GAIN * self._recently_applied)
