"""A member that a crowd of readers wakes for a few requests at a time rests a moment, and then finds more.

To be woken costs as much as several reads, and on a machine that is full it takes the processor from who sends the
next ones. Network cards hold back their interrupts for the same reason. A few clients never wait, however fast they
ask, and neither does a member that has enough to do. That one only lets other processes go first now and then: left
alone, the kernel would have them wait for milliseconds, until its next tick.
"""

from __future__ import annotations

import os
import time
from collections.abc import Callable, Sequence

from znoded.server.connection import ClientConnection

Received = Sequence[tuple[ClientConnection, bytes]]

#: So many different connections within so long are a crowd, for as long again.
CROWD_CONNECTIONS = 24
CROWD_WITHIN_S = 0.004
#: So many at one time are worth being woken for.
ENOUGH_CONNECTIONS = 8
#: As long as a dozen reads take. The reactor stands still meanwhile: its timers cannot wait less than a millisecond.
REST_S = 0.00015
#: After so long without a rest, who waits for this processor gets it. More often, and a busy neighbour gets too much.
YIELD_AFTER_S = 0.001


class Moderation:
    """Stands between the poller and the pipeline of one member."""

    def __init__(self, serve: Callable[[Received], None], has_answered_all: Callable[[], bool]) -> None:
        """`has_answered_all` tells that no write and no read of this member's connections waits."""
        self._serve = serve
        self._has_answered_all = has_answered_all
        self._heard: set[int] = set()  # by identity, so that none is kept that has ended
        self._counts_until_s = 0.0
        self._crowded_until_s = 0.0
        self._yield_due_s = 0.0

    def serve(self, received: Received) -> None:
        """Serve what these connections received; then rest, if they were a few of a crowd, or yield."""
        self._serve(received)
        now_s = time.monotonic()
        if now_s >= self._counts_until_s:
            self._counts_until_s = now_s + CROWD_WITHIN_S
            self._heard.clear()
        if len(self._heard) < CROWD_CONNECTIONS:
            self._heard.update([id(connection) for connection, _ in received])
        if len(self._heard) >= CROWD_CONNECTIONS:
            self._crowded_until_s = now_s + CROWD_WITHIN_S
        if now_s >= self._crowded_until_s or not self._has_answered_all():
            return
        if len(received) < ENOUGH_CONNECTIONS:
            time.sleep(REST_S)
        elif now_s >= self._yield_due_s:
            os.sched_yield()
        else:
            return
        self._yield_due_s = time.monotonic() + YIELD_AFTER_S
