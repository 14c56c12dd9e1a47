"""Read coalescing: during a burst, a member that woke up for only a few requests sleeps briefly to batch more.

A burst is many connections sending at about the same time. A wake-up costs as much as several reads, and on a saturated
machine it takes the CPU from the clients. Network cards coalesce interrupts for the same reason. There is no sleep with
only a few clients, however fast they send, or when the batches are large already.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from znoded.server.connection import Received

#: A burst is this many distinct connections sending within one window. It then lasts for one more window.
BURST_CONNECTIONS = 24
BURST_WINDOW_S = 0.004
#: There is no sleep after a batch with at least this many connections.
ENOUGH_CONNECTIONS = 8
#: About the time of a dozen reads. The sleep blocks the reactor, whose timers cannot wait less than a millisecond.
SLEEP_S = 0.00015
#: A burst is reported as ended after this delay, which rules out that its clients are just waiting for replies.
BURST_END_S = 0.1


class ReadCoalescer:
    """Passes input from the poller to the pipeline, and sleeps briefly during bursts to get larger batches."""

    def __init__(
        self, serve: Callable[[Received], None], has_answered_all: Callable[[], bool], on_burst: Callable[[bool], None]
    ) -> None:
        """Wrap `serve`, the handler of client input, so that it gets larger batches while many clients send at once.

        `on_burst` is called with True when such a burst starts, and with False when it has ended. `has_answered_all()`
        returns whether no read or write is pending; only then may the process sleep.
        """
        #: The total time slept.
        self.slept_s = 0.0
        self._serve = serve
        self._has_answered_all = has_answered_all
        self._on_burst = on_burst
        self._is_in_burst = False
        self._senders: set[int] = set()  # the `id()` of each connection, so that closed ones can be freed
        self._counts_until_s = 0.0
        self._burst_until_s = 0.0

    def serve(self, received: Received) -> None:
        """Serve a batch of input. If it was small while many clients are active, sleep so that the next is larger."""
        self._serve(received)
        now_s = time.monotonic()
        if now_s >= self._counts_until_s:
            self._counts_until_s = now_s + BURST_WINDOW_S
            self._senders.clear()
        if len(self._senders) < BURST_CONNECTIONS:
            self._senders.update([id(connection) for connection, _ in received])
        if len(self._senders) >= BURST_CONNECTIONS:
            self._burst_until_s = now_s + BURST_WINDOW_S
            if not self._is_in_burst:
                self._is_in_burst = True
                self._on_burst(True)
        if len(received) < ENOUGH_CONNECTIONS and now_s < self._burst_until_s and self._has_answered_all():
            time.sleep(SLEEP_S)
            self.slept_s += time.monotonic() - now_s

    def expire_burst(self) -> None:
        """Call `on_burst(False)` if many clients were sending at once, but have stopped. Call this from a timer."""
        if self._is_in_burst and time.monotonic() >= self._burst_until_s + BURST_END_S:
            self._is_in_burst = False
            self._on_burst(False)
