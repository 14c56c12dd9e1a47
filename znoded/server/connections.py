"""Admits a server's new client connections, and cleans up after closed ones."""

from __future__ import annotations

from collections.abc import Callable

from znoded.config import Config, Limits
from znoded.server import debug_log
from znoded.server.availability import Availability
from znoded.server.connection import ClientConnection, Received
from znoded.server.delivery.delivery import Delivery
from znoded.server.handshake import Handshake
from znoded.server.limiter import Limiter
from znoded.server.requests.pipeline import Pipeline
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.live import LiveSession
from znoded.server.state import ServerState


class Connections:
    """Admits new client connections and cleans up after closed ones. Each connection uses it as its `server`."""

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        limiter: Limiter,
        leases: Leases,
        clients: LastClients,
        handshake: Handshake,
        pipeline: Pipeline,
        delivery: Delivery,
        serve_read: Callable[[Received], None],
        serve_polled: Callable[[Received], None],
    ) -> None:
        """`serve_read` handles client input that Twisted has read, `serve_polled` batches from `SocketPoller`."""
        self._state = state
        self._availability = availability
        self._leases = leases
        self._clients = clients
        self._handshake = handshake
        self._delivery = delivery
        self._client_memory = limiter.client_memory
        self.stats = state.stats
        self.admission = state.admission
        self.flusher = pipeline.flusher
        self.unread = pipeline.unread
        self.pipeline = pipeline
        self.note_paused = pipeline.queue.note_paused
        self.serve_read = serve_read
        self.serve_polled = serve_polled
        self.is_over_outstanding_limit = limiter.is_over_outstanding_limit
        self.cut_off = limiter.cut_off

    @property
    def config(self) -> Config:
        return self._state.config

    @property
    def limits(self) -> Limits:
        return self._state.limits

    @property
    def serving(self) -> bool:
        return self._availability.serving

    def monotonic_ms(self) -> int:
        return self._state.monotonic_ms()

    def connection_made(self, connection: ClientConnection) -> None:
        """Admit a new connection, or close it if a connection limit is reached."""
        connection.route_sync(self._availability.follows)
        refusal = self.admission.enter(connection, self._handshake.new_sessions.displace)
        if refusal is not None:
            self.cut_off(connection, f"refused: {refusal}")

    def logged_in(self, live: LiveSession) -> None:
        """Note that a session's client has gained an identity."""
        self._clients.connected(live)

    def connection_lost(self, connection: ClientConnection) -> None:
        """Release the resources of a closed connection. Its session stays alive until it times out."""
        if connection.session_id:
            debug_log.client(connection, "disconnected")
        if self._delivery.auditor is not None:
            self._delivery.auditor.connection_lost(connection)
        self.admission.leave(connection)
        self._handshake.forget(connection)
        self._client_memory.release(connection)
        if self.flusher.lagging.get(connection.session_id) is connection:
            del self.flusher.lagging[connection.session_id]
        live = connection.live
        if live is not None and live.connection is connection:
            live.connection = None
        elif live is not None and live.former is connection:
            live.former = None
        else:
            return
        self._clients.disconnected(connection, live)
        self._leases.disconnected(connection, live)
