"""Runs the Raft core on the reactor: schedules the turns of its loop, and stops everything at the first error."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.zab_raft.replica.waiters import Waiters


class Driver:
    """`on_failed(error)` is called once, at the first error."""

    def __init__(self, reactor: Reactor, on_failed: Callable[[BaseException], None]) -> None:
        #: No more commands are taken.
        self.closed = False
        #: The core is not touched any more: after an error, or at the end of an orderly stop.
        self.failed = False
        #: After one, the state in memory must not be stored.
        self.error: BaseException | None = None
        self.waiters = Waiters(reactor)
        self.reactor = reactor
        self.call_soon = call_soon_of(reactor)
        self._on_failed = on_failed
        self._take_turn: Callable[[], None] = lambda: None
        self._turn_is_due = False

    def start(self, take_turn: Callable[[], None]) -> None:
        """Turns do nothing before this."""
        self._take_turn = take_turn

    def turn(self) -> None:
        """Take a turn now. One that is due stays due: otherwise each would schedule another, and they would add up."""
        if not self.failed:
            self.guarded(self._take_turn)
            self.waiters.poke()

    def wake(self) -> None:
        """Take a turn soon, together with all else that comes in meanwhile."""
        if not self._turn_is_due:
            self._turn_is_due = True
            self.call_soon(self._woken)

    def _woken(self) -> None:
        self._turn_is_due = False
        self.turn()

    def halt(self) -> None:
        """An orderly stop has closed the log; only a last checkpoint follows."""
        self.failed = True
        self.waiters.poke()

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
        self.error = error
        self.waiters.poke()
        self._on_failed(error)

    def wait_until(self, condition: Callable[[], bool], timeout_s: float | None) -> Deferred[None]:
        """Fires when the condition holds, when the member has failed, or after the timeout."""
        return self.waiters.until(lambda: self.failed or condition(), timeout_s)
