"""The HTTP API's sessions, which have no connection and are kept alive by HTTP requests."""

from __future__ import annotations

from znoded.server import debug_log
from znoded.server.handshake import Handshake
from znoded.server.sessions.expiry_log import ExpiryLog
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.state import ServerState


class UnconnectedSessions:
    """Opens and keeps alive the sessions of HTTP API clients, which are not tied to any connection."""

    def __init__(self, state: ServerState, handshake: Handshake, leases: Leases, expiry_log: ExpiryLog) -> None:
        self._state = state
        self.open = handshake.open_unconnected
        self._leases = leases
        self.has_lease = leases.covers
        self._expiry_log = expiry_log

    def opened(self, session_id: int, address: str) -> None:
        """Start the timeout of a newly opened session, and note its client's address to log if it expires."""
        if (live := self._state.sessions.get(session_id)) is not None:
            live.reporter = None
            self._expiry_log.connected(live, address)
            debug_log.session(live.session_id, address, "opened by the HTTP API")
            self.touch(live)

    def touch(self, *sessions: LiveSession) -> None:
        """Restart the timeouts of these sessions, and report them to the leader."""
        now_ms = self._state.monotonic_ms()
        for live in sessions:
            self._state.sessions.touch(live, now_ms)
            self._leases.orphans.claim(live)
        self._leases.report()
        self._expiry_log.report(sessions)
