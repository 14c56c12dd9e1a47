"""The HTTP API's sessions, which have no connection and are kept alive by HTTP requests."""

from __future__ import annotations

from typing import NamedTuple

from znoded.server import debug_log
from znoded.server.handshake import Handshake
from znoded.server.sessions.last_clients import HttpConnection, LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.state import ServerState
from znoded.tree.history.endings import Ending, Reason


class SessionUser(NamedTuple):
    """The sender of a call that uses a session: its HTTP connection, its address and its encoded identities."""

    channel: HttpConnection
    host: str
    identities: bytes


class UnconnectedSessions:
    """Opens and keeps alive the sessions of HTTP API clients, which are not tied to any connection."""

    def __init__(self, state: ServerState, handshake: Handshake, leases: Leases, clients: LastClients) -> None:
        self._state = state
        self.open = handshake.open_unconnected
        self._leases = leases
        self.has_lease = leases.covers
        self._clients = clients

    def opened(self, session_id: int, user: SessionUser) -> None:
        """Start the timeout of a newly opened session."""
        if (live := self._state.sessions.get(session_id)) is not None:
            live.reporter = None
            debug_log.session(live.session_id, user.host, "opened by the HTTP API")
            self.touch([live], user)

    def touch(self, sessions: list[LiveSession], user: SessionUser) -> None:
        """Restart the timeouts of these sessions, and report them to the leader."""
        now_ms = self._state.monotonic_ms()
        for live in sessions:
            self._state.sessions.touch(live, now_ms)
            self._leases.orphans.claim(live)
        self._leases.report()
        self._clients.called(sessions, *user)

    def ending_by(self, user: SessionUser) -> Ending:
        """Describe the end of a session that `user` closes."""
        return self._clients.ending_of_caller(user.host, user.identities, Reason.CLOSED)
