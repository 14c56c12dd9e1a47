"""What the TLS transport sends, record by record, and what it logs."""

from __future__ import annotations

import weakref
from contextlib import suppress
from pathlib import Path

import pytest
from OpenSSL import SSL
from twisted.internet.address import IPv4Address
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.logger import capturedLogs, formatEvent

from tests.server.test_tls import Authority, Files, client_context
from znoded.jute.frames import frame
from znoded.net.rate_limited_log import LINES_PER_ADDRESS
from znoded.net.tls import ReloadingContext
from znoded.net.tls_transport import HANDSHAKE_RECORD, TlsFactory

RECORD_BYTES = 1 << 14


class Socket(StringTransport):
    writes = 0

    def write(self, data: bytes) -> None:
        self.writes += 1
        super().write(data)


class Connection:
    """A client in memory, and the server's transport."""

    def __init__(self, factory: TlsFactory) -> None:
        self.socket = Socket(peerAddress=IPv4Address("TCP", "127.0.0.6", 4711))
        self.server = factory.buildProtocol(None)
        self.server.makeConnection(self.socket)
        self.client = SSL.Connection(client_context(), None)
        self.client.set_connect_state()

    def shake_hands(self) -> None:
        for _ in range(3):
            with suppress(SSL.Error):
                self.client.do_handshake()
            with suppress(SSL.WantReadError):
                self.server.dataReceived(self.client.bio_read(1 << 16))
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


def factory_in(folder: Path, *, client_ca: bool = False) -> TlsFactory:
    files = Files(folder)
    files.write_server(Authority("server"))
    files.write(files.client_ca, Authority("ca").certificate_pem())
    context = ReloadingContext(files.config(client_ca=client_ca))
    return TlsFactory(context, Factory.forProtocol(Protocol), Clock(), framed=True)


@pytest.mark.parametrize("sizes", [[16] * 5, [0, 1], [RECORD_BYTES - 4, 1], [3, 200_000, 3], [100] * 2_000])
def test_each_frame_begins_a_record_and_all_leave_in_one_write(tmp_path: Path, sizes: list[int]) -> None:
    connection = Connection(factory_in(tmp_path))
    connection.shake_hands()
    frames = [frame(bytes([number % 256]) * size) for number, size in enumerate(sizes)]
    connection.socket.writes = 0
    connection.server.write(b"".join(frames))
    assert connection.socket.writes == 1
    expected = [each[at : at + RECORD_BYTES] for each in frames for at in range(0, len(each), RECORD_BYTES)]
    assert connection.records() == expected


def test_a_frame_may_be_divided_between_writes(tmp_path: Path) -> None:
    connection = Connection(factory_in(tmp_path))
    connection.shake_hands()
    first, second, third = frame(b"\xff" * 20), frame(b"second"), frame(b"third")
    connection.server.write(first[:10])
    connection.server.write(first[10:] + second + third)
    assert connection.records() == [first[:10], first[10:], second, third]


def test_what_is_written_and_closed_before_the_handshake_is_sent_after_it(tmp_path: Path) -> None:
    connection = Connection(factory_in(tmp_path))
    connection.server.write(b"busy")
    connection.server.loseConnection()
    connection.shake_hands()
    assert connection.client.recv(100) == b"busy"
    with pytest.raises(SSL.ZeroReturnError):
        connection.client.recv(100)


def test_a_closed_connection_is_freed_without_the_garbage_collector(tmp_path: Path) -> None:
    connection = Connection(factory_in(tmp_path))
    connection.shake_hands()
    connection.server.connectionLost()
    handle = weakref.ref(connection.server.getHandle())
    del connection
    assert handle() is None


@pytest.mark.parametrize("text", [b"rw", b"imok", b"Zookeeper version: 3.9.5\n"])
def test_the_answer_to_a_four_letter_word_is_one_record(tmp_path: Path, text: bytes) -> None:
    connection = Connection(factory_in(tmp_path))
    connection.shake_hands()
    connection.server.write(text)
    assert connection.records() == [text]


def test_a_failed_handshake_is_logged_with_address_and_reason(tmp_path: Path) -> None:
    connection = Connection(factory_in(tmp_path, client_ca=True))
    with capturedLogs() as events:
        connection.shake_hands()
        connection.server.connectionLost()
    assert [formatEvent(event) for event in events] == [
        "closed 127.0.0.6:4711: TLS handshake failed: peer did not return a certificate"
    ]


def test_failed_handshakes_do_not_flood_the_log(tmp_path: Path) -> None:
    factory = factory_in(tmp_path)
    with capturedLogs() as events:
        for _ in range(100):
            connection = Connection(factory)
            connection.server.dataReceived(frame(bytes(44)))
            factory.reactor.advance(0)
            connection.server.connectionLost()
    assert len(events) == LINES_PER_ADDRESS + 1
    assert "does not speak TLS" in formatEvent(events[0])


def test_a_tcp_health_check_and_a_good_handshake_are_not_logged(tmp_path: Path) -> None:
    factory = factory_in(tmp_path)
    with capturedLogs() as events:
        Connection(factory).server.connectionLost()
        connection = Connection(factory)
        connection.shake_hands()
        connection.server.connectionLost()
    assert not events


def test_a_queued_handshake_runs_later_unless_its_client_gave_up(tmp_path: Path) -> None:
    factory = factory_in(tmp_path)
    factory.scheduler.left_s = 0
    staying, leaving = Connection(factory), Connection(factory)
    with capturedLogs() as events:
        for connection in staying, leaving:
            connection.shake_hands()
            assert not connection.socket.writes
        leaving.server.connectionLost()
        factory.reactor.advance(0)
    assert not events
    assert not leaving.socket.value().startswith(bytes([HANDSHAKE_RECORD]))
    staying.shake_hands()
    staying.server.write(b"imok")
    assert staying.records() == [b"imok"]


def test_a_proxy_header_from_an_unlisted_address_is_named_in_the_log(tmp_path: Path) -> None:
    connection = Connection(factory_in(tmp_path))
    with capturedLogs() as events:
        connection.server.dataReceived(b"PROXY TCP4 192.0.2.1 192.0.2.2 1 2\r\n")
        connection.server.connectionLost()
    assert "its address is not in proxy_protocol_from" in formatEvent(events[0])


@pytest.mark.parametrize("renegotiates", [False, True])
def test_a_client_that_asks_to_renegotiate_is_closed(tmp_path: Path, renegotiates: bool) -> None:
    """OpenSSL answers each attempt with an alert and reads on, past the backpressure of the protocol above it."""
    connection, context = Connection(factory_in(tmp_path)), client_context()
    context.set_max_proto_version(SSL.TLS1_2_VERSION)
    connection.client = client = SSL.Connection(context, None)
    client.set_connect_state()
    connection.shake_hands()
    client.send(b"ping")
    if renegotiates:
        client.renegotiate()
    with suppress(SSL.WantReadError):
        client.do_handshake()
    with capturedLogs() as events:
        connection.server.dataReceived(client.bio_read(1 << 16))
    assert connection.socket.disconnected == renegotiates
    assert ["renegotiate" in formatEvent(event) for event in events] == [True] * renegotiates
