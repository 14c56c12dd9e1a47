"""The ports that clients connect to, plain and TLS."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Sequence
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, gatherResults, succeed
from twisted.internet.interfaces import IAddress

from znoded.access.tls import settings_of
from znoded.config.schema import ClientConfig
from znoded.net.balancers import Balancers
from znoded.net.factory import SimpleFactory
from znoded.net.listen import Listener, is_plain_socket, listen_all
from znoded.net.polling import SocketPoller
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.contexts import ReloadingContext
from znoded.net.tls.transport import TlsFactory
from znoded.server.connection import ClientConnection, Host


def label_of(kind: str, endpoint: str) -> str:
    """Return the label by which a parent process and its workers identify a plain or TLS client endpoint."""
    return f"{kind} {endpoint}"


class Ports:
    """Opens the client ports of a single-process server. Servers with worker processes use subclasses."""

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor

    async def open(
        self, kind: str, endpoints: Sequence[str], factory: Any, poller: SocketPoller, balancers: Balancers | None
    ) -> list[Listener]:
        """Return a listener on each endpoint; `kind` is "plain" or "tls". Raises CannotListenError, TlsFilesError."""
        listeners = await listen_all(self._reactor, endpoints, factory, framed=True, balancers=balancers)
        for listener in listeners:
            self.opened(label_of(kind, listener.endpoint), listener, poller)
        return listeners

    def opened(self, label: str, listener: Listener, poller: SocketPoller) -> None:
        """Let `poller` accept a new listener's connections, unless its endpoint needs more than a plain socket."""
        for port in listener.ports if is_plain_socket(listener.endpoint) else ():
            poller.take_over(port)


class Listeners:
    """The listening ports of one process."""

    def __init__(self, reactor: Reactor, ports: Ports | None = None) -> None:
        self._reactor = reactor
        self._ports = ports or Ports(reactor)
        self._plain: list[Listener] = []
        self._tls: list[Listener] = []
        self._opening: Callable[[], Coroutine[Any, Any, None]] | None = None
        self._is_withheld = False

    def open(
        self,
        config: ClientConfig,
        server: Host,
        poller: SocketPoller,
        is_word: Callable[[bytes], bool],
        answer_probe: Callable[[bytes], bytes],
    ) -> Deferred[None]:
        """Listen on every endpoint of the configuration. Fails with CannotListenError or TlsFilesError."""
        balancers = Balancers(
            self._reactor,
            "client.proxy_protocol_from",
            config.proxy_protocol_from,
            server.limits.handshake_timeout_ms,
            lambda: server.admission.free_slots,
            is_word,
        )
        factory = SimpleFactory(partial(ClientConnection, server))
        self._opening = partial(self._open, config, factory, poller, balancers, answer_probe)
        return succeed(None) if self._is_withheld else self.resume()

    def withhold(self) -> Deferred[list[None]]:
        """Close the ports so that another process can bind them. They stay closed until `resume`, even after `open`."""
        self._is_withheld = True
        return self.close()

    def resume(self) -> Deferred[None]:
        """Open the client ports, as after `withhold` closed them. Fails with CannotListenError or TlsFilesError."""
        self._is_withheld = False
        return Deferred.fromCoroutine(self._opening()) if self._opening else succeed(None)

    async def _open(
        self,
        config: ClientConfig,
        factory: SimpleFactory,
        poller: SocketPoller,
        balancers: Balancers,
        answer_probe: Callable[[bytes], bytes],
    ) -> None:
        tls = config.tls
        secure = (
            partial(
                TlsFactory,
                ReloadingContext(settings_of(tls)),
                factory,
                self._reactor,
                framed=True,
                answer_plain=answer_probe,
            )
            if tls
            else None
        )
        plain = secure(accepts_plain=True) if secure and tls and tls.port_unification else factory
        self._plain = await self._ports.open("plain", config.listen, plain, poller, balancers)
        if secure:
            self._tls = await self._ports.open("tls", config.tls_listen, secure(), poller, balancers)

    @property
    def plain_addresses(self) -> list[IAddress]:
        """The bound addresses of `client.listen`. These use no TLS, unless the endpoint is an `ssl:` one."""
        return [port.getHost() for port in self._plain]

    @property
    def tls_addresses(self) -> list[IAddress]:
        """The bound addresses of `client.tls.listen`."""
        return [port.getHost() for port in self._tls]

    def close(self) -> Deferred[list[None]]:
        """Stop listening. Established connections stay open."""
        ports = self._plain + self._tls
        self._plain, self._tls = [], []
        return gatherResults([port.stopListening() for port in ports])
