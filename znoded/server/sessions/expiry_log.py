"""Logs expired sessions with their client's address, at the leader and at the member that the client used.

Addresses are not replicated state. Each member tells the leader those of its clients, once per term, so that the leader
can name a client even if that member is down when the session expires.
"""

from __future__ import annotations

from collections.abc import Iterable

from twisted.logger import Logger

from znoded.common.addresses import Address
from znoded.common.session_reports import encode_addresses
from znoded.net.rate_limited_log import RateLimitedLog
from znoded.net.reactor.interface import Reactor
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.sessions.live import LiveSession
from znoded.tree.sessions import AT_A_PROXY, attach_member

LINES_PER_MINUTE = 100

log = Logger()


class ExpiryLog:
    """Tracks each session's client address and shares it with the leader, to name it in the log on expiry."""

    def __init__(self, reactor: Reactor, backend: Backend) -> None:
        self._log = RateLimitedLog.about(log, reactor, "expired sessions", LINES_PER_MINUTE)
        self._backend = backend
        self._new: list[LiveSession] = []  # connected since the last regular report
        self._reported_term: int | None = None  # the term whose leader has all addresses except those in `_new`

    def connected(self, live: LiveSession, host: str, port: int | None = None) -> None:
        """Record the address of a client that opened or resumed a session at this server."""
        address = host if port is None else str(Address(host, port))
        live.address, live.address_attach, live.address_term = address, live.attach, 0
        if not self._backend.standalone:
            self._new.append(live)

    def report_new(self, connections: Iterable[ClientConnection]) -> None:
        """Send the leader the addresses of clients that connected since the last call. A new leader gets them all."""
        new, self._new = self._new, []
        if not self._may_report:
            self._reported_term = None
        elif self._reported_term == self._backend.term:
            self.report(new)
        else:
            self._reported_term = self._backend.term
            self.report(connection.live for connection in connections)

    @property
    def _may_report(self) -> bool:
        """Whether another server is the leader and can be sent client addresses."""
        return not self._backend.leads and self._backend.reaches_leader

    def report(self, sessions: Iterable[LiveSession | None]) -> None:
        """Send the leader these sessions' client addresses, once per term, so that it can log them on expiry."""
        backend = self._backend
        if not self._may_report:
            return
        term = backend.term
        entries = []
        for live in sessions:
            if live is not None and live.address_term != term and live.address:
                live.address_term = term
                entries.append((live.session_id, live.address_attach, live.address))
        if entries:
            backend.send_to_leader(encode_addresses(entries))

    def expired(self, live: LiveSession, own_number: int) -> None:
        """Log that a session expired, if this server (member `own_number`) proposed that or served its client."""
        member = attach_member(live.attach)
        has_address = bool(live.address) and live.address_attach == live.attach
        if not live.closing and (member != own_number or (member == AT_A_PROXY and not has_address)):
            return
        where = "a proxy" if member == AT_A_PROXY else "member {member}"
        self._log.info(
            "session {session} expired: no heartbeat for {timeout_ms} ms from client {address} at " + where,
            event="session_expired",
            session=f"0x{live.session_id & (1 << 64) - 1:x}",
            timeout_ms=live.timeout_ms,
            address=live.address if has_address else "(unknown address)",
            member=member,
        )
