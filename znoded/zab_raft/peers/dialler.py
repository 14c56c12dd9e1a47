"""Opens outgoing connections to other members, and runs the client side of their handshake."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.defer import Deferred, fail
from twisted.internet.endpoints import HostnameEndpoint, TCP4ClientEndpoint, TCP6ClientEndpoint
from twisted.internet.error import ConnectionLost, TimeoutError
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator
from twisted.internet.protocol import Factory
from twisted.python.failure import Failure

from znoded.common.addresses import Address
from znoded.jute.frames import frame
from znoded.net.factory import SimpleFactory
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.transport import TlsFactory
from znoded.zab_raft.causes import HANDSHAKE_FAILS, Cause, cause_of
from znoded.zab_raft.peers.connection import SILENCE_S, PeerConnection
from znoded.zab_raft.peers.gate import Gate, not_joined, why_not_expected
from znoded.zab_raft.peers.handshake import NONCE_BYTES, Dialling, Hello, Mistrusted, Purpose, Refused
from znoded.zab_raft.peers.host_names import ResolvingEndpoint, remember_addresses
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.join_wire import (
    REQUEST_BYTES_LIMIT,
    RESPONSE_BYTES_LIMIT,
    Lines,
    Query,
    decode_response,
    encode_request,
)
from znoded.zab_raft.peers.levels import Versions
from znoded.zab_raft.peers.refusal_log import RefusalLog

#: The initial connect timeout. Short, so that a restarted host is reached soon; it doubles for slow addresses.
CONNECT_TIMEOUT_S = 1.0
MAX_CONNECT_TIMEOUT_S = 4.0
MAX_ADDRESSES = 256

#: A function that connects to "host:port", and fires with the protocol that the factory built.
Connect = Callable[[str, Factory], Deferred[Any]]


def connector(reactor: Reactor, tls: IOpenSSLClientConnectionCreator | None) -> Connect:
    """Return a function that connects to an address over TCP, with TLS if `tls` is given."""
    timeouts = ConnectTimeouts(reactor)

    def connect(address: str, factory: Factory) -> Deferred[Any]:
        host, port = Address.parse(address)
        endpoint = endpoint_to(reactor, host, port, timeouts.timeout_for(address))
        if tls is None:
            connected: Deferred[Any] = endpoint.connect(factory)
        else:
            connected = endpoint.connect(TlsFactory(tls, factory, reactor, dials=True)).addCallback(_unwrap_tls)
        return connected.addBoth(timeouts.ended, address, reactor.seconds())

    return connect


class ConnectTimeouts:
    """Adapts the connect timeout of each address to the duration of its last attempt."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._timeouts_s: dict[str, float] = {}  # oldest first

    def timeout_for(self, address: str) -> float:
        return self._timeouts_s.get(address, CONNECT_TIMEOUT_S)

    def ended(self, result: Any, address: str, began_s: float) -> Any:
        """Set the next connect timeout for `address` to twice this attempt's duration, within limits. Return `result`.

        Only attempts that succeeded or timed out are used, since they show how slow the network path is.
        """
        if not isinstance(result, Failure) or result.check(TimeoutError):
            self._timeouts_s.pop(address, None)
            timeout_s = min(2 * (self._reactor.seconds() - began_s), MAX_CONNECT_TIMEOUT_S)
            self._timeouts_s[address] = max(timeout_s, CONNECT_TIMEOUT_S)
            if len(self._timeouts_s) > MAX_ADDRESSES:
                del self._timeouts_s[next(iter(self._timeouts_s))]
        return result


def _unwrap_tls(connection: Any) -> Any:
    return connection.wrappedProtocol


def endpoint_to(reactor: Reactor, host: str, port: int, timeout_s: float = CONNECT_TIMEOUT_S) -> Any:
    """Return a TCP client endpoint for a host and port. An IP address skips the resolver, which needs a thread."""
    if isIPAddress(host):
        return TCP4ClientEndpoint(reactor, host, port, timeout=timeout_s)
    if isIPv6Address(host):
        return TCP6ClientEndpoint(reactor, host, port, timeout=timeout_s)
    remember_addresses(reactor)
    if "_" in host:
        return ResolvingEndpoint(reactor, host, lambda address: endpoint_to(reactor, address, port, timeout_s))
    return HostnameEndpoint(reactor, host, port, timeout=timeout_s)


class Dialled(PeerConnection):
    """An outgoing peer connection. `opened` fires with the connection once both ends have accepted the handshake.

    `opened` fails with `Refused`, already logged, if either end rejects the other. After it has fired, `other` is the
    peer's identity, and closing calls `on_ended(by_other)` with the reason in `why_ended`.
    """

    handshake: Dialling
    other: Identity
    why_ended = ""

    def __init__(
        self, dialler: Dialler, purpose: Purpose, raft_id: int, number: int, address: str, *, why_not: str = ""
    ) -> None:
        super().__init__(dialler.reactor)
        self.opened: Deferred[Dialled] = Deferred(lambda _: self.close())
        self.on_ended: Callable[[bool], None] = lambda by_other: None
        self._dialler = dialler
        self._purpose = purpose
        self.sends_bulk = purpose is not Purpose.CONTROL
        self._raft_id = raft_id
        self._number = number
        self._address = address
        self._why_not = why_not
        self._replied = False
        self._refusal: Refused | None = None

    @property
    def versions(self) -> Versions:
        """The acceptor's feature levels, once the connection is open."""
        return self.handshake.versions

    def request(self, query: Query) -> Deferred[str]:
        """Send one query, fire with the lines and close. Fires with "" if the peer closes; fails on a timeout."""
        response: Deferred[str] = Deferred(lambda _: self.close())

        def end(lines: object) -> None:
            if not response.called:
                response.callback(lines.text if isinstance(lines, Lines) else "")
            self.close()

        self.open(REQUEST_BYTES_LIMIT, RESPONSE_BYTES_LIMIT, lambda payload: end(decode_response(payload)))
        self.on_ended = end
        self.send(frame(encode_request(query)))
        return response.addTimeout(SILENCE_S, self._reactor)

    def connectionMade(self) -> None:
        super().connectionMade()
        gate = self._dialler.gate
        nonce = self._dialler.random_bytes(NONCE_BYTES)
        hello = Hello(self._purpose, gate.identity, self._number, gate.address, gate.levels.versions, nonce)
        self.handshake = Dialling(hello, gate.secret)
        self.send_handshake(self.handshake.hello)

    def handshake_received(self, payload: bytes) -> None:
        if not self._replied:
            self._check_reply(payload)
            self._replied = True
            self.send_handshake(self.handshake.proof)
        else:
            self._handle_verdict(payload)
            if self._purpose is not Purpose.ENTER:
                if why := self._why_not_member(self._dialler.gate):
                    self.refuse(why)  # send no verdict: the acceptor already expects frames
                    return
                self._dialler.gate.holders.add(self._raft_id, self.versions.process, self)
            self._dialler.note_handshake(self._number, "")
            self.opened.callback(self)

    def _handle_verdict(self, payload: bytes) -> None:
        """Handle the peer's final handshake message. The peer is authenticated, so trust its reason for a rejection."""
        try:
            self.handshake.receive_verdict(payload)
        except Refused as refusal:
            if refusal.cause:
                self._dialler.gate.on_refused(refusal.cause)
            raise

    def _why_not_member(self, gate: Gate) -> str:
        if self.other.cell != gate.identity.cell:
            return not_joined(self._number)  # the peer has joined since its reply
        if self.other.raft_id != self._raft_id:
            return why_not_expected(self.other, self._raft_id)
        return gate.why_not_process(self.other, self.versions, self._address)

    def refused(self, reason: str) -> None:
        self._refusal = Refused(reason)
        self._dialler.refusals.add(self.host, f"member {self._number} at {self._address}", reason)

    def ended(self, by_other: bool, why: str) -> None:
        if self.opened.called:
            self.why_ended = why
            self.on_ended(by_other)
        else:
            has_answered = self.has_tls_error or (self._refusal and self.received_bytes)
            self._dialler.note_handshake(
                self._number, (self._refusal.reason if self._refusal else why) if has_answered else ""
            )
            self.opened.errback(self._refusal or ConnectionLost(why))

    def _check_reply(self, payload: bytes) -> None:
        gate = self._dialler.gate
        identity = self.other = self.handshake.receive_reply(payload)
        why = self._why_not or gate.why_not_number(identity, self._number)
        why = why or gate.why_not_certificate(identity, self._purpose, self.transport, incoming=False)
        # Two kinds of peer will reject us, but still get our proof, as they may know nobody to dial: an unjoined member
        # learns that a cluster expects it, and a member from before a recovery that its cluster was replaced.
        refuses = identity.unjoined or gate.supersedes(identity)
        if self._purpose is Purpose.ENTER:
            why = why or self.versions.why_unsupported(f"member {self._number}")
        elif not refuses:
            why = why or gate.why_not_process(identity, self.versions, self._address)
            why = why or gate.why_not_acceptor(identity, self._raft_id, self._number)
            why = why or gate.why_not_versions(self._number, self.versions)
        if why:
            raise Mistrusted(why)
        gate.levels.reported[self._number] = self.versions.allowed


class Dialler:
    """Makes connections to other members."""

    def __init__(
        self, reactor: Reactor, gate: Gate, refusals: RefusalLog, connect: Connect, random_bytes: Callable[[int], bytes]
    ) -> None:
        self.reactor = reactor
        self.gate = gate
        self.refusals = refusals
        self.random_bytes = random_bytes
        #: Member number -> why the latest handshake failed, if the member responded and one end rejected the other.
        self.failed_handshakes: dict[int, str] = {}
        self._connect = connect

    def dial(self, purpose: Purpose, raft_id: int, number: int, address: str, why_not: str = "") -> Deferred[Dialled]:
        """Connect to a member, and fire with the connection after the handshake. The caller must `open` it at once.

        With `why_not`, the handshake only tells the member that reason for a refusal, and fails.
        """
        factory = SimpleFactory(lambda: Dialled(self, purpose, raft_id, number, address, why_not=why_not))
        try:
            connecting = self._connect(address, factory)
        except ValueError as error:  # not "host:port"
            return fail(error)
        return connecting.addErrback(self._not_reached, number).addCallback(lambda connection: connection.opened)

    def _not_reached(self, failure: Failure, number: int) -> Failure:
        self.note_handshake(number, "")
        return failure

    def note_handshake(self, number: int, refusal: str) -> None:
        """Record why a handshake with a member failed, or clear the record. "Not joined yet" is not a failure."""
        if refusal and cause_of(refusal) is not Cause.NOT_JOINED_YET:
            self.failed_handshakes[number] = f"{HANDSHAKE_FAILS}: {' '.join(refusal.split())}"
        else:
            self.failed_handshakes.pop(number, None)
