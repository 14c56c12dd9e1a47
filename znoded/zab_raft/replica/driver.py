"""Whether a replica still runs: the flags that all its parts check, and the one way to fail."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.replica.waiters import Waiters


class Lifecycle:
    """`on_failed(error)` is called once, at the first error."""

    def __init__(self, reactor: Reactor, on_failed: Callable[[BaseException], None]) -> None:
        #: No more commands are taken.
        self.closed = False
        #: The core is not touched any more: after an error, or at the end of an orderly stop.
        self.failed = False
        #: The state in memory may be stored.
        self.is_sound = True
        self.error: BaseException | None = None
        self.waiters = Waiters(reactor)
        self._on_failed = on_failed

    def close(self) -> None:
        """An orderly stop begins."""
        self.closed = True

    def halt(self) -> None:
        """An orderly stop has closed the log; only a last checkpoint follows."""
        self.failed = True

    def guarded(self, call: Callable[..., object], *arguments: object) -> None:
        """Whatever goes wrong in the core or the machine, this member's state cannot be trusted any more."""
        try:
            call(*arguments)
        except Exception as error:
            self.fail(error)

    def fail(self, error: BaseException) -> None:
        """Nothing more is sent, stored or applied."""
        if self.failed:
            return
        self.failed = self.closed = True
        self.is_sound = False
        self.error = error
        self.waiters.poke()
        self._on_failed(error)

    def wait_until(self, condition: Callable[[], bool], timeout_s: float | None) -> Deferred[None]:
        """Fires when the condition holds, when the member has failed, or after the timeout."""
        return self.waiters.until(lambda: self.failed or condition(), timeout_s)
