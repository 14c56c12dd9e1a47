"""Reads the PROXY header on connections from configured load balancers, to learn the client's real address.

After the header, the real protocol takes over the transport, so no wrapper remains between the two.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable, Sequence
from functools import lru_cache, partial
from ipaddress import IPv6Address as Ipv6Host
from ipaddress import ip_address, ip_network
from typing import Any

from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.protocol import Protocol, connectionDone
from twisted.protocols.policies import WrappingFactory
from twisted.python.failure import Failure

from znoded.net.polled_transport import filter_input, hand_over
from znoded.net.proxy_header import InvalidHeader, may_be_header, parse_header
from znoded.net.rate_limited_log import ClientLog
from znoded.net.reactor.interface import Reactor
from znoded.net.wrong_protocol import Spoken, wrong_protocol

#: The number of connections that may wait for their header even when the listener is full.
MIN_WAITING = 32
WORD_BYTES = 4


class Balancers:
    """The trusted load balancers of one kind of listener, and their connections whose PROXY header is pending."""

    def __init__(
        self,
        reactor: Reactor,
        key: str,
        networks: Sequence[str],
        timeout_ms: int,
        free_slots: Callable[[], int],
        is_health_check: Callable[[bytes], bool] = lambda _word: False,
    ) -> None:
        """Trust the balancers in `networks`, which come from the configuration setting named `key`.

        `free_slots()` returns how many more connections may be opened. A connection whose first four bytes satisfy
        `is_health_check` needs no header.
        """
        self.key = key
        self.is_health_check = is_health_check
        self.is_listed = lru_cache(maxsize=1024)(self._is_listed)
        self.client_log = ClientLog(lambda: int(reactor.seconds() * 1000))
        self._reactor = reactor
        self._networks = [ip_network(network, strict=False) for network in networks]
        self._timeout_ms = timeout_ms
        self._free_slots = free_slots
        self._waiting: OrderedDict[HeaderReader, Any] = OrderedDict()  # with their timers, oldest first

    def in_front_of(self, factory: Any) -> Any:
        """Wrap `factory` so that the PROXY header is read first. Without balancers, return `factory` itself."""
        return HeaderFactory(self, factory) if self._networks else factory

    def _is_listed(self, host: str) -> bool:
        address = ip_address(host)
        mapped = address.ipv4_mapped if isinstance(address, Ipv6Host) else None
        return any((mapped or address) in network for network in self._networks)

    def wait_for(self, reader: HeaderReader) -> None:
        """Start the timeout for a connection's PROXY header. If too many connections are waiting, close the oldest."""
        if len(self._waiting) >= max(self._free_slots(), MIN_WAITING):
            next(iter(self._waiting)).refuse("sent no PROXY header yet, and the connection limit is reached")
        why = f"sent no complete PROXY header within {self._timeout_ms} ms (limits.handshake_timeout_ms)"
        self._waiting[reader] = self._reactor.callLater(self._timeout_ms / 1000, reader.refuse, why)

    def forget(self, reader: HeaderReader) -> None:
        """Stop waiting for a connection's PROXY header, and cancel its timeout."""
        timer = self._waiting.pop(reader, None)
        if timer is not None and timer.active():
            timer.cancel()


class HeaderFactory(WrappingFactory):
    """Makes a `HeaderReader` for each connection."""

    noisy = False

    def __init__(self, balancers: Balancers, wrapped: Any) -> None:
        super().__init__(wrapped)  # type: ignore[no-untyped-call]
        self._balancers = balancers

    def buildProtocol(self, addr: Any) -> Any:
        return HeaderReader(self._balancers, self.wrappedFactory)


class HeaderReader(Protocol):
    """A temporary protocol that reads the PROXY header, then passes the connection to the real protocol."""

    transport: Any

    def __init__(self, balancers: Balancers, factory: Any) -> None:
        self._balancers = balancers
        self._factory = factory
        self._received = b""
        self._is_refused = False

    def connectionMade(self) -> None:
        self._peer = self.transport.getPeer()
        if not (hasattr(self._peer, "host") and self._balancers.is_listed(self._peer.host)):
            self._hand_over(None)
            return
        filter_input(self.transport, self._consume)
        self._balancers.wait_for(self)

    def dataReceived(self, data: bytes) -> None:
        if rest := self._consume(data):
            self.transport.protocol.dataReceived(rest)

    def _consume(self, data: bytes) -> bytes:
        """Parse the header from the received data. Return the remaining bytes, which belong to the real protocol."""
        if self._is_refused:
            return b""
        self._received = data = self._received + data
        if may_be_header(data):
            try:
                header = parse_header(data)
            except InvalidHeader as error:
                self.refuse(f"sent an invalid PROXY header: {error}")
                return b""
            if header is None:
                return b""
            self._hand_over(header.client)
            return data[header.size_bytes :]
        if len(data) < WORD_BYTES:
            return b""
        if self._balancers.is_health_check(data[:WORD_BYTES]):
            self._hand_over(None)
            return data
        why = f"sent no PROXY header, which is required because its address is in {self._balancers.key}"
        self.refuse("; it ".join(filter(None, (why, wrong_protocol(data, Spoken.PROXY)))))
        return b""

    def _hand_over(self, client: tuple[str, int] | None) -> None:
        transport = self.transport
        self._balancers.forget(self)
        if client is not None:
            transport.getPeer = partial(IPv6Address if ":" in client[0] else IPv4Address, "TCP", *client)
        hand_over(transport, self._factory.buildProtocol(transport.getPeer()))

    def refuse(self, why: str) -> None:
        """Abort the connection and log the reason."""
        self._is_refused = True
        self._balancers.forget(self)
        self._balancers.client_log.add(self._peer.host, self._peer.port, why)
        self.transport.abortConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._balancers.forget(self)
        if self._received and not self._is_refused:  # a connection that sent nothing is a TCP health check
            self._balancers.client_log.add(self._peer.host, self._peer.port, "it ended within its PROXY header")
