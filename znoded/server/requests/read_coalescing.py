"""Read coalescing: in a burst, a member that was woken for only a few requests sleeps briefly, and then finds more.

To be woken costs as much as several reads, and on a machine that is full it takes the processor from who sends the
next ones. Network cards hold back their interrupts for the same reason. A few clients never wait, however fast they
ask, and neither does a member that has enough to do.

A burst is many connections that send at about the same time. Its start and its end are reported from here.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from znoded.server.connection import Received

#: So many different connections within so long are a burst, which lasts as long again.
BURST_CONNECTIONS = 24
BURST_WINDOW_S = 0.004
#: So many at one time are worth being woken for.
ENOUGH_CONNECTIONS = 8
#: As long as a dozen reads take. The reactor stands still meanwhile: its timers cannot wait less than a millisecond.
REST_S = 0.00015
#: After this much silence a burst has ended: its clients do not just wait for their answers.
BURST_END_S = 0.1


class ReadCoalescer:
    """Stands between the poller and the pipeline of one member."""

    def __init__(
        self, serve: Callable[[Received], None], has_answered_all: Callable[[], bool], on_burst: Callable[[bool], None]
    ) -> None:
        """`has_answered_all` tells that no write and no read of this member's connections waits.

        `on_burst` is called with True when a burst starts, and by `expire_burst` with False when it has ended.
        """
        #: How long it has rested.
        self.rested_s = 0.0
        self._serve = serve
        self._has_answered_all = has_answered_all
        self._on_burst = on_burst
        self._is_in_burst = False
        self._heard: set[int] = set()  # by identity, so that none is kept that has ended
        self._counts_until_s = 0.0
        self._burst_until_s = 0.0

    def serve(self, received: Received) -> None:
        """Serve what these connections received; then rest, if they were a small part of a burst."""
        self._serve(received)
        now_s = time.monotonic()
        if now_s >= self._counts_until_s:
            self._counts_until_s = now_s + BURST_WINDOW_S
            self._heard.clear()
        if len(self._heard) < BURST_CONNECTIONS:
            self._heard.update([id(connection) for connection, _ in received])
        if len(self._heard) >= BURST_CONNECTIONS:
            self._burst_until_s = now_s + BURST_WINDOW_S
            if not self._is_in_burst:
                self._is_in_burst = True
                self._on_burst(True)
        if len(received) < ENOUGH_CONNECTIONS and now_s < self._burst_until_s and self._has_answered_all():
            time.sleep(REST_S)
            self.rested_s += time.monotonic() - now_s

    def expire_burst(self) -> None:
        """Report the end of a burst. A timer calls this, since no request may follow the burst."""
        if self._is_in_burst and time.monotonic() >= self._burst_until_s + BURST_END_S:
            self._is_in_burst = False
            self._on_burst(False)
