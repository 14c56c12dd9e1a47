"""Detects that clients wait in this process's queues, to be accepted or for their TLS handshakes."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, cast

from twisted.internet.interfaces import IReactorTime

#: A queue is a backlog once it has not been empty for this long.
BACKLOG_S = 0.25
#: A queue that nobody has looked at for this long counts as empty. A port is looked at only while it has clients.
STALE_S = 1.0


def backlog_of(reactor: IReactorTime) -> Backlog:
    """Return the process-wide `Backlog`, creating it on first use."""
    if not hasattr(reactor, "client_backlog"):
        cast(Any, reactor).client_backlog = Backlog(reactor)
    return cast(Backlog, cast(Any, reactor).client_backlog)


class Backlog:
    """Tracks for how long each queue of new connections has had clients in it."""

    def __init__(self, reactor: IReactorTime) -> None:
        self._clock = reactor.seconds
        #: By queue: since when it has had clients, and when that was last seen.
        self._waiting: dict[Hashable, tuple[float, float]] = {}
        #: The TLS handshakes that wait for their turn, and all whose connections ended before it came.
        self.handshake_count = self.abandoned_count = 0

    def note(self, queue: Hashable, has_clients: bool) -> None:
        """Record whether clients are left in `queue`. Call it whenever the queue was served, or is seen to grow."""
        before = self._waiting.pop(queue, None)
        if has_clients:
            now_s = self._clock()
            self._waiting[queue] = before[0] if before and now_s - before[1] < STALE_S else now_s, now_s

    def exists(self) -> bool:
        """Return whether any queue has had clients for `BACKLOG_S`, and still has."""
        if not self._waiting:
            return False
        now_s = self._clock()
        return any(
            seen_s - since_s >= BACKLOG_S and now_s - seen_s < STALE_S for since_s, seen_s in self._waiting.values()
        )
