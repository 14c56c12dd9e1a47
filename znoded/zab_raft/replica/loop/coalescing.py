"""Delays a batch briefly after many clients were answered, so that their next requests all get into it.

Otherwise clients that send a request after each response split into groups that take turns, each with the overhead of
its own batch. Databases delay their group commit for the same reason.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from znoded.net.reactor.interface import Reactor

#: The fraction of the clients to wait for. Waiting for the slowest would delay all the rest.
EXPECTED_SHARE = 7 / 8


class DelayTimer:
    """Adds up the time during which a batching delay held requests back."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self.total_s = 0.0
        self._monotonic_s = monotonic_s
        self._since_s = 0.0
        self.is_holding = False

    def note(self, is_holding: bool) -> None:
        """Record whether requests are now waiting for their batch to fill. Each finished wait adds to `total_s`."""
        if is_holding == self.is_holding:
            return
        self.is_holding = is_holding
        if is_holding:
            self._since_s = self._monotonic_s()
        else:
            self.total_s += self._monotonic_s() - self._since_s


class BatchWindow:
    """Delays a batch of requests until the clients that were just answered have sent their next ones, or a timeout."""

    def __init__(
        self,
        reactor: Reactor,
        min_count: int,
        max_count: int,
        timeout_per_request_s: float,
        on_timeout: Callable[[], None],
    ) -> None:
        """Create the window. It does not wait if fewer than `min_count` requests are announced with `expect`.

        It waits for at most `max_count` requests, and calls `on_timeout` if they do not arrive in time.
        """
        self._reactor = reactor
        self._min_count = min_count
        self._max_count = max_count
        self._timeout_per_request_s = timeout_per_request_s
        self._on_timeout = on_timeout
        self._expected = 0
        self._timer: Any = None

    @property
    def is_waiting(self) -> bool:
        """Whether the next batch is being held back for the expected requests."""
        return self._expected > 0

    def expect(self, count: int) -> None:
        """Hold the next batch back until 7/8 of `count` requests have arrived. A wait in progress is not extended."""
        if count >= self._min_count and not self._expected:
            self._expected = min(int(count * EXPECTED_SHARE), self._max_count)
            self._timer = self._reactor.callLater(self._expected * self._timeout_per_request_s, self._give_up)

    def is_ready(self, waiting: int) -> bool:
        """Return whether a batch of `waiting` requests may go ahead, or should be held back for more to arrive."""
        if 0 < self._expected <= waiting:
            self._expected = 0
            self._timer.cancel()
        return not self._expected

    def _give_up(self) -> None:
        self._expected = 0
        self._on_timeout()
