"""Tracks each session's last client and the state of its connection, so that the leader can say why a session expired.

This is not replicated state. Each process tells every new leader of its clients, and then of each change: a login, a
closed connection, or a call of the HTTP API. So the leader can name a client even if that process is down by then.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Protocol

from znoded.common.addresses import Address
from znoded.common.session_reports import ClientEntry, ClientReport
from znoded.net.reactor.interface import Reactor
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.sessions.leases import Leases, silent_at_ms
from znoded.server.sessions.live import LastClient, LiveSession, SessionTracker
from znoded.server.sessions.reports import server_of
from znoded.tree.history.authors import without_secrets
from znoded.tree.history.endings import Ending, Reason, ending_in
from znoded.tree.sessions import AT_A_PROXY, attach_member

#: The most clients in one report. It bounds a report's size, and the time that a new leader's reports take at once.
MAX_REPORTED = 5_000
#: A client of the HTTP API that has not called here for this many session timeouts is using another server.
MOVED_AFTER_TIMEOUTS = 2


class HttpConnection(Hashable, Protocol):
    """A connection of the HTTP API."""

    def on_close(self, callback: Callable[[Hashable, bool], None]) -> None:
        """Call `callback` once at the close, with this connection and whether its client has ended it."""


class LastClients:
    """Knows the clients of this process, tells the leader of them, and at the leader finds the cause of a timeout."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        sessions: SessionTracker,
        availability: Availability,
        backend: Backend,
        leases: Leases,
        clock_ms: Callable[[], int],
        server_name: Callable[[], str],
    ) -> None:
        self._reactor = reactor
        self._sessions = sessions
        self._availability = availability
        self._backend = backend
        self._leases = leases
        self._clock_ms = clock_ms
        self._server_name = server_name
        self._server_id = leases.orphans.server_id
        #: The sessions whose client the leader has to be told of, with the latest change last.
        self._changed: dict[LiveSession, None] = {}
        self._reported_term: int | None = None
        self._is_report_due = False
        #: For each session of the HTTP API, the open connection of its last call here; and the reverse.
        self._channel_of: dict[LiveSession, Hashable] = {}
        self._users: dict[Hashable, set[LiveSession]] = {}

    # ---- ZooKeeper's protocol

    def connected(self, live: LiveSession) -> None:
        """Note that a session has a new connection here, or that its client has logged in."""
        if not self._backend.standalone:
            self._changed[live] = None

    def disconnected(self, connection: ClientConnection, live: LiveSession) -> None:
        """Remember the client of a session whose connection has closed, and why it closed."""
        if self._sessions.get(live.session_id) is live and connection.attach == live.attach:
            ending = self._ending_of(connection, self._why_closed(live, connection.was_dropped))
            self._replace(live, LastClient(connection.attach, self._server_id, self._clock_ms(), ending.encode()))
            if self._changed and not self._is_report_due:  # this process may be failing
                self._is_report_due = True
                self._reactor.callLater(0, self.report)

    def close_record(self, connection: ClientConnection) -> bytes:
        """Return the record of a client's closeSession. The command has the client's identities already."""
        return Ending(Reason.CLOSED, self._server_name(), str(Address(connection.host, connection.port))).encode()

    def _ending_of(self, connection: ClientConnection, reason: Reason) -> Ending:
        address = str(Address(connection.host, connection.port))
        return Ending(reason, self._server_name(), address, without_secrets(connection.identities_record))

    # ---- the HTTP API

    def ending_of_caller(self, host: str, identities: bytes, reason: Reason) -> Ending:
        """Describe the end of the session of a client of the HTTP API, given its encoded identities."""
        return Ending(reason, self._server_name(), host, without_secrets(identities))

    def called(self, sessions: list[LiveSession], channel: HttpConnection, host: str, identities: bytes) -> None:
        """Note that a call on the HTTP connection `channel` has used these sessions."""
        ending, now_ms = self.ending_of_caller(host, identities, Reason.SILENT).encode(), self._clock_ms()
        for live in sessions:
            self._replace(live, LastClient(live.attach, self._server_id, now_ms, ending, is_api=True))
            self._channel_of[live] = channel
            self._users.setdefault(channel, set()).add(live)
        channel.on_close(self._channel_closed)

    def _channel_closed(self, channel: Hashable, was_dropped: bool) -> None:
        for live in self._users.pop(channel, ()):
            del self._channel_of[live]
            if (client := live.client) is not None and client.is_api:  # at the leader, a report may have replaced it
                reason = self._why_closed(live, was_dropped)
                # A healthy server closes idle HTTP connections, which says nothing of their clients.
                ending = ending_in(client.ending)._replace(
                    reason=Reason.TIMEOUT if reason is Reason.DISCONNECTED else reason
                )
                self._replace(live, client._replace(ending=ending.encode()))

    def api_client(self, live: LiveSession) -> Ending | None:
        """Return the client of the HTTP API that has lately used a session at this process, if there is one."""
        client = self._own(live)
        return ending_in(client.ending) if client is not None and client.is_api else None

    # ---- both

    def _why_closed(self, live: LiveSession, was_dropped: bool) -> Reason:
        availability = self._availability
        if availability.is_draining or availability.rejects_clients or not self._leases.covers(live.timeout_ms):
            return Reason.SERVER_LOST
        if was_dropped:
            return Reason.CONNECTION_CLOSED
        is_silent = self._clock_ms() >= silent_at_ms(live, self._backend.standalone)
        return Reason.SILENT if is_silent else Reason.DISCONNECTED

    def _replace(self, live: LiveSession, client: LastClient) -> None:
        self.forget(live)
        live.client = client
        self.connected(live)

    def forget(self, live: LiveSession) -> None:
        """Stop tracking a session's client, as when the session has ended."""
        self._changed.pop(live, None)
        if (channel := self._channel_of.pop(live, None)) is not None:
            self._users[channel].remove(live)
            if not self._users[channel]:
                del self._users[channel]

    def _own(self, live: LiveSession) -> LastClient | None:
        """Return a session's last client if it is this process's, and has not turned to another server long ago."""
        if (connection := live.connection) is not None:
            ending = self._ending_of(connection, Reason.SILENT)
            return LastClient(connection.attach, self._server_id, self._clock_ms(), ending.encode())
        if (client := live.client) is None or (client.server, client.attach) != (self._server_id, live.attach):
            return None
        has_moved = self._clock_ms() - client.contact_ms > MOVED_AFTER_TIMEOUTS * live.timeout_ms
        return None if client.is_api and has_moved else client

    def was_here(self, live: LiveSession) -> bool:
        """Return whether a session's last known client used this process."""
        return self._own(live) is not None

    def _latest(self, live: LiveSession) -> LastClient | None:
        return live.client if live.connection is None else self._own(live)

    def entry(self, live: LiveSession) -> ClientEntry | None:
        """Return what this process knows of a session's last client: its own or, at the leader, a reported one."""
        client = self._latest(live)
        return None if client is None else self._entry(live, client)

    def _entry(self, live: LiveSession, client: LastClient) -> ClientEntry:
        return ClientEntry(live.session_id, client.attach, self._clock_ms() - client.contact_ms, client.ending)

    # ---- reports

    def report_again(self) -> None:
        """Make the next reports have all clients, because earlier reports may have been lost."""
        self._reported_term = None

    def report(self) -> None:
        """Send the leader the clients that have changed since the last call. A new leader gets them all."""
        backend, changed, self._is_report_due = self._backend, self._changed, False
        if backend.leads or not backend.reaches_leader:
            self._reported_term = None
            changed.clear()
            return
        if self._reported_term != backend.term:
            self._reported_term = backend.term
            # Those without a connection are sent first, as they are about to expire.
            changed.update((live, None) for live in self._sessions if live.connection is not None)
            changed.update((live, None) for live in self._sessions if live.client is not None)
        taken = [changed.popitem()[0] for _ in range(min(len(changed), MAX_REPORTED))]
        if entries := [self._entry(live, client) for live in taken if (client := self._own(live)) is not None]:
            backend.send_to_leader(ClientReport(self._server_id, entries).encode())

    # ---- at the leader

    def ending_at_timeout(self, live: LiveSession) -> Ending:
        """Return why a session has timed out, and who its client was."""
        client = self._latest(live)
        is_current = client is not None and client.attach == live.attach
        server = client.server if client is not None and is_current else server_of(live.attach)
        ending = Ending() if client is None else ending_in(client.ending)
        if not is_current:
            ending = ending._replace(reason=Reason.TIMEOUT, server=server_of_attach(live.attach))
        # A process that is gone could not report how the connection ended. An imported session never had a process.
        is_open = ending.reason in (Reason.SILENT, Reason.TIMEOUT)
        if is_open and live.attach and not self._sessions.hold.has_reported(server, live, self._clock_ms()):
            return ending._replace(reason=Reason.SERVER_LOST)
        return ending


def server_of_attach(attach: int) -> str:
    """Name the server that accepted a session's last connection; empty for a session that comes from ZooKeeper."""
    member = attach_member(attach)
    return "" if not attach else "a proxy" if member == AT_A_PROXY else f"member {member}"
