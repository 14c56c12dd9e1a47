"""Accepts incoming connections on the peer port, and runs the server side of their handshake."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import ServerFactory

from znoded.net.reactor.interface import Reactor
from znoded.zab_raft.causes import Cause
from znoded.zab_raft.peers.connection import HANDSHAKE_TIMEOUT_S, PeerConnection
from znoded.zab_raft.peers.gate import Gate, not_joined
from znoded.zab_raft.peers.handshake import NONCE_BYTES, Accepting, Hello, Mistrusted, Purpose, Refused, verdict
from znoded.zab_raft.peers.refusal_log import RefusalLog

#: The maximum number of connections with an unfinished handshake, from all hosts together.
MAX_HANDSHAKES = 64
MAX_HANDSHAKES_PER_HOST = 16


class AcceptHandler(Protocol):
    """Takes over incoming connections once their handshake has succeeded."""

    def accepted(self, connection: Incoming, hello: Hello) -> None:
        """Take over a connection that has passed the handshake. Must call its `open` before returning."""

    def gone(self, connection: Incoming, by_other: bool) -> None:
        """Called when an accepted connection has closed. `by_other` is False if this end closed it."""


class Incoming(PeerConnection):
    """An incoming peer connection. `hello` identifies the dialler, and is trustworthy only after the handshake."""

    handshake: Accepting
    hello: Hello
    first_payload_timeout_s = HANDSHAKE_TIMEOUT_S

    def __init__(self, acceptor: Acceptor) -> None:
        super().__init__(acceptor.reactor)
        self._acceptor = acceptor
        self._has_answered = self._has_hello = self._accepted = self._replied_unjoined = False

    def connectionMade(self) -> None:
        super().connectionMade()
        self._acceptor.add_pending(self)

    def handshake_received(self, payload: bytes) -> None:
        gate = self._acceptor.gate
        if not self._has_hello:
            self._hello_received(payload, gate)
            return
        try:
            self.handshake.receive_proof(payload)
        except Refused as refusal:
            if refusal.cause in (Cause.HELD, Cause.HELD_ELSEWHERE):
                gate.on_refused(None)
            raise
        if self.hello.purpose is Purpose.PROXY:
            why = gate.why_not_proxy(self.transport) or self.hello.versions.why_unsupported("the proxy")
        else:
            why = gate.why_not_certificate(self.hello.identity, self.hello.purpose, self.transport, incoming=True)
            why = why or gate.why_not_dialler(self.hello)
            if self._replied_unjoined and self.hello.purpose is not Purpose.ENTER:
                # Reject even if this member has joined since: the dialler knows only the identity in the reply.
                why = why or not_joined(gate.identity.number)
        if why:
            raise Mistrusted(why)
        self._accepted = True
        self.sends_bulk = self.hello.purpose is Purpose.PROXY
        self._acceptor.remove_pending(self)
        self.send_handshake(verdict())
        self._acceptor.handler.accepted(self, self.hello)

    def _hello_received(self, payload: bytes, gate: Gate) -> None:
        if not self._has_answered:
            nonce, access = self._acceptor.random_bytes(NONCE_BYTES), gate.proxy_access
            self.handshake = Accepting(nonce, gate.secret, access and bytes(access.secret))
        self._has_answered = True
        if hello := self.handshake.receive_hello(payload, gate.identity, gate.levels.versions):
            self.hello, self._has_hello, self._replied_unjoined = hello, True, gate.identity.unjoined
        self.send_handshake(self.handshake.reply)

    def refused(self, reason: str) -> None:
        where = self.where
        if self._accepted:
            who = "a proxy" if self.hello.purpose is Purpose.PROXY else f"member {self.hello.identity.number}"
            where = f"{who} at {where}"
        self._acceptor.refusals.add(self.host, where, reason)

    def ended(self, by_other: bool, why: str) -> None:
        if self._accepted:
            self._acceptor.handler.gone(self, by_other)
            return
        self._acceptor.remove_pending(self)
        # Do not log a health check, which sends nothing, or a member that disconnects after its hello: that member has
        # stopped or no longer needs a response.
        if by_other and (self.has_tls_error or (self.received_bytes and not self._has_answered)):
            self.refused(f"the connection closed during the handshake: {why}")


class Acceptor(ServerFactory):
    """The factory for incoming peer connections. Limits the number of unfinished handshakes."""

    noisy = False

    def __init__(
        self,
        reactor: Reactor,
        gate: Gate,
        refusals: RefusalLog,
        handler: AcceptHandler,
        random_bytes: Callable[[int], bytes],
    ) -> None:
        self.reactor = reactor
        self.gate = gate
        self.refusals = refusals
        self.handler = handler
        self.random_bytes = random_bytes
        self._pending: dict[Incoming, None] = {}  # oldest first

    def buildProtocol(self, addr: IAddress | None) -> Incoming:
        return Incoming(self)

    def add_pending(self, connection: Incoming) -> None:
        """Track a new connection until its handshake ends. Over a limit, close the oldest pending connection.

        Real members finish the handshake quickly, so idle connections cannot lock them out.
        """
        self._pending[connection] = None
        of_host = [each for each in self._pending if each.host == connection.host]
        if len(of_host) > MAX_HANDSHAKES_PER_HOST or len(self._pending) > MAX_HANDSHAKES:
            oldest = of_host[0] if len(of_host) > MAX_HANDSHAKES_PER_HOST else next(iter(self._pending))
            self.remove_pending(oldest)
            oldest.refuse("too many connections with an unfinished handshake")

    def remove_pending(self, connection: Incoming) -> None:
        """Stop tracking a connection that has finished its handshake or has closed."""
        self._pending.pop(connection, None)
