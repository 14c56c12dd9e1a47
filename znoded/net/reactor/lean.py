"""Twisted's epoll reactor, with less overhead per socket and per iteration. It cannot be imported without epoll."""

from __future__ import annotations

import os
import select
import sys
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

from twisted.internet.epollreactor import EPollReactor
from twisted.internet.error import ReactorNotRunning
from twisted.logger import Logger

assert sys.platform == "linux"

log = Logger()

#: The longest poll. `epoll_wait` takes its timeout in ms, as a 32-bit number.
MAX_POLL_S = 3600.0


class LeanReactor(EPollReactor):
    """An epoll reactor that skips the per-socket logging context, which is unused and costs as much as a read."""

    def __init__(self) -> None:
        self._soon: deque[Callable[[], object]] = deque()
        self._from_threads: deque[Callable[[], object]] = deque()
        #: Schedules a call like `callLater(0, call)`, without a timer's twenty function calls. It cannot be cancelled.
        self.call_soon = self._soon.append
        self._is_woken = self._is_polling = False
        self._wakeup_fd = os.eventfd(0)
        super().__init__()  # type: ignore[no-untyped-call]
        self._poller.register(
            self._wakeup_fd, select.EPOLLIN | select.EPOLLET
        )  # edge-triggered, so it need not be read

    def wakeUp(self) -> None:
        """Wake the reactor from any thread. This makes a system call only if the reactor may be blocked in poll."""
        self._is_woken = True
        if self._is_polling:
            os.eventfd_write(self._wakeup_fd, 1)

    def callFromThread(self, call: Callable[..., object], *arguments: Any, **named: Any) -> None:  # type: ignore[override]
        """Schedule a call from any thread. Unlike Twisted's queue, this one runs without a pass over the timers."""
        self._from_threads.append(partial(call, *arguments, **named))
        self.wakeUp()

    def mainLoop(self) -> None:
        """Run iterations until the reactor has stopped. If a queued call raises, log that; later calls stay queued."""
        while self._started:
            try:
                self.runUntilCurrent()
                self.doIteration(self.timeout() if self.running else 0)
            except BaseException:
                log.failure("internal error in the main loop")
        log.info("Main loop terminated.")

    def stop(self) -> None:
        """Stop the reactor. Do nothing if it is already stopping, so that a second signal is not an error."""
        with suppress(ReactorNotRunning):
            super().stop()

    def runUntilCurrent(self) -> None:
        """Run the calls from threads, the due timers, and the `call_soon` queue, in this order."""
        self._is_woken = False
        if self._from_threads:
            _run_queued(self._from_threads)
        timers = self._pendingTimedCalls
        if self._newTimedCalls or self._justStopped or (timers and timers[0].time <= self.seconds()):
            super().runUntilCurrent()
        if self._soon:
            _run_queued(self._soon)

    def timeout(self) -> float | None:
        """Return how long the next poll may wait for the first timer, or None if there is no timer."""
        if self._newTimedCalls:
            self._insertNewDelayedCalls()
        if not self._pendingTimedCalls:
            return None
        delay_s: float = self._pendingTimedCalls[0].time - self.seconds()
        return 0.0 if delay_s < 0 else delay_s if delay_s < MAX_POLL_S else MAX_POLL_S

    def doIteration(self, timeout_s: float | None) -> None:
        """Wait up to `timeout_s` (forever if None) for socket events, and dispatch them."""
        selectables = self._selectables
        self._is_polling = True  # set before reading `_is_woken`; `wakeUp` does the reverse, so no wake-up is lost
        events = self._poller.poll(0 if self._soon or self._is_woken else timeout_s, len(selectables) + 1)
        self._is_polling = False
        for descriptor, event in events:
            if descriptor not in selectables:  # the wake-up descriptor, or a socket closed by an earlier event
                continue
            selectable = selectables[descriptor]
            if event != select.EPOLLIN:
                self._doReadOrWrite(selectable, descriptor, event)  # type: ignore[no-untyped-call]
                continue
            try:
                why = selectable.doRead()
            except BaseException as error:
                why = error
                log.failure("internal error while reading from a connection; closing it")
            if why:
                self._disconnectSelectable(selectable, why, True)  # type: ignore[no-untyped-call]


def _run_queued(calls: deque[Callable[[], object]]) -> None:
    """Run the calls in a queue. Those that are added meanwhile wait for the next iteration."""
    for _ in range(len(calls)):
        calls.popleft()()
