"""Probes whether ZooKeeper has left an address: only a refused connection, or a reply from this cluster, shows that."""

from __future__ import annotations

import errno
import re
from collections.abc import Callable
from enum import IntEnum, auto
from typing import Any, NamedTuple

from OpenSSL import SSL
from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import ConnectionDone, ConnectionRefusedError
from twisted.internet.interfaces import IOpenSSLClientConnectionCreator
from twisted.internet.protocol import Factory, Protocol
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from zope.interface import implementer

from znoded.common.addresses import Address
from znoded.common.feature_level import parse_release
from znoded.migrate.live.follower import Connect
from znoded.net.reactor.gather import gather
from znoded.net.reactor.interface import Reactor
from znoded.server.cluster_probe import THIS_CLUSTER, probe_request
from znoded.tree.sessions import as_long

#: Resolves a host to its IP addresses, without brackets.
Resolve = Callable[[str], Deferred[list[str]]]

#: The timeout for the whole probe of one address.
PROBE_S = 2.0
#: The message prefix for an address that neither refuses nor accepts a connection.
UNREACHABLE = "cannot be checked"
#: The message for an address that accepts a connection but sends no recognized response.
UNIDENTIFIED = "is open (it does not say what it is)"
#: The size limit for a probe's response. It is enough for `cons` with 20,000 connections.
_MAX_RESPONSE_BYTES = 4 << 20
_MAX_IPS = 16
#: The errors that mean that this machine has no IPv6.
_NO_FAMILY = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT, errno.ENETUNREACH)
_CONNECTION = re.compile(rb"^ ?/(\S{1,80}:[0-9]{1,5})\[[0-9]+\]\([^\n]*?\bsid=0x([0-9a-f]{1,16})\b", re.MULTILINE)


class PortState(IntEnum):
    """The state of a probed port. If a host's IP addresses differ in state, the one listed last here is reported."""

    NO_IPV6 = auto()
    CLOSED = auto()
    UNREACHABLE = auto()
    #: A server that appears to belong to a ZooKeeper ensemble.
    ZOOKEEPER = auto()
    #: Anything else that accepts connections.
    OTHER = auto()


class Finding(NamedTuple):
    """The result of probing an address. `text` describes it, like "is open (ZooKeeper)"; empty if it is closed."""

    state: PortState
    text: str = ""
    is_tls: bool = False


_CLOSED = Finding(PortState.CLOSED)
_UNIDENTIFIED = Finding(PortState.OTHER, UNIDENTIFIED)


def finding_of(response: bytes) -> Finding:
    """Identify a server from its reply to a probe. If this cluster replied, ZooKeeper's port counts as closed."""
    mode = re.search(rb"^Mode: ([a-z-]{1,20})$", response, re.MULTILINE)
    if response == THIS_CLUSTER:
        return _CLOSED
    if parse_release(response):
        return Finding(PortState.OTHER, "is open (another znoded cluster)")
    if b"not currently serving" in response:
        return Finding(PortState.OTHER, "is open (a server without a quorum)")
    if b"not in the whitelist" in response:
        return Finding(PortState.ZOOKEEPER, "is open (ZooKeeper)")
    if mode is None:
        return _UNIDENTIFIED
    is_of_ensemble = mode[1] in (b"leader", b"follower", b"observer")
    return Finding(
        PortState.ZOOKEEPER if is_of_ensemble else PortState.OTHER, f"is open (ZooKeeper, {mode[1].decode()})"
    )


@implementer(IOpenSSLClientConnectionCreator)
class _Exchange(Protocol):
    """Sends one request and collects the response. Also acts as a TLS connection creator that trusts any server."""

    def __init__(self, request: bytes) -> None:
        self.done: Deferred[None] = Deferred()
        self.response = bytearray()
        #: The error of the connection attempt, if it failed.
        self.failure: Failure | None = None
        self.saw_certificate = False
        self._request = request

    def clientConnectionForTLS(self, tlsProtocol: Any) -> SSL.Connection:
        def verify(*_: object) -> bool:
            self.saw_certificate = True
            return True

        context = SSL.Context(SSL.TLS_METHOD)
        context.set_verify(SSL.VERIFY_PEER, verify)
        return SSL.Connection(context, None)

    def connectionMade(self) -> None:
        self.transport.write(self._request)  # type: ignore[union-attr]

    def dataReceived(self, data: bytes) -> None:
        self.response += data
        if len(self.response) > _MAX_RESPONSE_BYTES:
            self.abort()

    def connectionLost(self, reason: Failure = Failure(ConnectionDone())) -> None:
        self._end()

    def failed(self, failure: Failure) -> None:
        if not self.done.called:
            self.failure = failure
            self._end()

    def time_out(self, connecting: Deferred[Any]) -> None:
        if not self.transport:
            self.failed(Failure(TimeoutError("no answer; it has to refuse connections")))
        connecting.cancel()
        self.abort()

    def abort(self) -> None:
        if self.transport:
            self.transport.abortConnection()  # type: ignore[attr-defined]
        self._end()

    def _end(self) -> None:
        if not self.done.called:
            self.done.callback(None)


class _ConnectOnly(_Exchange):
    """Connects and disconnects at once, to test whether a port is open."""

    def connectionMade(self) -> None:
        self.abort()


class Prober:
    """Probes ZooKeeper's ports over short connections. No method raises, or takes longer than `PROBE_S`."""

    def __init__(
        self,
        reactor: Reactor,
        connect: Connect,
        cluster_id: Callable[[], str] = str,
        resolve: Resolve = lambda host: succeed([host]),
    ) -> None:
        self._reactor, self._connect = reactor, connect
        self._cluster_id, self._resolve = cluster_id, resolve

    def ips_of(self, host: str) -> Deferred[list[str]]:
        """Resolve a host to its IP addresses. The list is empty if the lookup fails or times out."""
        return self._resolve(host.strip("[]")).addTimeout(PROBE_S, self._reactor).addErrback(lambda _failure: [])

    async def identify(self, address: str) -> Finding:
        """Identify the server at HOST:PORT. Tries every IP address of the host, since a client may use any of them."""
        deadline_s = self._reactor.seconds() + PROBE_S
        host, port = Address.parse(address)
        ips = (await self.ips_of(host))[:_MAX_IPS]
        probes = [self._identify_ip(str(Address(ip, port)), deadline_s) for ip in ips]
        unresolved = Finding(PortState.UNREACHABLE, f"{UNREACHABLE} (its name cannot be resolved)")
        return max(await gather(probes), default=unresolved)

    async def clients_at(self, address: str) -> dict[int, str]:
        """Return session id -> client address from a server's `cons` output. Empty unless it answers without TLS."""
        exchange = await self._run(_Exchange(b"cons"), address, self._reactor.seconds() + PROBE_S)
        found = _CONNECTION.findall(exchange.response)
        return {as_long(int(session, 16)): client.decode(errors="replace") for client, session in found}

    async def query(self, request: bytes, address: str, is_tls: bool) -> bytes | None:
        """Send `request` and return the bytes received until the server closes. None if it is unreachable or hangs."""
        deadline_s = self._reactor.seconds() + PROBE_S
        exchange = await self._run(_Exchange(request), address, deadline_s, is_tls)
        is_unknown = exchange.failure or is_tls != exchange.saw_certificate or self._reactor.seconds() >= deadline_s
        return bytes(exchange.response) or (None if is_unknown else b"")

    async def accepts(self, address: str) -> bool:
        """Return whether `address` accepts a TCP connection."""
        return (await self._run(_ConnectOnly(b""), address, self._reactor.seconds() + PROBE_S)).failure is None

    async def _identify_ip(self, address: str, deadline_s: float) -> Finding:
        request = probe_request(self._cluster_id())
        plain = await self._run(_Exchange(request), address, deadline_s)
        if plain.failure is not None:
            return _classify_failure(address, plain.failure)
        finding = finding_of(bytes(plain.response))
        if finding is not _UNIDENTIFIED or not plain.transport or self._reactor.seconds() >= deadline_s:
            return finding
        secure = await self._run(_Exchange(request), address, deadline_s, is_tls=True)
        if secure.saw_certificate and not secure.response:  # the server requires a client certificate
            return Finding(PortState.ZOOKEEPER, "is open (TLS)", is_tls=True)
        return finding_of(bytes(secure.response))._replace(is_tls=True)

    async def _run(self, exchange: _Exchange, address: str, deadline_s: float, is_tls: bool = False) -> _Exchange:
        protocol: Any = exchange
        if is_tls:
            factory = TLSMemoryBIOFactory(exchange, True, Factory.forProtocol(lambda: exchange), self._reactor)
            protocol = factory.buildProtocol(None)
        connecting = self._connect(address, protocol).addErrback(exchange.failed)
        timer = self._reactor.callLater(max(0, deadline_s - self._reactor.seconds()), exchange.time_out, connecting)
        await exchange.done
        if timer.active():
            timer.cancel()
        return exchange


def _classify_failure(address: str, failure: Failure) -> Finding:
    if failure.check(ConnectionRefusedError):
        return _CLOSED
    lacks_family = address.startswith("[") and getattr(failure.value, "osError", None) in _NO_FAMILY
    why = failure.getErrorMessage().rstrip(".")
    return Finding(PortState.NO_IPV6 if lacks_family else PortState.UNREACHABLE, f"{UNREACHABLE} ({why})")
