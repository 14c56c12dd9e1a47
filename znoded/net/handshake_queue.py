"""Paces TLS handshakes. Each costs about a millisecond, and thousands at once must not delay pings and heartbeats."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable

from twisted.logger import Logger

from znoded.net.reactor_types import Reactor
from znoded.net.time_share import TimeShare

#: Handshakes may take at least this long in each reactor iteration.
SLICE_S = 0.01

log = Logger()


class HandshakeQueue:
    """Runs handshakes in the order of their arrival: at once while the iteration has time left, else in a later one."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._waiting: deque[Callable[[], None]] = deque()
        self._share = TimeShare(SLICE_S)
        self._spent_s = 0.0  # on those that ran at once in this iteration
        self._is_scheduled = False

    def run(self, handshake: Callable[[], None]) -> None:
        """Call `handshake`, now or soon."""
        self._schedule()
        if self._waiting or self._spent_s >= SLICE_S:
            self._waiting.append(handshake)
            return
        began_s = time.monotonic()
        handshake()
        self._spent_s += time.monotonic() - began_s

    def _schedule(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            self._share.pause()
            self._reactor.callLater(0, self._next_slice)

    def _next_slice(self) -> None:
        self._is_scheduled = False
        self._spent_s = 0.0
        deadline_s = self._share.deadline_s()
        while self._waiting:
            try:
                self._waiting.popleft()()
            except Exception:
                log.failure("internal error in a TLS handshake")
            if time.monotonic() >= deadline_s:
                break
        if self._waiting:
            self._schedule()
