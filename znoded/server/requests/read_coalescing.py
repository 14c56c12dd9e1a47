"""A member that a crowd of readers wakes for a few requests at a time rests a moment, and then finds more.

To be woken costs as much as several reads, and on a machine that is full it takes the processor from who sends the
next ones. Network cards hold back their interrupts for the same reason. A few clients never wait, however fast they
ask, and neither does a member that has enough to do.

Since a crowd is recognised here, its coming and leaving are told from here too.
"""

from __future__ import annotations

import time
from collections.abc import Callable

from znoded.server.connection import Received

#: So many different connections within so long are a crowd, for as long again.
CROWD_CONNECTIONS = 24
CROWD_WITHIN_S = 0.004
#: So many at one time are worth being woken for.
ENOUGH_CONNECTIONS = 8
#: As long as a dozen reads take. The reactor stands still meanwhile: its timers cannot wait less than a millisecond.
REST_S = 0.00015
#: A crowd that was not heard for so long has left, and does not just wait for its answers.
CROWD_LEFT_S = 0.1


class ReadCoalescer:
    """Stands between the poller and the pipeline of one member."""

    def __init__(
        self, serve: Callable[[Received], None], has_answered_all: Callable[[], bool], on_crowd: Callable[[bool], None]
    ) -> None:
        """`has_answered_all` tells that no write and no read of this member's connections waits.

        `on_crowd` is told when a crowd has come, and by `expire_crowd` when it has left.
        """
        #: How long it has rested.
        self.rested_s = 0.0
        self._serve = serve
        self._has_answered_all = has_answered_all
        self._on_crowd = on_crowd
        self._has_crowd = False
        self._heard: set[int] = set()  # by identity, so that none is kept that has ended
        self._counts_until_s = 0.0
        self._crowded_until_s = 0.0

    def serve(self, received: Received) -> None:
        """Serve what these connections received; then rest, if they were a few of a crowd."""
        self._serve(received)
        now_s = time.monotonic()
        if now_s >= self._counts_until_s:
            self._counts_until_s = now_s + CROWD_WITHIN_S
            self._heard.clear()
        if len(self._heard) < CROWD_CONNECTIONS:
            self._heard.update([id(connection) for connection, _ in received])
        if len(self._heard) >= CROWD_CONNECTIONS:
            self._crowded_until_s = now_s + CROWD_WITHIN_S
            if not self._has_crowd:
                self._has_crowd = True
                self._on_crowd(True)
        if len(received) < ENOUGH_CONNECTIONS and now_s < self._crowded_until_s and self._has_answered_all():
            time.sleep(REST_S)
            self.rested_s += time.monotonic() - now_s

    def expire_crowd(self) -> None:
        """Tell if the crowd has left; for a timer, since nobody may ask anything after it."""
        if self._has_crowd and time.monotonic() >= self._crowded_until_s + CROWD_LEFT_S:
            self._has_crowd = False
            self._on_crowd(False)
