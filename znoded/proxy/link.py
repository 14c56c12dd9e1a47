"""A proxy's connection to one upstream, including the handshake and the WELCOME frame."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any, NamedTuple, Protocol, SupportsBytes

from twisted.internet.defer import Deferred, maybeDeferred

from znoded.access.peer_credentials import peer_tls, proxy_secret
from znoded.common.addresses import host_of
from znoded.config import Config
from znoded.jute.primitives import JuteError, Reader
from znoded.net.factory import SimpleFactory
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind, Welcome
from znoded.zab_raft.peers.connection import PeerConnection
from znoded.zab_raft.peers.dialler import Connect, connector
from znoded.zab_raft.peers.handshake import NONCE_BYTES, Dialling, Hello, Mistrusted, Purpose, WrongProof
from znoded.zab_raft.peers.identity import NOBODY
from znoded.zab_raft.peers.levels import Levels
from znoded.zab_raft.peers.pinning import Pinning

#: The size limit of the send queue. Proposals have their own, much smaller, flow control window.
QUEUE_BYTES = 2 * wire.FRAME_BYTES_LIMIT
HANDSHAKE_ENDED = (
    "it closed the connection during the handshake; is this a peer port of znoded, not a client port, "
    "and do both ends have [cluster.tls] or neither?"
)
WRONG_SECRET = (
    "the secrets differ: a proxy needs the proxy.secret_file of its upstream, or else its cluster.secret_file"
)


class Route(NamedTuple):
    """How to connect to an upstream: the connect function, the shared secret and the certificate checks."""

    connect: Connect
    secret: SupportsBytes = b""
    pinning: Pinning = Pinning({})


def route_of(config: Config, reactor: Reactor) -> Route:
    """Return how a proxy connects to its upstream: by TCP, with its TLS settings and secret. Raises TlsFilesError."""
    tls = config.cluster.tls
    connect = connector(reactor, peer_tls(tls).client if tls else None)
    return Route(connect, proxy_secret(config), Pinning({}, tls.verify_hosts if tls else False))


class LinkEvents(Protocol):
    def welcomed(self, link: Link) -> None:
        """Called when the WELCOME frame arrives, which proves that the upstream has a leader. See `link.welcome`."""

    def lost(self, link: Link, why: str) -> None:
        """Called when the connection has closed."""


class Link(PeerConnection):
    """A proxy's connection to a server. Frames after the server's greeting go to `on_frame` (may raise JuteError)."""

    handshake: Dialling
    sends_bulk = True

    def __init__(self, reactor: Reactor, route: Route, address: str, events: LinkEvents) -> None:
        super().__init__(reactor)
        self.address = address
        self.welcome: Welcome | None = None
        self.welcomed_s = 0.0
        #: When the handshake was done.
        self.opened_s: float | None = None
        #: How long the handshake's last round trip took.
        self.round_trip_s = 0.0
        self.on_frame: Callable[[int, Reader], None] = _unexpected
        self._route = route
        self._events = events
        self._proof_sent_s: float | None = None
        self._why = ""
        self._framed_bytes = self._checked_bytes = 0

    def dial(self) -> Deferred[Any]:
        """Connect to the server. Call this once."""
        return maybeDeferred(self._route.connect, self.address, SimpleFactory(lambda: self))

    def is_receiving_frame(self) -> bool:
        """Return whether more bytes of an incomplete frame have arrived since the last call."""
        before, self._checked_bytes = self._checked_bytes, self.received_bytes
        return self.received_bytes > max(before, self._framed_bytes)

    def connectionMade(self) -> None:
        super().connectionMade()
        hello = Hello(Purpose.PROXY, NOBODY, 0, "", Levels().versions, os.urandom(NONCE_BYTES))
        self.handshake = Dialling(hello, bytes(self._route.secret))
        self.send_handshake(self.handshake.hello)

    def handshake_received(self, payload: bytes) -> None:
        if self._proof_sent_s is not None:
            self.handshake.receive_verdict(payload)
            self.opened_s = self._reactor.seconds()
            self.round_trip_s = self.opened_s - self._proof_sent_s
            self.open(QUEUE_BYTES, wire.FRAME_BYTES_LIMIT, self._received)
            return
        try:
            self.handshake.receive_reply(payload)
        except WrongProof as error:
            raise Mistrusted(WRONG_SECRET) from error
        why = self._route.pinning.why_not_upstream(host_of(self.address), self.transport)
        if why := why or self.handshake.versions.why_unsupported("the upstream"):
            raise Mistrusted(why)
        self._proof_sent_s = self._reactor.seconds()
        self.send_handshake(self.handshake.proof)

    def refused(self, reason: str) -> None:
        self._why = reason

    def ended(self, by_other: bool, why: str) -> None:
        if by_other and self.opened_s is None:
            why = f"{HANDSHAKE_ENDED} ({why})"
        self._events.lost(self, self._why or why)

    def _received(self, payload: bytes) -> None:
        self._framed_bytes = self.received_bytes
        kind, reader = wire.decode(payload)
        if kind == Kind.CLOSE:
            self.refuse(wire.rest(reader)[: wire.MAX_TEXT_CHARACTERS].decode(errors="replace"))
        elif kind == Kind.WELCOME and self.welcome is None:
            self.welcome, self.welcomed_s = wire.decode_welcome(reader), self._reactor.seconds()
            self._events.welcomed(self)
        else:
            self.on_frame(kind, reader)


def _unexpected(kind: int, reader: Reader) -> None:
    raise JuteError(f"a frame of kind {kind} came before the subscription")
