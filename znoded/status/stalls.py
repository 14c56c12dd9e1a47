"""Measures how long the reactor is kept from its work, by how late a timer fires."""

from __future__ import annotations

from collections.abc import Iterator

from twisted.internet.interfaces import IDelayedCall

from znoded.metrics.histogram import Histogram
from znoded.metrics.metric import PARENT, Metric, counter, durations
from znoded.net.reactor.interface import Reactor

INTERVAL_S = 0.1
#: A timer that is later than this counts as a stall. It is one of the histogram's bounds.
STALL_S = 0.1


class StallMonitor:
    """A long request, a garbage collection, swapping and CPU starvation all show here."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._delays = Histogram()
        self._timer: IDelayedCall | None = None

    def start(self) -> None:
        """Begin to measure."""
        self._timer = self._reactor.callLater(INTERVAL_S, self._fired, self._reactor.seconds() + INTERVAL_S)

    def stop(self) -> None:
        """Stop, if it was started."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _fired(self, due_s: float) -> None:
        self._delays.observe(max(0.0, self._reactor.seconds() - due_s))
        self.start()

    def metrics(self) -> Iterator[Metric]:
        """The delays, and how many of them were stalls."""
        yield durations("reactor_delay_seconds", self._delays, "How late a timer fired", PARENT)
        stalls = self._delays.count_above(STALL_S)
        yield counter("reactor_stalls", stalls, "stalls", "Timers that fired more than 100 ms late", PARENT)
