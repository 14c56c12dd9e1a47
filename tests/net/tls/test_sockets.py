"""TLS clients of a real server: records in any division, slow readers, large values, watches and each way to close."""

import json
import socket
import threading
from contextlib import ExitStack, closing, suppress
from types import SimpleNamespace
from urllib.request import urlopen

import pytest
from kazoo.client import KazooClient
from OpenSSL import SSL

from tests.jute.factory import request
from tests.net.tls.records import APPLICATION_DATA, HANDSHAKE, KEY_UPDATE_REQUESTED, expand, sealed
from tests.server.harness import create, get_data, ping, set_data
from tests.support.codec import GET_DATA, connect_request, data_of, event_of, path_body, reply_of
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess, free_port
from tests.support.socket_client import ANSWER_TIMEOUT_S, Wire
from znoded.server.delivery.delivery import MANY_WATCHERS

LARGE = bytes(range(250)) * 4_000
VERSIONS = [SSL.TLS1_2_VERSION, SSL.TLS1_3_VERSION]
BALANCER = "127.0.0.9"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    directory = tmp_path_factory.mktemp("tls")
    pki, tls_port, shared_port, ssl_port = Pki(directory), free_port(), free_port(), free_port()
    own, client = pki.issue("member").pem, pki.issue("client").pem
    toml = f"""
        [client]
        listen = ["127.0.0.1:{shared_port}", "ssl:{ssl_port}:interface=127.0.0.1:privateKey={own}"]
        proxy_protocol_from = ["{BALANCER}"]
        [client.tls]
        listen = ["127.0.0.1:{tls_port}"]
        certificate = "{own}"
        private_key = "{own}"
        client_ca = "{pki.ca}"
        port_unification = true
    """
    process = ServerProcess(directory, toml)
    process.has_plain_port = False
    ports = {"port": tls_port, "shared_port": shared_port, "ssl_port": ssl_port}
    with process:
        with Wire(shared_port) as wire:
            wire.shake()
            assert wire.ask(create(1, b"/a", b"a")) == (1, 0)
            assert wire.ask(create(2, b"/large", LARGE)) == (2, 0)
        yield SimpleNamespace(process=process, client=str(client), ca=pki.ca, **ports)
        assert "Traceback" not in process.log()


class Client:
    """It encrypts in memory, so that a test chooses what goes into each record and each send."""

    def __init__(self, server, version=SSL.TLS1_3_VERSION, port=None, header=b""):
        context = SSL.Context(SSL.TLS_METHOD)
        context.set_max_proto_version(version)
        context.use_certificate_file(server.client)
        context.use_privatekey_file(server.client)
        self.secrets = secrets = {}
        context.set_keylog_callback(lambda _connection, line: secrets.update([line.split()[::2]]))
        self.tls = SSL.Connection(context, None)
        self.tls.set_connect_state()
        source = (BALANCER if header else "127.0.0.1", 0)
        self.socket = socket.create_connection(("127.0.0.1", port or server.port), ANSWER_TIMEOUT_S, source)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._header = header
        self._until_done(self.tls.do_handshake)

    def encrypted(self, *records):
        for record in records:
            self.tls.sendall(record)
        output, self._header = self._header, b""
        with suppress(SSL.WantReadError):
            while True:
                output += self.tls.bio_read(1 << 20)
        return output

    def send(self, *records):
        self.socket.sendall(self.encrypted(*records))

    def record(self):
        return self._until_done(lambda: self.tls.recv(1 << 16))

    def frame(self):
        """The next payload, which must begin and end with a record."""
        data = self.record()
        while len(data) < 4 + int.from_bytes(data[:4]):
            data += self.record()
        assert len(data) == 4 + int.from_bytes(data[:4])
        return data[4:]

    def reply(self):
        return reply_of(self.frame())

    def open_session(self):
        self.send(connect_request())
        assert self.frame()
        return self

    def close(self):
        self.socket.close()

    def _until_done(self, step):
        while True:
            with suppress(SSL.WantReadError):
                return step()
            if output := self.encrypted():
                self.socket.sendall(output)
            if not (data := self.socket.recv(1 << 20)):
                raise ConnectionError("the server closed the connection")
            self.tls.bio_write(data)


@pytest.fixture
def connect(server):
    with ExitStack() as stack:
        yield lambda *arguments, **options: stack.enter_context(closing(Client(server, *arguments, **options)))


@pytest.mark.parametrize("version", VERSIONS)
def test_requests_may_be_divided_anywhere_between_records_and_sends(connect, version):
    client, other = connect(version).open_session(), connect(version).open_session()
    requests = b"".join(get_data(xid, b"/a") for xid in range(1, 6))
    for byte in client.encrypted(requests[:3], requests[3:50], requests[50:]):
        client.socket.send(bytes([byte]))
        other.send(ping())  # its answer shows that the byte was read by itself
        assert other.reply().error == 0
    assert [client.reply().xid for _ in range(5)] == [1, 2, 3, 4, 5]


@pytest.mark.tier("ci")
@pytest.mark.parametrize("version", VERSIONS)
def test_a_client_that_reads_late_gets_all_in_order_and_holds_up_nobody(connect, version):
    """Its socket fills up, and its writes exceed `limits.outstanding_per_connection`: each pauses the reading."""
    client, other = connect(version).open_session(), connect().open_session()
    requests = [get_data(xid, b"/large") for xid in range(1, 21)]
    requests += [set_data(xid, b"/a", b"a") for xid in range(21, 3_000)] + [set_data(3_000, b"/large", LARGE)]
    sending = threading.Thread(target=client.socket.sendall, args=[client.encrypted(*requests)])
    sending.start()
    client.socket.recv(1, socket.MSG_PEEK)
    other.send(get_data(1, b"/a"))
    assert other.reply().error == 0
    replies = [client.reply() for _ in requests]
    sending.join()
    assert [(each.xid, each.error) for each in replies] == [(xid, 0) for xid in range(1, 3_001)]
    assert {data_of(each.body)[0] for each in replies[:20]} == {LARGE}


def test_a_crowd_of_watchers_is_notified(connect):
    watchers = [connect(VERSIONS[number % 2]).open_session() for number in range(MANY_WATCHERS + 1)]
    for watcher in watchers:
        watcher.send(request(1, GET_DATA, path_body(b"/a", watch=True)))
        assert watcher.reply().error == 0
    connect().open_session().send(set_data(1, b"/a", b"a"))
    assert {event_of(watcher.reply()).path for watcher in watchers} == {b"/a"}


@pytest.mark.parametrize("version", VERSIONS)
def test_a_request_in_front_of_a_close_notify_is_answered(connect, version):
    client = connect(version).open_session()
    client.tls.send(get_data(1, b"/a"))
    client.tls.shutdown()
    client.send()
    assert client.reply().xid == 1
    with pytest.raises(SSL.ZeroReturnError):
        client.record()
    assert client.socket.recv(1) == b""


def test_the_server_closes_with_a_close_notify_and_waits_for_that_of_the_client(connect):
    client = connect()
    client.send(b"ruok")
    assert client.record() == b"imok"
    with pytest.raises(SSL.ZeroReturnError):
        client.record()
    client.tls.shutdown()
    client.send()
    assert client.socket.recv(1) == b""


def test_a_damaged_record_ends_only_its_connection(connect):
    client, other = connect().open_session(), connect().open_session()
    record = client.encrypted(ping())
    client.socket.sendall(record[:-1] + bytes([record[-1] ^ 1]))
    with pytest.raises(SSL.Error, match="bad record mac"):
        client.record()
    assert client.socket.recv(1) == b""
    other.send(ping(), ping())
    assert [other.reply().error for _ in range(2)] == [0, 0]


def test_a_client_may_update_its_keys(connect):
    client = connect().open_session()
    assert client.tls.get_cipher_name() == "TLS_AES_256_GCM_SHA384"
    secret = bytes.fromhex(client.secrets[b"CLIENT_TRAFFIC_SECRET_0"].decode())
    for xid in range(1, 4):
        update = sealed(secret, 1, HANDSHAKE, KEY_UPDATE_REQUESTED)
        secret = expand(secret, b"traffic upd", 48)
        client.socket.sendall(update + sealed(secret, 0, APPLICATION_DATA, get_data(xid, b"/large")))
        assert data_of(client.reply().body)[0] == LARGE


def test_a_client_that_leaves_a_key_update_unfinished_is_closed_when_it_is_to_be_answered(connect):
    """OpenSSL encrypts nothing meanwhile, and the answers would pile up without backpressure."""
    client = connect().open_session()
    secret = bytes.fromhex(client.secrets[b"CLIENT_TRAFFIC_SECRET_0"].decode())
    unfinished = sealed(secret, 2, HANDSHAKE, KEY_UPDATE_REQUESTED[:-1])
    client.socket.sendall(sealed(secret, 1, APPLICATION_DATA, ping()) + unfinished)
    assert client.socket.recv(1) == b""


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_proxy_header_may_come_in_one_send_with_the_hello(server, connect, is_shared):
    host = f"192.0.2.{7 + is_shared}"
    header = f"PROXY TCP4 {host} 192.0.2.1 4711 2181\r\n".encode()
    client = connect(port=server.shared_port if is_shared else None, header=header).open_session()
    client.send(get_data(1, b"/a"), get_data(2, b"/a"))
    assert [client.reply().xid for _ in range(2)] == [1, 2]
    with urlopen(f"http://127.0.0.1:{server.process.admin_port}/commands/connections") as answer:
        assert host in str(json.load(answer)["secure_connections"])


def test_an_ssl_endpoint_serves_beside_a_shared_port(server, connect):
    client = connect(port=server.ssl_port).open_session()
    client.send(get_data(1, b"/a"), get_data(2, b"/a"))
    assert [client.reply().xid for _ in range(2)] == [1, 2]


def test_kazoo_pipelines_small_and_large_requests(server):
    files = {"certfile": server.client, "keyfile": server.client, "ca": str(server.ca)}
    client = KazooClient(f"127.0.0.1:{server.port}", use_ssl=True, **files)
    client.start(ANSWER_TIMEOUT_S)
    with closing(client), ExitStack() as stack:
        stack.callback(client.stop)
        changed = threading.Event()
        client.get("/large", watch=lambda _event: changed.set())
        paths = ["/large" if number % 50 == 0 else "/a" for number in range(300)]
        reads = [client.get_async(path) for path in paths]
        client.set("/large", LARGE)
        assert [each.get()[0] for each in reads] == [LARGE if path == "/large" else b"a" for path in paths]
        assert changed.wait(ANSWER_TIMEOUT_S)
