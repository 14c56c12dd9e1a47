"""Disconnects the clients of a member that has no leader, or a stale or wrong tree, so that they try another one.

Without a leader, clients that use serializable (local) reads may stay for half their session timeout; see `Leases`.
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
    """Detects a lost leader or stalled replication, and updates `Availability.is_cut_off`. Call `check` regularly."""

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
        """Count the time without a leader from now, so that a slow startup does not get clients disconnected."""
        self._leaderless_since_ms = self._state.monotonic_ms()

    def check(self, now_ms: int) -> None:
        """Disconnect clients after too long without a leader. A leader that confirms no reads counts as absent."""
        state = self._state
        self._check_stall()
        # A confirmation can wait for an expiry to commit and, in a reconnect storm, for many other commands.
        timeout_ms = state.config.cluster.election_ms + self._disk_slack_ms()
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
                of_cell=self._cell_suffix,
            )
            state.admission.abort(
                lambda connection: not connection.is_serializable or connection.state is State.OPENING
            )

    def _check_stall(self) -> None:
        """Disconnect clients while replication is stalled: they would miss events, such as the release of a lock."""
        before, self._stall = self._stall, self._backend.stall
        if self._stall:
            if not before:
                log.error("Closing client connections{of_cell}: {stall}", of_cell=self._cell_suffix, stall=self._stall)
            self._state.admission.abort(lambda connection: connection.state in (State.OPENING, State.OPEN))
        elif before:
            kind = "proxy" if self._state.config.is_proxy else "member"
            log.info(
                "This {kind} has caught up and serves clients{of_cell} again", kind=kind, of_cell=self._cell_suffix
            )

    @property
    def _cell_suffix(self) -> str:
        return f" of cell {self._state.cell_name}" if self._state.cell_name else ""
