"""Runs the Raft core on the reactor: schedules the iterations of its loop, and stops everything at the first error."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.zab_raft.replica.waiters import Waiters


class Driver:
    """Schedules the loop that handles Raft's output. The first error stops it, and is passed to `on_failed`."""

    def __init__(self, reactor: Reactor, on_failed: Callable[[BaseException], None]) -> None:
        #: Whether new commands are rejected.
        self.closed = False
        #: Whether the Raft core must no longer be called: after an error, or at the end of an orderly stop.
        self.failed = False
        #: The first error, if any. After an error, the state in memory must not be stored.
        self.error: BaseException | None = None
        self.waiters = Waiters(reactor)
        self.reactor = reactor
        self.call_soon = call_soon_of(reactor)
        self._on_failed = on_failed
        self._iterate: Callable[[], None] = lambda: None
        self._is_scheduled = False

    def start(self, iterate: Callable[[], None]) -> None:
        """Make each loop iteration call `iterate` from now on. Until then, iterations do nothing."""
        self._iterate = iterate

    def run_once(self) -> None:
        """Run one loop iteration now. One that `wake` has scheduled stays scheduled, or wake-ups would pile up."""
        if not self.failed:
            self.guarded(self._iterate)
            if self.waiters.waiting:
                self.waiters.poke()

    def wake(self) -> None:
        """Schedule one loop iteration, which handles everything that arrives until it runs."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self.call_soon(self._run_scheduled)

    def _run_scheduled(self) -> None:
        self._is_scheduled = False
        self.run_once()

    def halt(self) -> None:
        """Stop calling Raft, once a clean shutdown has closed the log. A last checkpoint may still be stored."""
        self.failed = True
        self.waiters.poke()

    def guarded(self, call: Callable[..., object], *arguments: object) -> None:
        """Call a function, and fail the replica if it raises, since the state can then no longer be trusted."""
        try:
            call(*arguments)
        except Exception as error:
            self.fail(error)

    def fail(self, error: BaseException) -> None:
        """Stop the replica because of a fatal error. Nothing more is sent, stored or applied."""
        if self.failed:
            return
        self.failed = self.closed = True
        self.error = error
        self.waiters.poke()
        self._on_failed(error)

    def wait_until(self, condition: Callable[[], bool], timeout_s: float | None) -> Deferred[None]:
        """Return a Deferred that fires when the condition holds, the replica fails, or the timeout expires."""
        return self.waiters.until(lambda: self.failed or condition(), timeout_s)
