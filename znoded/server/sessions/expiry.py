"""Expires timed-out sessions at the leader, by a session clock that stops during outages.

The clock shows the last time at which the cluster could both commit commands and confirm reads. Reads matter because a
server disconnects its clients when the leader confirms reads too slowly, and those clients must not expire for it.

A proposed expiry cannot be withdrawn, and all reads wait for it. So when sessions are due, the leader first proposes a
no-op (the "probe"), and expires them at a later check, once the clock shows that the cluster has worked since.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.net.reactor.periodic import Periodic
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.sessions.reports import REPORTS_PER_TICK
from znoded.server.state import ServerState
from znoded.tree.history.endings import Ending, Reason
from znoded.tree.proposals import commit_probe, expire_session

#: The maximum number of sessions expired per check, so that a mass expiry does not hold up clients' writes.
EXPIRIES_PER_CHECK = 2_000

log = Logger()


class SessionClock:
    """Expires timed-out sessions while this member is the leader."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        leases: Leases,
        clients: LastClients,
        reactor: Reactor,
        has_unapplied: Callable[[], bool],
    ) -> None:
        """`has_unapplied()` returns whether the Raft log has any entries that are not applied yet."""
        self._state = state
        self._sessions = state.sessions
        self._availability = availability
        self._backend = backend
        self._leases = leases
        self._clients = clients
        self._has_unapplied = has_unapplied
        self._tick_ms = state.sessions.step_ms * REPORTS_PER_TICK
        self._checked_ms = self._checked_zxid = 0
        #: The session clock's time, and the last time at which the log committed or had nothing to commit.
        self._time_ms = self._committed_ms = 0
        #: When the pending probe was proposed, or None if there is none.
        self._probed_ms: int | None = None
        self._timer = Periodic(reactor, self._check, fixed_delay=True)

    def start(self) -> None:
        self._time_ms = self._committed_ms = self._checked_ms = self._state.monotonic_ms()
        self._timer.start(self._sessions.step_ms / 1000, now=False)

    def stop(self) -> None:
        self._timer.stop()

    def _check(self) -> None:
        now_ms = self._state.monotonic_ms()
        gap_ms, self._checked_ms = now_ms - self._checked_ms, now_ms
        if gap_ms > self._tick_ms:
            log.warn(
                "process stalled for {gap_ms} ms (CPU starvation, swap or VM pause); session timeouts were reset",
                gap_ms=gap_ms,
            )
            self._sessions.restart_clock(now_ms)
        self._sessions.hold.check()
        if not self._availability.ends_sessions:
            self._time_ms = self._committed_ms = now_ms
            self._probed_ms = None
            self._sessions.suspend_expiry()
            return
        self._sessions.hold.reported(self._leases.orphans.server_id, now_ms, self._leases.has_backlog())
        stopped_ms = self._advance(now_ms)
        # If an outage cancelled an expiry, probe again at once: the disks may just be slow.
        is_void = stopped_ms > self._tick_ms // 2 and self._sessions.restart_clock(now_ms, stopped_ms)
        if self._probed_ms is not None:
            if self._time_ms <= self._probed_ms:
                return
            self._expire(self._probed_ms)
        is_due = is_void or self._sessions.has_due(now_ms)
        is_probing = is_due and self._backend.propose_session(commit_probe(wall_ms()))
        self._probed_ms = now_ms if is_probing else None

    def _advance(self, now_ms: int) -> int:
        """Move the expiry clock up to the last time that commits and reads both worked. Return the step in ms."""
        zxid, before_ms = self._state.tree.zxid, self._time_ms
        can_expire = self._backend.writable or self._backend.sessions_only
        if can_expire and (zxid != self._checked_zxid or not self._has_unapplied()):
            self._committed_ms = now_ms
        self._checked_zxid = zxid
        report_ms = self._leases.timed_report_ms
        self._time_ms = max(before_ms, min(self._committed_ms, now_ms if report_ms is None else report_ms))
        return self._time_ms - before_ms

    def _expire(self, due_ms: int) -> None:
        """Propose the expiry of the sessions that had timed out at `due_ms` and have been silent since."""
        time_ms, term = wall_ms(), self._backend.term
        ended = self._sessions.due(due_ms, EXPIRIES_PER_CHECK)
        commands = [expire_session(time_ms, live.session_id, live.attach, term, self._ending(live)) for live in ended]
        if commands and not self._backend.propose_ahead_of_reads(commands):
            self._sessions.reopen(ended)
            return
        for live in ended:
            if live.connection is not None:
                live.connection.stop_reading()  # a reply would let the client rely on another full timeout

    def _ending(self, live: LiveSession) -> Ending:
        ending = self._clients.ending_at_timeout(live)
        return ending._replace(reason=Reason.MOVED) if live.session_id in self._state.tree.moves.ending else ending
