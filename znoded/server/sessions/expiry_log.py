"""Logs expired sessions with their cause and their client, at the leader and at the server that the client used."""

from __future__ import annotations

from twisted.logger import Logger

from znoded.net.rate_limited_log import RateLimitedLog, printable
from znoded.net.reactor.interface import Reactor
from znoded.server.backend import Backend
from znoded.server.sessions.last_clients import LastClients, server_of_attach
from znoded.server.sessions.live import LiveSession
from znoded.tree.history.endings import Ending
from znoded.tree.sessions import attach_member

LINES_PER_MINUTE = 100
_TIMED_OUT = "session {session} expired: no heartbeat for {timeout_ms} ms from client {address} at {server}: {cause}"
_OTHER = "session {session} of client {address} at {server} expired: {cause}"

log = Logger()


class ExpiryLog:
    """Writes the log line of each expired session, with the cause that the history has too."""

    def __init__(self, reactor: Reactor, backend: Backend, clients: LastClients) -> None:
        self._log = RateLimitedLog.about(log, reactor, "expired sessions", LINES_PER_MINUTE)
        self._backend = backend
        self._clients = clients

    def expired(self, live: LiveSession, ending: Ending) -> None:
        """Log that a session expired, if this process decided that, is the leader, or served its client."""
        if not (self._clients.was_here(live) or live.closing or (self._backend.leads and live.attach)):
            return
        cause = f"{ending.reason.text} ({ending.ended_by})" if ending.ended_by else ending.reason.text
        self._log.info(
            _TIMED_OUT if ending.reason.is_timeout else _OTHER,
            event="session_expired",
            session=f"0x{live.session_id & (1 << 64) - 1:x}",
            timeout_ms=live.timeout_ms,
            address=printable(ending.address or live.address) or "(unknown address)",
            member=attach_member(live.attach),
            server=printable(ending.server or server_of_attach(live.attach)) or "an unknown server",
            reason=ending.reason.name.lower(),
            cause=printable(cause),
        )
