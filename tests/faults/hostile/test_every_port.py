"""A client that sends without reading, on every kind of port and process: nothing piles up, and nothing is lost."""

import json
import re
import select
import socket
import ssl
from collections.abc import Callable
from contextlib import ExitStack, closing, suppress
from http.client import HTTPConnection
from itertools import product
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.jute.factory import request
from tests.proxy.workers.processes import metrics, receive
from tests.support import codec
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess, free_port
from tests.support.socket_client import RawClient
from tests.support.waiting import WAIT_TIMEOUT_S, wait_until
from znoded.jute.frames import frame
from znoded.jute.primitives import LONG
from znoded.proxy.feed import wire
from znoded.zab_raft.peers.handshake import NONCE_BYTES, Dialling, Hello, Purpose
from znoded.zab_raft.peers.identity import NOBODY
from znoded.zab_raft.peers.levels import Levels

pytestmark = pytest.mark.tier("servers")


MIB = 1 << 20
#: More than the kernel's buffers hold. A server that takes so much has not stopped reading.
FLOOD_BYTES = 48 * MIB
#: The flood has stopped when it has not advanced during so many of the server's reactor turns.
IDLE_TURNS = 60
#: So many requests come one by one at first, so that the server is still reading when its output backs up.
SLOW_REQUESTS = 40
KEYS = 7
BALANCER = "127.0.0.2"
WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Traffic(NamedTuple):
    """`is_answer(n, answer)` holds for the answer to `request(n)`. Without it, the server does not answer them all."""

    port: str
    request: Callable[[int], bytes]
    is_answer: Callable[[int, bytes], bool] | None = None
    begin: Callable[[socket.socket], None] = lambda _connection: None
    max_growth_bytes: int = 16 * MIB


def get(target):
    """Padded, so that few requests fill the buffers."""
    return f"GET {target} HTTP/1.1\r\nHost: localhost\r\nPadding: {'x' * 6000}\r\n\r\n".encode()


def post(target, fields):
    body = json.dumps(fields).ljust(6000)
    head = f"POST {target} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n{body}".encode()


def names_key(number, answer):
    return answer.startswith(b"HTTP/1.1 200") and b'"/key%d"' % (number % KEYS) in answer


def next_frame(connection):
    return receive(connection, int.from_bytes(receive(connection, 4)))


def open_session(connection):
    connection.sendall(codec.connect_request(40_000))
    assert next_frame(connection)


def subscribe(connection):
    dialling = Dialling(Hello(Purpose.PROXY, NOBODY, 0, "", Levels().versions, bytes(NONCE_BYTES)), b"")
    connection.sendall(frame(dialling.hello))
    dialling.receive_reply(next_frame(connection))
    connection.sendall(frame(dialling.proof))
    dialling.receive_verdict(next_frame(connection))
    assert next_frame(connection)[0] == wire.Kind.WELCOME
    connection.sendall(wire.encode(wire.Kind.SUBSCRIBE, wire.SUBSCRIBE.pack(bytes(16), 0, 0, 0)))
    assert next_frame(connection)[0] == wire.Kind.SNAPSHOT


def in_session(op, body, xid=None):
    def is_answer(number, answer):
        reply = codec.reply_of(answer)
        return (reply.xid, reply.error) == (xid or number + 1, 0)

    return Traffic("client", lambda number: request(xid or number + 1, op, body), is_answer, open_session)


TRAFFIC = {
    "pings": in_session(codec.PING, bytes(100), codec.PING_XID),
    "auth": in_session(codec.AUTH, codec.auth_body(b"digest", b"user:" + b"x" * 200), codec.AUTH_XID),
    "reads": in_session(codec.GET_DATA, codec.path_body(b"/" + b"long" * 100)),
    "word": Traffic("client", lambda _number: b"mntr" * 1000),
    "api reads": Traffic("api", lambda number: get(f"/v1/get?key=/key{number % KEYS}"), names_key),
    "api writes": Traffic(
        "api", lambda number: post("/v1/txn", {"then": [{"op": "get", "key": f"/key{number % KEYS}"}]}), names_key
    ),
    "api stream": Traffic("api", lambda _number: get("/v1/watch?prefix=/")),
    "admin": Traffic("admin", lambda number: get(f"/znode?path=/key{number % KEYS}"), names_key),
    "metrics": Traffic(
        "metrics",
        lambda number: get("/nothing" if number % 3 else "/metrics"),
        lambda number, answer: answer.startswith(b"HTTP/1.1 404" if number % 3 else b"HTTP/1.1 200"),
    ),
    "stranger": Traffic("peer", lambda _number: frame(bytes(100))),
    "feed": Traffic(
        "peer", lambda number: wire.encode(wire.Kind.READ, LONG.pack(number + 1)), None, subscribe, 64 * MIB
    ),
}
CLIENT, HTTP = ("pings", "auth", "reads", "word"), ("api reads", "api writes", "api stream", "admin", "metrics")
ROWS = [
    *product(["member"], [*CLIENT, *HTTP, "stranger"], ["plain", "tls"]),
    ("member", "feed", "tls"),
    *product(["member"], ["reads", "api reads"], ["balanced", "balanced tls"]),
    *product(["proxy"], ["reads", *HTTP, "stranger", "feed"], ["plain"]),
    *product(["proxy"], ["reads", "api reads"], ["tls"]),
    *product(["worker"], ["reads", "word"], ["plain", "tls"]),
    *product(["cells"], ["reads", *HTTP], ["plain"]),
    *product(["cells"], ["api reads"], ["tls"]),
]


class Server(ServerProcess):
    """Each of its ports takes plain and TLS connections."""

    def __init__(self, directory, pki, kind, upstream=0):
        directory.mkdir()
        self.kind = kind
        self.ports = ports = {name: free_port() for name in ("api", "metrics", "peer")}
        tls = f'certificate = "{pki.issue(kind).pem}", port_unification = true'
        follows = f'upstream = ["127.0.0.1:{upstream}"]'
        own = {
            "member": f'cluster.members.1.peer = "127.0.0.1:{ports["peer"]}"\ncluster.tls = {{{tls}, ca = "{pki.ca}"}}',
            "proxy": f'proxy.{follows}\nproxy.listen = "127.0.0.1:{ports["peer"]}"',
            "worker": f"proxy.{follows}\nclient.workers = 1",
            "cells": f"proxy.cells.one.{follows}",
        }
        toml = f"""
            {own[kind]}
            proxy.backlog_bytes = {MIB}
            words.allow = ["*"]
            client.drain_ms = 0
            client.proxy_protocol_from = ["{BALANCER}"]
            client.tls = {{{tls}, listen = []}}
            api = {{listen = "127.0.0.1:{ports["api"]}", proxy_protocol_from = ["{BALANCER}"], tls = {{{tls}}}}}
            admin.tls = {{{tls}}}
            metrics = {{listen = "127.0.0.1:{ports["metrics"]}", tls = {{{tls}}}}}
        """
        super().__init__(directory, toml)
        ports.update(client=self.port, admin=self.admin_port)
        self.tls = ssl.create_default_context(cafile=pki.ca)
        self.tls.verify_flags &= ~ssl.VERIFY_X509_STRICT
        self.tls.load_cert_chain(pki.issue(f"client of {kind}").pem)

    def _plugin(self):
        return super()._plugin() if self.kind == "member" else ["znoded-proxy"]

    def memory_bytes(self):
        """With that of its workers."""
        pids = [self.pid, *Path(f"/proc/{self.pid}/task/{self.pid}/children").read_text().split()]
        return sum(
            int(re.search(r"RssAnon:\s*(\d+)", Path(f"/proc/{pid}/status").read_text())[1]) << 10 for pid in pids
        )

    def connect(self, port, how):
        """Small segments and buffers, so that the server's output backs up soon."""
        connection = socket.socket()
        connection.settimeout(WAIT_TIMEOUT_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, 1400)
        for option in socket.SO_RCVBUF, socket.SO_SNDBUF:
            connection.setsockopt(socket.SOL_SOCKET, option, 16 * 1024)
        connection.bind((BALANCER if "balanced" in how else "127.0.0.1", 0))
        connection.connect(("127.0.0.1", self.ports[port]))
        if "balanced" in how:
            connection.sendall(b"PROXY TCP4 127.0.0.3 127.0.0.1 5 6\r\n")
        return self.tls.wrap_socket(connection, server_hostname="localhost") if "tls" in how else connection


@pytest.fixture(scope="module")
def servers(tmp_path_factory):
    home = tmp_path_factory.mktemp("every_port")
    pki = Pki(home)
    member = Server(home / "member", pki, "member")
    followers = {kind: Server(home / kind, pki, kind, member.ports["peer"]) for kind in ("proxy", "worker", "cells")}
    with ExitStack() as stack:
        for server in member, *followers.values():
            server.launch()
            stack.push(server)
        for server in member, *followers.values():
            server.wait_until_it_serves()
        with closing(RawClient(member.port, 40_000)) as client:
            for path, size_bytes in (b"/" + b"long" * 100, 1000), *((b"/key%d" % n, 20_000) for n in range(KEYS)):
                assert client.call(codec.CREATE, codec.create_body(path, bytes(size_bytes))).error == 0
        wait_until(lambda: metrics(followers["worker"].admin_port).get("workers_serving"))
        yield {"member": member, **followers}


class Flood:
    """One connection. `count` requests were sent, but for `unsent`."""

    def __init__(self, connection, traffic):
        traffic.begin(connection)
        connection.setblocking(False)
        self.connection, self.traffic = connection, traffic
        self.count = self.sent_bytes = 0
        self.unsent = b""

    def send(self):
        """Whether the server took more."""
        requests, size_bytes = [self.unsent], len(self.unsent)
        batch_bytes = 1 if self.count < SLOW_REQUESTS else 16_000
        while not self.unsent and size_bytes < batch_bytes:
            requests.append(self.traffic.request(self.count))
            size_bytes += len(requests[-1])
            self.count += 1
        self.unsent = b"".join(requests)
        return self._send_unsent()

    def _send_unsent(self):
        with suppress(*WOULD_BLOCK):
            sent_bytes = self.connection.send(self.unsent)
            self.unsent, self.sent_bytes = self.unsent[sent_bytes:], self.sent_bytes + sent_bytes
            return True
        return False

    def answers(self):
        """Read them all."""
        split = codec.split_frames if self.traffic.port == "client" else split_responses
        answers, rest = [], b""
        while len(answers) < self.count:
            if self.unsent:
                self._send_unsent()
            try:
                data = self.connection.recv(MIB)
            except WOULD_BLOCK:
                assert any(select.select([self.connection], [self.connection] * bool(self.unsent), [], WAIT_TIMEOUT_S))
                continue
            assert data, f"closed after {len(answers)} of {self.count} answers"
            more, rest = split(rest + data)
            answers += more
        return answers


def split_responses(data):
    responses = []
    while head := re.match(rb"(?is).*?content-length: (\d+)(?:\r\n[^\r]+)*\r\n\r\n", data):
        end = head.end() + int(head[1])
        if end > len(data):
            break
        responses.append(data[:end])
        data = data[end:]
    return responses, data


@pytest.mark.parametrize(("kind", "name", "how"), ROWS)
def test_a_client_that_does_not_read(servers, kind, name, how):
    server, traffic = servers[kind], TRAFFIC[name]
    with ExitStack() as stack:
        probe = stack.enter_context(closing(HTTPConnection("127.0.0.1", server.admin_port, WAIT_TIMEOUT_S)))
        before_bytes = server.memory_bytes()
        # A parent and its worker take turns, so one of two connections is the worker's.
        count = 2 if kind == "worker" else 1
        floods = [Flood(stack.enter_context(server.connect(traffic.port, how)), traffic) for _ in range(count)]
        for flood in floods:
            idle_turns = 0
            with suppress(ConnectionError, ssl.SSLEOFError, ssl.SSLZeroReturnError):
                while idle_turns < IDLE_TURNS and flood.sent_bytes < FLOOD_BYTES:
                    idle_turns = 0 if flood.send() else idle_turns + 1
                    for _ in range(5 if flood.count < SLOW_REQUESTS else min(idle_turns, 1)):
                        probe.request("GET", "/healthz")
                        assert probe.getresponse().read() == b"ok\n"
        assert server.memory_bytes() - before_bytes < traffic.max_growth_bytes
        for flood in floods * bool(traffic.is_answer):
            assert flood.sent_bytes < FLOOD_BYTES
            assert all(traffic.is_answer(number, answer) for number, answer in enumerate(flood.answers()))
    assert "Traceback" not in server.log_path.read_text()
