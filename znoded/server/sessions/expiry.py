"""The leader's session clock, and the expiry of the sessions whose time is up on it.

The clock shows the last time at which the cluster committed and confirmed reads, so it stops during an outage.
It waits for one report's whole round trip: confirmations that all come late let no client keep its lease either.

An expiry that is in the log cannot be taken back, and all reads wait for it. So when sessions are due, the leader first
proposes a command that changes nothing, and decides at a later look, when the clock has passed that moment.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.reports import REPORTS_PER_TICK
from znoded.server.state import ServerState
from znoded.tree.proposals import commit_probe, expire_session

#: Sessions ended at one look, at most: thousands that fall silent together must not stand before everybody's writes.
EXPIRIES_PER_LOOK = 2_000

log = Logger()


class SessionClock:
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
        self._sessions = state.sessions
        self._availability = availability
        self._backend = backend
        self._leases = leases
        self._has_unapplied = has_unapplied
        self._tick_ms = state.sessions.step_ms * REPORTS_PER_TICK
        self._looked_ms = self._looked_zxid = 0
        #: What the clock shows; and when the log last committed, or had nothing to commit.
        self._time_ms = self._committed_ms = 0
        #: When the probe was proposed that the next decision waits for.
        self._probed_ms: int | None = None
        self._timer = Periodic(reactor, self._look, rests=True)

    def start(self) -> None:
        """Start the timer."""
        self._time_ms = self._committed_ms = self._looked_ms = self._state.monotonic_ms()
        self._timer.start(self._sessions.step_ms / 1000, now=False)

    def stop(self) -> None:
        """Decide nothing more."""
        self._timer.stop()

    def _look(self) -> None:
        now_ms = self._state.monotonic_ms()
        gap_ms, self._looked_ms = now_ms - self._looked_ms, now_ms
        if gap_ms > self._tick_ms:
            log.warn(
                "process stalled for {gap_ms} ms (CPU starvation, swap or VM pause); session timeouts were reset",
                gap_ms=gap_ms,
            )
            self._sessions.restart_clock(now_ms)
        if not self._availability.ends_sessions:
            self._time_ms = self._committed_ms = now_ms
            self._probed_ms = None
            self._sessions.pass_over()
            return
        stopped_ms = self._advance(now_ms)
        # An expiry that an outage made void is probed again at once: the disks may just be slow.
        is_void = stopped_ms > self._tick_ms // 2 and self._sessions.restart_clock(now_ms, stopped_ms)
        if self._probed_ms is not None:
            if self._time_ms <= self._probed_ms:
                return
            self._expire(self._probed_ms)
        is_probing = (is_void or self._sessions.has_due(now_ms)) and self._backend.propose([commit_probe(wall_ms())])
        self._probed_ms = now_ms if is_probing else None

    def _advance(self, now_ms: int) -> int:
        """Move the clock to the cluster's last progress, and return by how much."""
        zxid, before_ms = self._state.tree.zxid, self._time_ms
        if self._backend.writable and (zxid != self._looked_zxid or not self._has_unapplied()):
            self._committed_ms = now_ms
        self._looked_zxid = zxid
        report_ms = self._leases.timed_report_ms
        self._time_ms = max(before_ms, min(self._committed_ms, now_ms if report_ms is None else report_ms))
        return self._time_ms - before_ms

    def _expire(self, due_ms: int) -> None:
        """End the sessions that were due at `due_ms`, and still are."""
        time_ms, term = wall_ms(), self._backend.term
        ended = self._sessions.due(due_ms, EXPIRIES_PER_LOOK)
        commands = [expire_session(time_ms, live.session_id, live.attach, term) for live in ended]
        if commands and not self._backend.propose_ahead_of_reads(commands):
            self._sessions.reopen(ended)
            return
        for live in ended:
            if live.connection is not None:
                live.connection.stop_reading()  # an answer would let its client count on another timeout
