"""The transport of a connection that a `SocketPoller` reads, and how a protocol in front of it filters its input."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, cast

from twisted.internet.address import IPv6Address
from twisted.internet.error import ConnectionDone
from twisted.internet.tcp import Connection, Port, Server
from twisted.logger import Logger
from twisted.python.failure import Failure

if TYPE_CHECKING:
    from znoded.net.polling import SocketPoller

log = Logger()

DONE = Failure(ConnectionDone())


def filter_input(transport: Any, consume: Callable[[bytes], bytes], served: Any = None) -> None:
    """If a poller reads `transport`: give what arrives to `consume`, and serve what that returns as for `served`.

    Any other transport calls `dataReceived`.
    """
    if isinstance(transport, PolledServer) and transport.connected:
        transport.consume, transport.receive, transport.served = consume, transport.receive_filtered, served


def hand_over(transport: Any, protocol: Any) -> None:
    """Let `protocol` take the place of the transport's present one, and end that one's filter."""
    transport.protocol = protocol
    if isinstance(transport, PolledServer):
        transport.consume, transport.receive, transport.served = None, transport.socket.recv, protocol
    protocol.makeConnection(transport)


def _nothing(_size_bytes: int) -> bytes:
    return b""


class PolledServer(Server):
    """The transport of an accepted connection that a poller reads."""

    protocol: Any
    consume: Callable[[bytes], bytes] | None = None
    logstr = repstr = "a client"

    def __init__(self, poller: SocketPoller, client: socket.SocketType, address: tuple[Any, ...], port: Port) -> None:
        """`client` is the socket that `port` accepted, and `address` its peer's."""
        self._poller = poller
        protocol = cast(Any, port.factory).buildProtocol(None)
        # Twisted's own initialisation of a Server makes texts for logs as well, for longer than all the rest takes.
        Connection.__init__(self, cast(socket.socket, client), protocol, port.reactor)
        self.server = port
        self.client = address
        self.hostname = address[0]
        if ":" in address[0]:  # an IPv6 host; to ask the socket for its family takes longer
            self._addressType = IPv6Address
        self.receive: Callable[[int], bytes] = client.recv
        #: The protocol that `receive` returns bytes for.
        self.served: Any = protocol
        self.connected = 1
        self.startReading()
        protocol.makeConnection(self)

    def receive_filtered(self, size_bytes: int) -> bytes:
        """As `socket.recv`, behind `consume`."""
        data: bytes = self.socket.recv(size_bytes)
        if not data:
            return data
        protocol = None
        try:
            while data and protocol is not self.protocol and self.consume is not None:  # again after a `hand_over`
                protocol = self.protocol
                data = self.consume(data)
        except Exception:
            log.failure("internal error while reading from a client; closing its connection")
            return b""
        if not data:
            raise BlockingIOError
        return data

    @property
    def peer_has_closed(self) -> bool:
        """Whether the next read would find the end of the connection."""
        try:
            return not self.socket.recv(1, socket.MSG_PEEK)
        except BlockingIOError:
            return False
        except OSError:
            return True

    def startReading(self) -> None:
        """Have the poller read it."""
        self._descriptor = self.fileno()  # which is -1 once it is closed
        self._poller.add(self._descriptor, self)

    def loseConnection(self) -> None:
        """Close it once everything is sent. Where that is so already, Twisted would have the reactor write first."""
        if self.dataBuffer or self._tempDataBuffer or self.disconnecting or not self.connected:
            super().loseConnection()  # type: ignore[no-untyped-call]
        else:
            self.disconnecting = True
            self.stopReading()
            cast(Any, self.reactor).callLater(0, self.connectionLost, DONE)  # which does nothing the second time

    def connectionLost(self, reason: Failure) -> None:
        """Keep no reference cycle: the garbage collector runs seldom."""
        self.served = self.consume = None
        self.receive = _nothing
        super().connectionLost(reason)

    def stopReading(self) -> None:
        """Leave what the client sends in the network."""
        self._poller.remove(self._descriptor, self)
        super().stopReading()  # type: ignore[no-untyped-call]
