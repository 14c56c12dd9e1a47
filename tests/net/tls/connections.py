"""A TLS client in memory, connected to the server's transport."""

from __future__ import annotations

from contextlib import suppress

from OpenSSL import SSL
from twisted.internet.address import IPv4Address
from twisted.internet.protocol import Protocol
from twisted.internet.testing import StringTransport

from tests.net.tls.certificates import client_context
from znoded.net.tls.transport import TlsFactory


class Socket(StringTransport):
    writes = 0

    def write(self, data: bytes) -> None:
        self.writes += 1
        super().write(data)


class Receiver(Protocol):
    data = b""

    def dataReceived(self, data: bytes) -> None:
        self.data += data


class Connection:
    """A client in memory, and the server's transport."""

    def __init__(self, factory: TlsFactory) -> None:
        self.socket = Socket(peerAddress=IPv4Address("TCP", "127.0.0.6", 4711))
        self.server = factory.buildProtocol(None)
        self.server.makeConnection(self.socket)
        self.use_client(client_context())

    def use_client(self, context: SSL.Context) -> None:
        self.client = SSL.Connection(context, None)
        self.client.set_connect_state()

    def shake_hands(self, piece_bytes: int = 1 << 16) -> None:
        for _ in range(3):
            with suppress(SSL.Error):
                self.client.do_handshake()
            with suppress(SSL.WantReadError):
                while True:
                    self.server.dataReceived(self.client.bio_read(piece_bytes))
            self._deliver()

    def records(self) -> list[bytes]:
        """OpenSSL returns one record for each read."""
        self._deliver()
        records = []
        with suppress(SSL.WantReadError):
            while True:
                records.append(self.client.recv(1 << 16))
        return records

    def _deliver(self) -> None:
        if self.socket.value():
            self.client.bio_write(self.socket.value())
            self.socket.clear()
