"""Periodic work that shares timers, so that an idle process wakes once for all that is due.

Each job runs at the multiples of its interval, counted from the start of the process' first job. Processes therefore
differ in phase, which keeps their election timeouts apart.
"""

from __future__ import annotations

from collections.abc import Callable
from math import gcd
from typing import Any, cast

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

#: While a job aligns with the shared timers, its pauses may shrink to this fraction of its interval.
SHORTEST_PAUSE = 0.9
US = 1_000_000
#: Timers are set this much early, so that rounding cannot leave one just short of due.
EARLY_US = 0.01


class Periodic:
    """Calls `call` at a regular interval. If `call` returns a Deferred, runs are skipped until it fires.

    Missed runs are dropped, and a late run does not postpone the next. With `fixed_delay`, a late run does postpone the
    next, so that a busy process has time to read its sockets between two runs.
    """

    def __init__(self, clock: IReactorTime, call: Callable[[], object], fixed_delay: bool = False) -> None:
        self.running = False
        self.interval_s = 0.0
        self._clock = clock
        self._call = call
        self._fixed_delay = fixed_delay
        self._ticks: _Ticks
        self._due_us = self._interval_us = self._step_us = self._shortest_us = 0
        self._is_waiting = False

    def start(self, interval_s: float, now: bool = True) -> None:
        """Start or restart the job with this interval. If `now`, the first run is immediate."""
        self.stop()
        self.running, self.interval_s = True, interval_s
        self._interval_us = interval_us = round(interval_s * US)
        self._step_us = interval_us if interval_us <= US else gcd(interval_us, US)  # long intervals align to seconds
        self._shortest_us = round(interval_us * SHORTEST_PAUSE)
        self._ticks = _ticks_of(self._clock)
        self._due_us = self._ticks.now_us()
        if now:
            self._run()
        else:
            self._schedule()

    def stop(self) -> None:
        """Cancel future runs. Do nothing if the job is not running."""
        if self.running:
            self.running = False
            self._ticks.remove(self._due_us, self._run)

    @property
    def due_s(self) -> float:
        """The time of the next run."""
        return self._ticks.origin_s + self._due_us / US

    def _schedule(self) -> None:
        ticks, interval_us, step_us = self._ticks, self._interval_us, self._step_us
        now_us = max(ticks.now_us(), self._due_us)
        since_us = now_us if self._fixed_delay else now_us - (now_us - self._due_us) % interval_us
        in_step_us = (since_us + interval_us) // step_us * step_us
        self._due_us = max(in_step_us, since_us + self._shortest_us, now_us + 1)
        ticks.add(self._due_us, self._run)

    def _run(self) -> None:
        self._schedule()
        if not self._is_waiting and (result := self._call()) is not None and isinstance(result, Deferred):
            self._is_waiting = True
            result.addBoth(self._finished)

    def _finished(self, result: object) -> object:
        self._is_waiting = False
        return result


class _Ticks:
    """One timer for all calls that are due at the same time. Times are microseconds from `origin_s`."""

    def __init__(self, clock: IReactorTime) -> None:
        self.origin_s = clock.seconds()
        self._clock = clock
        self._calls: dict[int, list[Callable[[], None]]] = {}
        self._timers: dict[int, IDelayedCall] = {}

    def now_us(self) -> int:
        return round((self._clock.seconds() - self.origin_s) * US)

    def add(self, due_us: int, call: Callable[[], None]) -> None:
        if due_us not in self._calls:
            self._calls[due_us] = []
            delay_s = max(0.0, self.origin_s + (due_us - EARLY_US) / US - self._clock.seconds())
            self._timers[due_us] = self._clock.callLater(delay_s, self._fire, due_us)
        self._calls[due_us].append(call)

    def remove(self, due_us: int, call: Callable[[], None]) -> None:
        self._calls[due_us].remove(call)
        if not self._calls[due_us] and due_us in self._timers:
            del self._calls[due_us]
            self._timers.pop(due_us).cancel()

    def _fire(self, due_us: int) -> None:
        del self._timers[due_us]
        calls = self._calls[due_us]
        try:
            while calls:
                calls.pop(0)()
        finally:
            if calls:  # a call raised, which the reactor logs; run the rest later
                self._timers[due_us] = self._clock.callLater(0, self._fire, due_us)
            else:
                del self._calls[due_us]


def _ticks_of(clock: IReactorTime) -> _Ticks:
    if not hasattr(clock, "shared_ticks"):
        cast(Any, clock).shared_ticks = _Ticks(clock)
    return cast(_Ticks, cast(Any, clock).shared_ticks)
