"""Deferreds that fire when a condition on the replica holds, used mainly during start and stop."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred, succeed

from znoded.net.reactor.interface import Reactor, call_soon_of


class Waiters:
    """Fires Deferreds once their conditions hold, in a later reactor call so that no callback runs inside Raft."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._call_soon = call_soon_of(reactor)
        self.waiting: dict[Deferred[None], Callable[[], bool]] = {}

    def until(self, condition: Callable[[], bool], timeout_s: float | None = None) -> Deferred[None]:
        """Return a Deferred that fires when the condition holds, or after the timeout."""
        if condition():
            return succeed(None)
        waiter: Deferred[None] = Deferred()
        self.waiting[waiter] = condition
        if timeout_s is not None:
            timer = self._reactor.callLater(timeout_s, self._fire, waiter)
            waiter.addCallback(lambda _none: timer.cancel() if timer.active() else None)
        return waiter

    def poke(self) -> None:
        """Schedule a check of all pending conditions. Call this after any change of state."""
        if self.waiting:
            self._call_soon(self._check)

    def _check(self) -> None:
        for waiter, condition in list(self.waiting.items()):
            if condition():
                self._fire(waiter)

    def _fire(self, waiter: Deferred[None]) -> None:
        if self.waiting.pop(waiter, None):
            waiter.callback(None)
