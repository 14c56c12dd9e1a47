"""Coalescing: briefly waits for many clients that were just answered, so that their next requests share a batch.

If one batch is in flight while the next fills, clients that send a request after each response split into alternating
groups, and each group pays for a whole batch. Databases delay their group commit for the same reason.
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
        self._since_s: float | None = None

    def note(self, is_holding: bool) -> None:
        """Record whether requests are being held back now. A delay is added to `total_s` when it ends."""
        if self._since_s is None:
            if is_holding:
                self._since_s = self._monotonic_s()
        elif not is_holding:
            self.total_s += self._monotonic_s() - self._since_s
            self._since_s = None


class BatchWindow:
    """Holds the next batch open until the expected number of requests has arrived, or a timeout expires."""

    def __init__(
        self,
        reactor: Reactor,
        min_count: int,
        max_count: int,
        timeout_per_request_s: float,
        on_timeout: Callable[[], None],
    ) -> None:
        """Create a window that waits for at most `max_count` requests, and not at all for fewer than `min_count`.

        `on_timeout` is called if the requests do not arrive in time.
        """
        self._reactor = reactor
        self._min_count = min_count
        self._max_count = max_count
        self._timeout_per_request_s = timeout_per_request_s
        self._on_timeout = on_timeout
        self._expected = 0
        self._timer: Any = None

    def expect(self, count: int) -> None:
        """Start waiting until most of the `count` expected requests have arrived. A running wait is not extended."""
        if count >= self._min_count and not self._expected:
            self._expected = min(int(count * EXPECTED_SHARE), self._max_count)
            self._timer = self._reactor.callLater(self._expected * self._timeout_per_request_s, self._give_up)

    def is_ready(self, waiting: int) -> bool:
        """Return whether the batch is ready: no wait is running, or enough requests are `waiting` to end it."""
        if 0 < self._expected <= waiting:
            self._expected = 0
            self._timer.cancel()
        return not self._expected

    def _give_up(self) -> None:
        self._expected = 0
        self._on_timeout()
