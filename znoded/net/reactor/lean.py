"""Twisted's epoll reactor, with less work for each socket and each turn. It cannot be imported without epoll."""

from __future__ import annotations

import os
import select
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress

from twisted.internet.epollreactor import EPollReactor
from twisted.internet.error import ReactorNotRunning

assert sys.platform == "linux"


class LeanReactor(EPollReactor):
    """Enters no logging context for a socket. That takes as long as to answer a read, and our log does without."""

    def __init__(self) -> None:
        self._soon: deque[Callable[[], object]] = deque()
        self._is_woken = self._is_polling = False
        self._bell = os.eventfd(0)
        super().__init__()  # type: ignore[no-untyped-call]
        self._poller.register(self._bell, select.EPOLLIN | select.EPOLLET)  # each write is an event: it is never read

    def wakeUp(self) -> None:
        """Have the reactor look at its queues, from any thread. Only one that may be asleep costs a system call."""
        self._is_woken = True
        if self._is_polling:
            os.eventfd_write(self._bell, 1)

    def call_soon(self, call: Callable[[], object]) -> None:
        """As `callLater(0, call)`, without the twenty calls that it takes to sort a timer in. It cannot be cancelled.

        If `call` raises, the main loop logs that, and the calls behind it stay queued.
        """
        self._soon.append(call)

    def stop(self) -> None:
        """Begin to wind up, unless that has begun: a second signal is no error."""
        with suppress(ReactorNotRunning):
            super().stop()

    def runUntilCurrent(self) -> None:
        """Run the timers that are due, then what is to be called soon; what that asks for comes behind the sockets."""
        self._is_woken = False
        super().runUntilCurrent()
        for _ in range(len(self._soon)):
            self._soon.popleft()()

    def doIteration(self, timeout_s: float | None) -> None:
        """Wait so long for sockets, without end for None, and serve those that are ready."""
        selectables = self._selectables
        self._is_polling = True  # before `_is_woken` is read, and `wakeUp` does the reverse: one sees the other
        events = self._poller.poll(0 if self._soon or self._is_woken else timeout_s, len(selectables) + 1)
        self._is_polling = False
        for descriptor, event in events:
            if descriptor in selectables:  # it may be the bell, or closed by an earlier one
                self._doReadOrWrite(selectables[descriptor], descriptor, event)  # type: ignore[no-untyped-call]
