"""Fair scheduling: a connection whose requests take long is queued, so that everybody else is served in between."""

from __future__ import annotations

import time
from collections import deque
from typing import TYPE_CHECKING

from twisted.logger import Logger

from znoded.net.reactor_types import Reactor
from znoded.net.time_share import TimeShare

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection

log = Logger()

#: What the requests of one connection may take before it goes to the end of the line.
TURN_S = 0.005


class FairScheduler:
    """The line of one member. In each reactor iteration its connections go on for a share of the time, once each."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._line: deque[ClientConnection] = deque()
        self._share = TimeShare(TURN_S)

    def wait(self, connection: ClientConnection) -> None:
        """Stop this connection, which is not in the line yet, until its turn comes."""
        connection.in_line = True
        self._line.append(connection)
        if len(self._line) == 1:
            self._go_on_later()

    def _go_on_later(self) -> None:
        self._share.pause()
        self._reactor.callLater(0, self._go_on)

    def _go_on(self) -> None:
        deadline_s = self._share.deadline_s()
        for _ in range(len(self._line)):
            self._next()
            if time.monotonic() >= deadline_s:
                break
        if self._line:
            self._go_on_later()

    def _next(self) -> None:
        connection = self._line[0]
        connection.in_line = False
        try:
            connection.go_on()  # may put it at the end of the line, where it must not be the first
        except Exception:
            log.failure("internal error while serving a client; closing its connection")
            connection.abort()
        self._line.popleft()
