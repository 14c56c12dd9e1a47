"""Opens a listener from an endpoint string. Every port of znoded is opened here.

This extends Twisted's endpoints. Without an interface, both IPv4 and IPv6 are served, and IPv4 clients keep their IPv4
address. An interface may be a host name that does not resolve yet. The files of an `ssl:` endpoint are reloaded when
they change.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Sequence
from functools import partial
from typing import Any, NamedTuple

from OpenSSL import SSL
from twisted.internet import endpoints
from twisted.internet.abstract import isIPAddress, isIPv6Address
from twisted.internet.address import IPv4Address
from twisted.internet.defer import Deferred, gatherResults, maybeDeferred
from twisted.internet.error import CannotListenError
from twisted.internet.interfaces import IAddress, IListeningPort
from twisted.internet.task import deferLater
from twisted.internet.tcp import Port, Server
from twisted.logger import Logger

from znoded.common.addresses import Address
from znoded.net.backlog import Backlog, backlog_of
from znoded.net.balancers import Balancers
from znoded.net.blocking import BlockingCall
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.contexts import CIPHERS, ReloadingContext, TlsSettings
from znoded.net.tls.transport import TlsFactory

#: The length of the accept queue, which the kernel caps at `net.core.somaxconn`. When the queue is full, a client waits
#: a second or more for a retransmission.
BACKLOG = 65_535
#: The maximum number of connections accepted per iteration. Twisted's own limit keeps growing while clients wait.
MAX_ACCEPTS = 100
#: How long to retry an interface's host name: twice the negative caching time of Kubernetes' DNS.
NAME_TIMEOUT_S = 60
NAME_RETRY_S = 1
NOT_LOCAL_ERRNOS = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
IPV4_MAPPED = "::ffff:"
#: `ssl:` endpoints also take the older ciphers that Twisted offers for them.
ENDPOINT_CIPHERS = f"{CIPHERS}:DHE+AESGCM:DHE+CHACHA20:ECDHE+AES:DHE+AES:RSA+AESGCM:RSA+AES:!MD5:!DSS"

log = Logger()


class Listener:
    """The listening ports of one endpoint. Several addresses, or an IPv6-only socket, need more than one port."""

    def __init__(self, ports: Sequence[IListeningPort], endpoint: str = "") -> None:
        self.ports = ports
        self.endpoint = endpoint

    def getHost(self) -> IAddress:
        """Return the address of the first of this listener's listening ports."""
        return self.ports[0].getHost()

    def url(self, *, has_tls: bool) -> str:
        """Return the listener's URL for a local browser. `has_tls` means that TLS is layered on the endpoint."""
        scheme = "https" if has_tls or self.endpoint.startswith("ssl:") else "http"
        address = self.getHost()
        return f"{scheme}://{reached_at(address)}/" if hasattr(address, "port") else reached_at(address)

    def stopListening(self) -> Deferred[Any]:
        """Stop accepting connections. Open connections are not closed."""
        return gatherResults([maybeDeferred(port.stopListening) for port in self.ports])


def reached_at(address: Any) -> str:
    """Return the address at which a local program can reach a listener: HOST:PORT, or a UNIX socket's path."""
    if not hasattr(address, "port"):
        return os.fsdecode(address.name or "")
    host = "localhost" if address.host in ("0.0.0.0", "::") else address.host
    return str(Address(host, address.port))


class _Tcp(NamedTuple):
    """A `tcp:`, `tcp6:` or `ssl:` endpoint. The interface is empty if none was named."""

    port: int
    interface: str
    backlog: int
    tls: TlsSettings | None = None


class _DualStackServer(Server):
    """A transport that reports IPv4-mapped peers by their plain IPv4 address, as ACLs, limits and logs expect."""

    def getPeer(self) -> Any:
        peer = super().getPeer()  # type: ignore[no-untyped-call]
        if peer.host.startswith(IPV4_MAPPED) and "." in peer.host:
            return IPv4Address("TCP", peer.host.removeprefix(IPV4_MAPPED), peer.port)
        return peer


async def listen(
    reactor: Reactor, endpoint: str, factory: Any, *, framed: bool = False, balancers: Balancers | None = None
) -> Listener:
    """Listen at `endpoint`. Raises CannotListenError or TlsFilesError.

    With `framed`, each length-prefixed message that the protocol writes starts a new TLS record. Connections from
    `balancers` begin with a PROXY header, before any TLS.
    """
    tcp = _parse(endpoint)
    factory = wrapped_factory(reactor, endpoint, factory, framed=framed, balancers=balancers)
    if tcp is None:
        return Listener([await endpoints.serverFromString(reactor, endpoint).listen(factory)], endpoint)
    if not tcp.interface:
        return Listener(_listen_everywhere(reactor, tcp, factory), endpoint)
    if isIPAddress(tcp.interface) or isIPv6Address(tcp.interface):
        return Listener([_listen_tcp(reactor, tcp, factory)], endpoint)
    return Listener(await _listen_at_name(reactor, tcp, factory), endpoint)


def wrapped_factory(reactor: Reactor, endpoint: str, factory: Any, *, framed: bool, balancers: Balancers | None) -> Any:
    """Wrap `factory` in TLS for an `ssl:` endpoint, and in a PROXY header reader if there are balancers."""
    tcp = _parse(endpoint)
    if tcp and tcp.tls:
        if isinstance(factory, TlsFactory) and factory.accepts_plain:
            factory = factory.wrappedFactory  # no second TLS layer inside the endpoint's TLS
        factory = TlsFactory(ReloadingContext(tcp.tls), factory, reactor, framed=framed)
    return balancers.in_front_of(factory) if balancers else factory


def is_plain_socket(endpoint: str) -> bool:
    """Return whether Twisted serves this endpoint on a bare socket, without a wrapping protocol of its own."""
    return _parse(endpoint) is not None or endpoint.lower().startswith(("unix:", "systemd:"))


async def listen_all(
    reactor: Reactor,
    descriptions: Sequence[str],
    factory: Any,
    *,
    framed: bool = False,
    balancers: Balancers | None = None,
) -> list[Listener]:
    """Listen at several endpoints, which may divide a port between the IP families: `tcp:2181` and `tcp6:2181`."""
    parsed = {endpoint: _parse(endpoint) for endpoint in descriptions}
    opened: dict[str, Listener] = {}
    everywhere: list[_Tcp] = []
    # Open endpoints with an interface first. An endpoint without one then gets the remaining IP families.
    for endpoint, tcp in sorted(parsed.items(), key=lambda item: not (item[1] and item[1].interface)):
        if tcp is None or tcp not in everywhere:
            opened[endpoint] = await listen(reactor, endpoint, factory, framed=framed, balancers=balancers)
        if tcp and tcp.port and not tcp.interface:
            everywhere.append(tcp)
    return [opened[endpoint] for endpoint in parsed if endpoint in opened]


def _listen_everywhere(reactor: Reactor, tcp: _Tcp, factory: Any) -> list[IListeningPort]:
    try:
        ipv6 = _listen_tcp(reactor, tcp._replace(interface="::"), factory)
    except CannotListenError as error:
        ipv4 = _listen_tcp(reactor, tcp, factory)
        if getattr(error.socketError, "errno", None) == errno.EADDRINUSE:
            log.warn("port {port} is in use for IPv6; this listener serves IPv4 only", port=tcp.port)
        return [ipv4]
    if isinstance(ipv6, Port) and ipv6.socket.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY):
        return [ipv6, _listen_tcp(reactor, tcp._replace(port=ipv6.getHost().port), factory)]
    return [ipv6]


async def _listen_at_name(reactor: Reactor, tcp: _Tcp, factory: Any) -> list[IListeningPort]:
    """Listen on each local address of a host name, with retries: a new pod's DNS record may be missing or stale."""
    began_s = reactor.seconds()
    is_first = True
    while True:
        try:
            addresses = await _addresses_of(tcp.interface)
        except (OSError, UnicodeError) as error:
            why = f"the name does not resolve ({error})"
        else:
            if ports := _listen_at_addresses(reactor, tcp, factory, addresses):
                return ports
            why = f"the name leads to {', '.join(addresses)}, which is no address of this machine"
        if reactor.seconds() - began_s >= NAME_TIMEOUT_S:
            raise CannotListenError(tcp.interface, tcp.port, why)
        if is_first:
            text = "cannot listen on {name}:{port} yet: {why}; retrying for {seconds} s"
            log.warn(text, name=tcp.interface, port=tcp.port, why=why, seconds=NAME_TIMEOUT_S)
        is_first = False
        await deferLater(reactor, NAME_RETRY_S)


async def _addresses_of(name: str) -> list[str]:
    if name.lower() == "localhost":
        return ["127.0.0.1", "::1"]
    found = await BlockingCall(f"the address of {name}", socket.getaddrinfo).deferred(name, None)
    return list(dict.fromkeys(str(address[0]) for *_, address in found))


def _listen_at_addresses(reactor: Reactor, tcp: _Tcp, factory: Any, addresses: list[str]) -> list[IListeningPort]:
    ports: list[Any] = []
    for address in addresses:
        number = ports[0].getHost().port if ports else tcp.port
        try:
            ports.append(_listen_tcp(reactor, tcp._replace(port=number, interface=address), factory))
        except CannotListenError as error:
            if getattr(error.socketError, "errno", None) not in NOT_LOCAL_ERRNOS:
                raise
    return ports


def _listen_tcp(reactor: Reactor, tcp: _Tcp, factory: Any) -> IListeningPort:
    port: IListeningPort = reactor.listenTCP(tcp.port, factory, tcp.backlog, tcp.interface)
    if isinstance(port, Port):
        # Send small responses without delay. Accepted connections inherit the option.
        port.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if ":" in tcp.interface:
            port.transport = _DualStackServer
        port.doRead = partial(_accept_some, port, port.doRead, backlog_of(reactor))  # type: ignore[method-assign]
    return port


def _accept_some(port: Port, accept: Callable[[], None], backlog: Backlog) -> None:
    port.numberAccepts = MAX_ACCEPTS
    accept()
    backlog.note(port, port.numberAccepts > MAX_ACCEPTS)  # Twisted raises the number after a full batch


def endpoint_tls(endpoint: str) -> TlsSettings | None:
    """Return the TLS settings of an `ssl:` endpoint, or None for other endpoints."""
    tcp = _parse(endpoint)
    return tcp.tls if tcp else None


def _parse(endpoint: str) -> _Tcp | None:
    """Parse a TCP or SSL endpoint string. Return None for kinds left to Twisted, such as `unix:` and `systemd:`."""
    (kind, *arguments), keywords = endpoints._parse(endpoint)
    parser: Any = {"tcp": _tcp, "tcp6": _tcp6, "ssl": _ssl}.get(kind)
    return parser(*arguments, **keywords) if parser else None


# The next three functions take their parameters with the names and order of Twisted's endpoint strings.


def _tcp(port: str, interface: str = "", backlog: str | int = BACKLOG) -> _Tcp:
    return _Tcp(int(port), interface, int(backlog))


def _tcp6(port: str, backlog: str | int = BACKLOG, interface: str = "") -> _Tcp:
    return _tcp(port, interface, backlog)


def _ssl(
    port: str,
    privateKey: str = "server.pem",
    certKey: str | None = None,
    sslmethod: str = "TLS_METHOD",
    interface: str = "",
    backlog: str | int = BACKLOG,
    extraCertChain: str | None = None,
    dhParameters: str | None = None,
) -> _Tcp:
    tls = TlsSettings(
        os.path.abspath(certKey or privateKey),
        os.path.abspath(privateKey),
        chain=extraCertChain,
        dh_parameters=dhParameters,
        ciphers=ENDPOINT_CIPHERS,
        method=getattr(SSL, sslmethod),
    )
    return _tcp(port, interface, backlog)._replace(tls=tls)
