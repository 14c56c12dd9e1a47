"""The transport for connections read by a `SocketPoller`, with input filters for TLS and the PROXY header."""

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
    """Make a transport pass its input through `consume`, such as TLS decryption, and on to the protocol `served`.

    This affects only a `PolledServer`. A transport that the reactor reads keeps calling its protocol's `dataReceived`.
    """
    if isinstance(transport, PolledServer) and transport.connected:
        transport.consume, transport.receive, transport.served = consume, transport.receive_filtered, served


def hand_over(transport: Any, protocol: Any) -> None:
    """Give a connection to a new `protocol`, which gets the raw input: any filter set by `filter_input` is removed."""
    transport.protocol = protocol
    if isinstance(transport, PolledServer):
        transport.consume, transport.receive, transport.served = None, transport.socket.recv, protocol
    protocol.makeConnection(transport)


def _nothing(_size_bytes: int) -> bytes:
    return b""


class PolledServer(Server):
    """The transport of an accepted connection that `SocketPoller` reads in batches, in place of the reactor."""

    protocol: Any
    consume: Callable[[bytes], bytes] | None = None
    logstr = repstr = "a client"

    def __init__(self, poller: SocketPoller, client: socket.SocketType, address: tuple[Any, ...], port: Port) -> None:
        """Wrap the socket `client`, which `port` accepted from `address`, and start reading it."""
        self._poller = poller
        protocol = cast(Any, port.factory).buildProtocol(None)
        # Skip `Server.__init__`: formatting its log strings takes longer than all the rest.
        Connection.__init__(self, cast(socket.socket, client), protocol, port.reactor)
        self.server = port
        self.client = address
        self.hostname = address[0]
        if ":" in address[0]:  # IPv6; this is faster than querying the socket's family
            self._addressType = IPv6Address
        self.receive: Callable[[int], bytes] = client.recv
        #: The protocol that `receive` returns bytes for.
        self.served: Any = protocol
        self.connected = 1
        self.startReading()
        protocol.makeConnection(self)

    def receive_filtered(self, size_bytes: int) -> bytes:
        """Read like `socket.recv`, and pass the data through the function set by `filter_input`, such as decryption."""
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

    def startReading(self) -> None:
        """Register this connection with the poller."""
        self._descriptor = self.fileno()  # saved because fileno() is -1 after the close
        self._poller.add(self._descriptor, self)

    def loseConnection(self) -> None:
        """Close the connection once all output is sent. If none is buffered, skip Twisted's wait for a write event."""
        if self.dataBuffer or self._tempDataBuffer or self.disconnecting or not self.connected:
            super().loseConnection()  # type: ignore[no-untyped-call]
        else:
            self.disconnecting = True
            self.stopReading()
            cast(Any, self.reactor).callLater(0, self.connectionLost, DONE)  # a repeated call is harmless

    def connectionLost(self, reason: Failure) -> None:
        """Break reference cycles when the connection ends, because the garbage collector runs rarely."""
        self.served = self.consume = None
        self.receive = _nothing
        super().connectionLost(reason)

    def stopReading(self) -> None:
        """Unregister this connection from the poller. Further input stays in the socket."""
        self._poller.remove(self._descriptor, self)
        super().stopReading()  # type: ignore[no-untyped-call]
