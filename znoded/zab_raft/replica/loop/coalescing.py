"""Coalescing: a short wait for many clients that were just answered, so that their next requests share a batch.

Where one batch is under way while the next collects, clients that ask again when they are answered fall into groups
that take turns, and each group pays for a whole batch. Databases delay their group commit for the same reason.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from znoded.net.reactor.interface import Reactor

#: The share of the clients that is waited for; the last ones would hold up all others.
EXPECTED_SHARE = 7 / 8


class DelayTimer:
    """Adds up the time during which a batching delay held requests back."""

    def __init__(self, monotonic_s: Callable[[], float]) -> None:
        self.total_s = 0.0
        self._monotonic_s = monotonic_s
        self._since_s: float | None = None

    def note(self, is_holding: bool) -> None:
        """Whether requests are held back from now on. A delay counts when it has ended."""
        if self._since_s is None:
            if is_holding:
                self._since_s = self._monotonic_s()
        elif not is_holding:
            self.total_s += self._monotonic_s() - self._since_s
            self._since_s = None


class BatchWindow:
    """Says whether enough requests have come for the next batch."""

    def __init__(
        self,
        reactor: Reactor,
        min_count: int,
        max_count: int,
        timeout_per_request_s: float,
        gave_up: Callable[[], None],
    ) -> None:
        """The window waits for at least `min_count` requests or not at all, and for at most `max_count`.

        `gave_up` is called when they did not come in time.
        """
        self._reactor = reactor
        self._min_count = min_count
        self._max_count = max_count
        self._timeout_per_request_s = timeout_per_request_s
        self._gave_up = gave_up
        self._expected = 0
        self._timer: Any = None

    def expect(self, count: int) -> None:
        """So many requests are answered just now, or wait already. A wait that has begun does not become longer."""
        if count >= self._min_count and not self._expected:
            self._expected = min(int(count * EXPECTED_SHARE), self._max_count)
            self._timer = self._reactor.callLater(self._expected * self._timeout_per_request_s, self._give_up)

    def has_come(self, waiting: int) -> bool:
        """Whether no more are expected than the `waiting` ones; that ends the wait."""
        if 0 < self._expected <= waiting:
            self._expected = 0
            self._timer.cancel()
        return not self._expected

    def _give_up(self) -> None:
        self._expected = 0
        self._gave_up()
