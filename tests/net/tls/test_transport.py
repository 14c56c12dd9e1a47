"""What the TLS transport sends, record by record, and what it logs."""

from __future__ import annotations

import weakref
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest
from cryptography.hazmat.primitives.asymmetric import ec
from OpenSSL import SSL
from OpenSSL._util import ffi, lib
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock
from twisted.logger import capturedLogs, formatEvent

from tests.net.tls.certificates import Authority, Files, client_context
from tests.net.tls.connections import Connection, Receiver
from tests.net.tls.records import APPLICATION_DATA, HANDSHAKE, KEY_UPDATE_REQUESTED, expand, sealed
from tests.support.pki import Pki
from znoded.jute.frames import frame
from znoded.net.rate_limited_log import LINES_PER_ADDRESS
from znoded.net.tls.contexts import ReloadingContext, TlsConnection, TlsSettings
from znoded.net.tls.transport import CLOSE_WAIT_S, HANDSHAKE_RECORD, MAX_HELLO_BYTES, RETRY_RANDOM, TlsFactory

RECORD_BYTES = 1 << 14


def factory_in(folder: Path, *, client_ca: bool = False) -> TlsFactory:
    files = Files(folder)
    files.write_server(Authority("server"))
    files.write(files.client_ca, Authority("ca").certificate_pem())
    context = ReloadingContext(files.config(client_ca=client_ca))
    return TlsFactory(context, Factory.forProtocol(Receiver), Clock(), framed=True)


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
    connection.use_client(context)
    client = connection.client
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


@pytest.mark.parametrize("with_data", [False, True])
def test_answers_to_key_updates_do_not_pile_up(tmp_path: Path, with_data: bool) -> None:
    connection, context, secrets = Connection(factory_in(tmp_path)), client_context(), {}
    context.set_keylog_callback(lambda _connection, line: secrets.update([line.split()[::2]]))
    connection.use_client(context)
    connection.shake_hands()
    secret = bytes.fromhex(secrets[b"CLIENT_TRAFFIC_SECRET_0"].decode())
    for number in range(2_000):
        update = sealed(secret, int(with_data and number > 0), HANDSHAKE, KEY_UPDATE_REQUESTED)
        secret = expand(secret, b"traffic upd", 48)
        connection.server.dataReceived(update + (sealed(secret, 0, APPLICATION_DATA, b"x") if with_data else b""))
        assert number > 100 or not connection.socket.disconnecting
    connection.server.write(b"imok")
    assert connection.socket.disconnected or len(connection.socket.value()) < RECORD_BYTES  # OpenSSL may answer once


def paused_and_closed(folder: Path) -> tuple[Connection, Receiver]:
    connection = Connection(factory_in(folder))
    connection.shake_hands()
    connection.server.pauseProducing()
    connection.server.loseConnection()
    connection.server.pauseProducing()
    assert not connection.socket.disconnecting
    return connection, connection.server.wrappedProtocol


def test_a_closing_connection_reads_on_for_the_close_notify_and_delivers_nothing(tmp_path: Path) -> None:
    connection, protocol = paused_and_closed(tmp_path)
    assert connection.socket.producerState == "producing"
    connection.client.send(b"late")
    connection.client.shutdown()
    connection.server.dataReceived(connection.client.bio_read(1 << 16))
    connection.server.factory.reactor.advance(0)
    assert connection.socket.disconnecting
    assert not protocol.data
    assert not connection.server.factory.reactor.getDelayedCalls()


def test_a_close_notify_is_awaited_for_a_limited_time(tmp_path: Path) -> None:
    connection, _ = paused_and_closed(tmp_path)
    connection.server.factory.reactor.advance(CLOSE_WAIT_S)
    assert connection.socket.disconnecting
    assert not connection.socket.disconnected  # not aborted: what is queued is still sent


def shown_certificate(folder: Path, *, trusts_both: bool) -> tuple[Connection, ReloadingContext]:
    """A client with a certificate of the second of two CAs that have one name; and a context for the first alone."""
    (folder / "second").mkdir()
    first, second = Pki(folder), Pki(folder / "second")
    own, shown, both = str(first.issue("member").pem), str(second.issue("client").pem), folder / "both.crt"
    both.write_bytes((first.ca.read_bytes() if trusts_both else b"") + second.ca.read_bytes())
    server = ReloadingContext(TlsSettings(own, own, ca=str(both)))
    connection, context = Connection(TlsFactory(server, Factory.forProtocol(Protocol), Clock())), client_context()
    context.use_certificate_file(shown)
    context.use_privatekey_file(shown)
    connection.use_client(context)
    return connection, ReloadingContext(TlsSettings(own, own, ca=str(first.ca)))


def test_a_handshake_that_needs_a_namesake_may_arrive_in_pieces(tmp_path: Path) -> None:
    """The failed signature check leaves an error in OpenSSL's queue, which would make "no more input" look fatal."""
    connection, _ = shown_certificate(tmp_path, trusts_both=True)
    connection.shake_hands(piece_bytes=50)
    connection.server.write(b"imok")
    assert connection.records() == [b"imok"]


def test_a_refused_certificate_leaves_no_error_for_other_connections(tmp_path: Path) -> None:
    connection, other_port = shown_certificate(tmp_path, trusts_both=False)
    connection.shake_hands()
    assert not other_port.would_accept(connection.server.getHandle())
    assert not lib.ERR_peek_error()


def test_an_error_that_other_code_left_in_the_queue_ends_no_connection(tmp_path: Path) -> None:
    connection = Connection(factory_in(tmp_path))
    connection.shake_hands()
    connection.client.send(b"one")
    connection.client.send(b"two")
    data = connection.client.bio_read(1 << 16)
    assert lib.BIO_new_file(bytes(tmp_path / "missing"), b"r") == ffi.NULL
    connection.server.dataReceived(data)
    lib.ERR_clear_error()
    assert connection.server.wrappedProtocol.data == b"onetwo"
    assert not connection.socket.disconnecting


def first_flight(connection: Connection) -> bytes:
    with suppress(SSL.WantReadError):
        connection.client.do_handshake()
    return connection.client.bio_read(1 << 16)


def test_the_rest_of_a_divided_hello_waits_for_time_too(tmp_path: Path) -> None:
    factory = factory_in(tmp_path)
    connection = Connection(factory)
    hello = first_flight(connection)
    connection.server.dataReceived(hello[:50])
    factory.scheduler.left_s = 0
    connection.server.dataReceived(hello[50:])
    assert not connection.socket.writes
    factory.reactor.advance(0)
    connection.shake_hands()
    connection.server.write(b"imok")
    assert connection.records() == [b"imok"]


def test_a_second_hello_waits_for_time_too(tmp_path: Path) -> None:
    """The server accepts no group for which the client has sent a key, and asks for another hello."""
    own = Pki(tmp_path).issue("server")
    context = SSL.Context(SSL.TLS_METHOD)
    context.use_certificate_file(str(own.pem))
    context.use_privatekey_file(str(own.pem))
    context.set_tmp_ecdh(ec.SECP521R1())
    source = SimpleNamespace(serverConnectionForTLS=lambda _protocol: TlsConnection(context))
    factory = TlsFactory(source, Factory.forProtocol(Receiver), Clock())
    connection = Connection(factory)
    connection.server.dataReceived(first_flight(connection))
    assert RETRY_RANDOM in connection.socket.value()
    factory.scheduler.left_s = 0
    connection.shake_hands()
    assert connection.socket.writes == 1
    factory.reactor.advance(0)
    connection.shake_hands()
    connection.server.write(b"imok")
    assert connection.records() == [b"imok"]


def test_a_long_hello_waits_in_the_queue_and_is_answered(tmp_path: Path) -> None:
    factory = factory_in(tmp_path)
    factory.scheduler.left_s = 0
    connection = Connection(factory)
    connection.client.set_alpn_protos([b"x" * 250] * 240)
    hello = first_flight(connection)
    connection.server.dataReceived(hello[:1000])
    connection.server.dataReceived(hello[1000:])
    assert not connection.socket.writes
    factory.reactor.advance(0)
    connection.shake_hands()
    connection.server.write(b"imok")
    assert connection.records() == [b"imok"]


def test_a_client_cannot_jump_the_queue_by_sending_more(tmp_path: Path) -> None:
    factory = factory_in(tmp_path)
    factory.scheduler.left_s = 0
    connection = Connection(factory)
    connection.server.dataReceived(first_flight(connection))
    connection.server.dataReceived(bytes(MAX_HELLO_BYTES))
    factory.reactor.advance(0)
    assert connection.socket.disconnected
    assert not connection.socket.writes
