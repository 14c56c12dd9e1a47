"""The leader's expiry of silent sessions: only on evidence that their clients could have been heard.

An expiry that is in the log cannot be taken back, and all reads wait for it. So when sessions are due, the leader first
proposes a command that changes nothing, and decides when something has been committed. All the while it watches
whether the cluster commits and confirms reads; `Outages` takes the time in which it does not off the sessions' clocks.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor, looping_call, wall_ms
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.hooks import TreeObserver
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.outages import TIMEOUT_DIVISOR
from znoded.server.state import ServerState
from znoded.tree.proposals import commit_probe, expire_session

#: Sessions ended at one look, at most: thousands that fall silent together must not stand before everybody's writes.
EXPIRIES_PER_LOOK = 2_000
#: Who seems to be silent may have been heard already, and not served, by a process that was busy or stopped until now.
HEARING_S = 0.1
#: Between two looks at the sessions, however short a tick is: a hearing is over before the next one begins, and a
#: process that is a little late does not count as paused.
MIN_LOOK_MS = 200
#: Progress is sampled so many times from one look to the next.
SAMPLES_PER_LOOK = 8

log = Logger()


class SessionExpiry(TreeObserver):
    """Expires silent sessions while this member leads."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        leases: Leases,
        reactor: Reactor,
        has_unapplied: Callable[[], bool],
    ) -> None:
        """`has_unapplied()`: whether anything is on its way through the log, whoever proposed it."""
        self._state = state
        self._availability = availability
        self._backend = backend
        self._leases = leases
        self._reactor = reactor
        self._has_unapplied = has_unapplied
        self._look_ms = max(state.config.tick_ms, MIN_LOOK_MS)
        self._last_look_ms = 0
        #: When the log last committed, or had nothing to commit; and the zxid at the last sample.
        self._committed_ms = self._sampled_zxid = 0
        #: The time at which sessions were due, while the probe waits for a commit.
        self._due_ms: int | None = None
        self._steps: list[IDelayedCall] = []
        self._timers = (
            (looping_call(reactor, self._look), self._look_ms / 1000),
            (looping_call(reactor, self._sample), self._look_ms / 1000 / SAMPLES_PER_LOOK),
        )

    def start(self) -> None:
        """Start the timers."""
        self._last_look_ms = self._state.monotonic_ms()
        for timer, interval_s in self._timers:
            timer.start(interval_s, now=False)

    def stopping(self) -> None:
        """Decide nothing more."""
        self._due_ms = None
        for timer, _ in self._timers:
            if timer.running:
                timer.stop()
        for step in self._steps:
            if step.active():
                step.cancel()

    def after_replies(self, commands: list[bytes]) -> None:
        """The cluster has committed something."""
        if self._due_ms is not None:
            self._later(0, self._expire, self._due_ms)
            self._due_ms = None

    def _later(self, delay_s: float, step: Callable[[int], None], due_ms: int) -> None:
        self._steps = [each for each in self._steps if each.active()]
        self._steps.append(self._reactor.callLater(delay_s, step, due_ms))

    def _sample(self) -> None:
        state, backend = self._state, self._backend
        now_ms = progress_ms = state.monotonic_ms()
        has_moved, self._sampled_zxid = state.tree.zxid != self._sampled_zxid, state.tree.zxid
        if not self._availability.ends_sessions:
            self._committed_ms = now_ms
        else:
            if backend.writable and (has_moved or not self._has_unapplied()):
                self._committed_ms = now_ms
            progress_ms = min(self._committed_ms, now_ms - self._leases.unconfirmed_ms)
        least_ms = max(state.config.session_timeout_min_ms // TIMEOUT_DIVISOR, self._look_ms // 2)
        state.sessions.outages.note(progress_ms, now_ms, least_ms)

    def _look(self) -> None:
        state = self._state
        now_ms = state.monotonic_ms()
        gap_ms = now_ms - self._last_look_ms
        self._last_look_ms = now_ms
        if gap_ms > 2 * self._look_ms:
            # The process was paused, so it could not hear its clients: nobody's silence counts.
            log.warn(
                "process stalled for {gap_ms} ms (CPU starvation, swap or VM pause); session timeouts were reset",
                gap_ms=gap_ms,
            )
            if self._backend.standalone:
                state.sessions.grant_all(now_ms)
            else:
                state.sessions.postpone_all(now_ms)
        elif self._availability.ends_sessions:
            self._later(HEARING_S, self._probe, now_ms)
        else:
            state.sessions.pass_over()

    def _may_decide(self) -> bool:
        """Not if the process was paused since the last look, and has not heard its clients yet: the next look sees."""
        late_ms = self._state.monotonic_ms() - self._last_look_ms - HEARING_S * 1000
        return self._availability.ends_sessions and late_ms <= self._look_ms

    def _probe(self, due_ms: int) -> None:
        """Find out whether the cluster commits, if sessions were due at `due_ms` and were not heard since."""
        self._sample()
        if not self._may_decide() or not self._state.sessions.has_due(due_ms):
            return
        if self._due_ms is not None or self._backend.propose([commit_probe(wall_ms())]):
            self._due_ms = due_ms

    def _expire(self, due_ms: int) -> None:
        """End those that are still due, now that it is known how long the commit took."""
        self._sample()
        if not self._may_decide():
            return
        sessions, time_ms, term = self._state.sessions, wall_ms(), self._backend.term
        ended = sessions.due(due_ms, EXPIRIES_PER_LOOK)
        commands = [expire_session(time_ms, live.session_id, live.attach, term) for live in ended]
        if commands and not self._backend.propose_ahead_of_reads(commands):
            sessions.reopen(ended)
            return
        for live in ended:
            if live.connection is not None:
                live.connection.stop_reading()  # an answer would let its client count on another timeout
