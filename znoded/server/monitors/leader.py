"""Sends clients away from a member that has no leader or has stalled, so that they look for another one.

Without a leader, those that are content to read what the member knows may stay for as long as `Leases` keeps them.
"""

from __future__ import annotations

from collections.abc import Callable

from twisted.logger import Logger

from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import State
from znoded.server.sessions.leases import Leases
from znoded.server.state import ServerState

log = Logger()


class LeaderMonitor:
    """Keeps `is_cut_off` of a member up to date; `look` has to be called regularly."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        backend: Backend,
        leases: Leases,
        disk_slack_ms: Callable[[], int],
    ) -> None:
        self._state = state
        self._availability = availability
        self._backend = backend
        self._leases = leases
        self._disk_slack_ms = disk_slack_ms
        self._leaderless_since_ms: int | None = state.monotonic_ms()
        self._stall = ""

    def start(self) -> None:
        """The member begins to serve: the time that its recovery took does not count."""
        self._leaderless_since_ms = self._state.monotonic_ms()

    def look(self, now_ms: int) -> None:
        """A leader that is heard and cannot be told anything is as good as none: no write or read gets anywhere."""
        state = self._state
        self._look_for_stall()
        # Confirmations wait for the commit of an expiry, and in a reconnect storm behind many commands.
        timeout_ms = state.config.cell.election_ms + self._disk_slack_ms()
        is_answered = self._availability.has_storm or self._leases.unconfirmed_ms <= timeout_ms
        if self._backend.reaches_leader and is_answered:
            self._leaderless_since_ms = None
            if self._availability.is_cut_off:
                self._availability.is_cut_off = False
                state.admission.abort(lambda connection: connection.is_read_only)
            return
        if self._leaderless_since_ms is None:
            self._leaderless_since_ms = now_ms
        if not self._availability.is_cut_off and now_ms - self._leaderless_since_ms > state.leaderless_ms:
            self._availability.is_cut_off = True
            log.warn(
                "no leader for {ms} ms (quorum lost or network partition); closing client connections{of_cell}",
                ms=now_ms - self._leaderless_since_ms,
                of_cell=self._of_cell,
            )
            state.admission.abort(
                lambda connection: not connection.is_serializable or connection.state is State.OPENING
            )

    def _look_for_stall(self) -> None:
        """A stalled member would answer pings and miss events: a lock's next owner would never learn of it."""
        before, self._stall = self._stall, self._backend.stall
        if self._stall:
            if not before:
                log.error("Closing client connections{of_cell}: {stall}", of_cell=self._of_cell, stall=self._stall)
            self._state.admission.abort(lambda connection: connection.state in (State.OPENING, State.OPEN))
        elif before:
            kind = "proxy" if self._state.config.is_proxy else "member"
            log.info("This {kind} has caught up and serves clients{of_cell} again", kind=kind, of_cell=self._of_cell)

    @property
    def _of_cell(self) -> str:
        return f" of cell {self._state.cell_name}" if self._state.cell_name else ""
