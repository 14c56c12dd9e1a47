"""Logs expired sessions with their client's address, at the leader and at the member that the client used.

Addresses are not replicated state. Each member tells the leader those of its clients, once per term, so that the leader
can name a client even if that member is down when the session expires.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable

from twisted.logger import Logger

from znoded.common.addresses import Address
from znoded.common.feature_level import Level
from znoded.net.rate_limited_log import RateLimitedLog
from znoded.net.reactor.interface import Reactor
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.sessions.live import LiveSession
from znoded.tree.sessions import AT_A_PROXY, attach_member
from znoded.tree.tree import Tree

LINES_PER_MINUTE = 100
#: Begins a report of addresses. A report of heard sessions cannot begin so: no session has the id 0.
ADDRESSES = bytes(8)
#: Session id, attach and the length of the address that follows.
_ENTRY = struct.Struct(">qqB")

log = Logger()


class ExpiryLog:
    """Keeps `LiveSession.address`, and logs it when the session expires."""

    def __init__(self, reactor: Reactor, backend: Backend, tree: Tree) -> None:
        self._log = RateLimitedLog.about(log, reactor, "expired sessions", LINES_PER_MINUTE)
        self._backend = backend
        self._tree = tree
        self._new: list[LiveSession] = []  # connected since the last regular report
        self._reported_term: int | None = None  # whose leader has the addresses of all others

    def connected(self, live: LiveSession, host: str, port: int | None = None) -> None:
        """A client at this member created the session or took it over."""
        address = host if port is None else str(Address(host, port))
        live.address, live.address_attach, live.address_term = address, live.attach, 0
        if not self._backend.standalone:
            self._new.append(live)

    def report_new(self, connections: Iterable[ClientConnection]) -> None:
        """The regular report. It looks at all connections only once for each leader."""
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
        """A leader below level 2 would not understand the report."""
        return not self._backend.leads and self._backend.reaches_leader and self._tree.level >= Level.ONE_ENGINE

    def report(self, sessions: Iterable[LiveSession | None]) -> None:
        """Tell the leader the addresses that it has not been told."""
        backend = self._backend
        if not self._may_report:
            return
        term = backend.term
        entries = []
        for live in sessions:
            if live is not None and live.address_term != term and live.address:
                live.address_term = term
                address = live.address.encode()[:255]
                entries.append(_ENTRY.pack(live.session_id, live.address_attach, len(address)) + address)
        if entries:
            backend.tell_leader(ADDRESSES + b"".join(entries))

    def expired(self, live: LiveSession, own_number: int) -> None:
        """The expiry of a session was applied. `live.closing` marks the member that decided it."""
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


def addresses_in(report: bytes) -> list[tuple[int, int, str]]:
    """Session id, attach and address of each entry of a report that begins with `ADDRESSES`."""
    entries = []
    at = len(ADDRESSES)
    while at + _ENTRY.size <= len(report):
        session_id, attach, length = _ENTRY.unpack_from(report, at)
        at += _ENTRY.size + length
        address = report[at - length : at].decode(errors="replace")
        entries.append((session_id, attach, address if address.isprintable() else ""))
    return entries
