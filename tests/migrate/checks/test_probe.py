"""What counts as closed at an old client address."""

from __future__ import annotations

import errno
import re
import socket
from contextlib import suppress
from functools import partial

import pytest
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.error import ConnectError, ConnectionDone, ConnectionRefusedError
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactorClock
from twisted.protocols.tls import TLSMemoryBIOFactory
from twisted.python.failure import Failure
from twisted.test.iosim import FakeTransport, connectedServerAndClient

from tests.migrate.checks.states import FOLLOWER, ZOOKEEPER
from tests.net.tls.certificates import Authority, Files
from tests.server.harness import Transport
from tests.support.inline_reactor import result_of
from tests.support.naming import Naming
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.common.feature_level import build_id
from znoded.migrate.checks.probe import PROBE_S, UNREACHABLE, PortState, Prober
from znoded.migrate.live import wiring
from znoded.net.tls.contexts import ReloadingContext, TlsSettings
from znoded.server.cluster_probe import THIS_CLUSTER, probe_request
from znoded.status.process import version_text
from znoded.testing.certificates import make_certificates

REFUSED, DROPPED, SILENT = ConnectionRefusedError(), "dropped", "silent"
NO_IPV6 = ConnectError(errno.EADDRNOTAVAIL)


def probed(method, *answers):
    """At a name that has an IPv4 address with the first answer, and an IPv6 address with the second."""
    clock, ips = Clock(), dict(zip(("192.0.2.1", "[2001:db8::1]"), answers, strict=False))

    def connect(address, protocol):
        answer = ips.get(address.rpartition(":")[0], answers and answers[0])
        if isinstance(answer, Exception):
            return fail(answer)
        if answer is DROPPED:
            return Deferred()
        protocol.makeConnection(Transport())
        if answer is not SILENT:
            if answer:
                protocol.dataReceived(answer)
            protocol.connectionLost(Failure(ConnectionDone()))
        return succeed(protocol)

    prober = Prober(clock, connect, resolve=lambda _host: succeed([ip.strip("[]") for ip in ips]))
    result = Deferred.fromCoroutine(method(prober, "zk1:2181"))
    clock.advance(PROBE_S)
    assert not clock.getDelayedCalls()
    return result.result


@pytest.mark.parametrize(
    ("answers", "found", "text"),
    [
        ([REFUSED], PortState.CLOSED, ""),
        ([THIS_CLUSTER], PortState.CLOSED, ""),
        ([REFUSED, NO_IPV6], PortState.CLOSED, ""),
        ([DROPPED], PortState.UNREACHABLE, "cannot be checked (no answer"),
        ([REFUSED, DROPPED], PortState.UNREACHABLE, "cannot be checked (no answer"),
        ([NO_IPV6, REFUSED], PortState.UNREACHABLE, "cannot be checked"),
        ([REFUSED, ConnectError(errno.ENETUNREACH)], PortState.CLOSED, ""),
        ([REFUSED, ConnectError(errno.EAFNOSUPPORT)], PortState.CLOSED, ""),
        ([REFUSED, ConnectError(errno.EHOSTUNREACH, "no route")], PortState.UNREACHABLE, "no route)"),
        ([ZOOKEEPER % b"leader", DROPPED], PortState.ZOOKEEPER, "leader"),
        ([FOLLOWER, SILENT], PortState.OTHER, "is open"),
        ([], PortState.UNREACHABLE, "cannot be resolved"),
        ([FOLLOWER], PortState.ZOOKEEPER, "is open (ZooKeeper, follower)"),
        ([THIS_CLUSTER, ZOOKEEPER % b"observer"], PortState.ZOOKEEPER, "observer"),
        ([b"srvr is not executed because it is not in the whitelist.\n"], PortState.ZOOKEEPER, "is open"),
        ([ZOOKEEPER % b"read-only"], PortState.OTHER, "read-only"),
        ([ZOOKEEPER % b"standalone"], PortState.OTHER, "standalone"),
        ([b"This ZooKeeper instance is not currently serving requests\n"], PortState.OTHER, "without a quorum"),
        ([f"Zookeeper version: {version_text()}\nMode: leader\n".encode()], PortState.OTHER, "another znoded cluster"),
        ([f"Zookeeper version: 3.9.5-{build_id('0.6.0')}\nMode: leader\n".encode()], PortState.OTHER, "another znoded"),
        ([SILENT], PortState.OTHER, "is open"),
        ([b""], PortState.OTHER, "is open"),
    ],
)
def test_only_a_refusal_or_this_cluster_is_closed(answers, found, text):
    finding = probed(Prober.identify, *answers)
    assert (finding.state, text in finding.text, bool(finding.text)) == (found, True, bool(text))
    assert finding.text.startswith(UNREACHABLE) == (found is PortState.UNREACHABLE)


class Socket(FakeTransport):
    def __init__(self, protocol):
        super().__init__(protocol, isServer=False)

    def setTcpNoDelay(self, enabled):
        pass


class Answering(Protocol):
    def dataReceived(self, data):
        self.transport.write(FOLLOWER)
        self.transport.loseConnection()


@pytest.mark.parametrize(("wants_certificate", "text"), [(False, "ZooKeeper, follower"), (True, "TLS")])
def test_a_port_that_drops_plain_text_is_asked_with_tls(tmp_path, wants_certificate, text):
    made, clock = make_certificates(tmp_path), MemoryReactorClock()
    trusted = str(made.ca_certificate) if wants_certificate else None
    context = ReloadingContext(TlsSettings(str(made.server_certificate), str(made.server_key), trusted))
    server = TLSMemoryBIOFactory(context, False, Factory.forProtocol(Answering), clock)

    prober = Prober(clock, partial(wiring.connect, clock, None))
    result = Deferred.fromCoroutine(prober.identify("192.0.2.1:2281"))
    answer = Deferred.fromCoroutine(prober.query(b"srvr", "192.0.2.1:2281", is_tls=True))
    for _, _, factory, _, _ in clock.tcpClients:  # another is added when the first has ended
        client = partial(factory.buildProtocol, None)
        pump = connectedServerAndClient(partial(server.buildProtocol, None), client, clientTransportFactory=Socket)[2]
        for _ in range(5):
            clock.advance(0)
            pump.flush()
    assert result.result == (PortState.ZOOKEEPER, f"is open ({text})", True)
    assert answer.result == (b"" if wants_certificate else FOLLOWER)


def test_only_a_server_that_closes_the_connection_has_refused_a_request():
    for answer, expected in ((b"imok", b"imok"), (b"", b""), (SILENT, None), (DROPPED, None), (REFUSED, None)):
        assert probed(lambda prober, address: prober.query(b"ruok", address, False), answer) == expected
        assert probed(Prober.accepts, answer) == (answer not in (DROPPED, REFUSED))
    assert probed(lambda prober, address: prober.query(b"ruok", address, True), b"") is None


class Dialled(list):
    """The address, protocol and Deferred of each connection of `prober`, for the test to complete."""

    def __init__(self, **options):
        self.clock = Clock()
        self.clock.advance(50)
        self.prober = Prober(self.clock, self.connect, lambda: "own", **options)

    def connect(self, address, protocol):
        self.append((address, protocol, Deferred()))
        return self[-1][2]

    def accept(self):
        _, protocol, connecting = self[-1]
        protocol.makeConnection(Transport())
        connecting.callback(protocol)
        return protocol


@pytest.mark.parametrize(
    ("method", "request_", "answer", "expected"),
    [
        (Prober.identify, probe_request("own"), FOLLOWER, (PortState.ZOOKEEPER, Naming("follower"), False)),
        (Prober.clients_at, b"cons", b" /\xff:1[1](sid=0x1f)", {31: "\ufffd:1"}),
        (lambda prober, address: prober.query(b"ruok", address, False), b"ruok", b"imok", b"imok"),
    ],
    ids=["srvr", "cons", "ruok"],
)
def test_a_slow_answer_in_pieces_counts_and_the_connection_ends_after_two_seconds(method, request_, answer, expected):
    dialled = Dialled()
    result = Deferred.fromCoroutine(method(dialled.prober, "[fd00::1]:2181"))
    dialled.clock.advance(1.75)
    protocol = dialled.accept()
    protocol.dataReceived(answer[:-3])
    protocol.dataReceived(answer[-3:])
    dialled.clock.advance(0.25)
    assert (result_of(result), [each[0] for each in dialled]) == (expected, ["[fd00::1]:2181"])
    assert (protocol.transport.value(), protocol.transport.aborted) == (request_, True)


def test_a_knock_sends_nothing_and_an_endless_answer_is_cut_off():
    dialled = Dialled()
    result = Deferred.fromCoroutine(dialled.prober.accepts("zk:2888"))
    dialled.clock.advance(1.75)
    wire = dialled.accept().transport
    assert (result_of(result), wire.value(), wire.aborted, dialled.clock.getDelayedCalls()) == (True, b"", True, [])
    Deferred.fromCoroutine(dialled.prober.query(b"cons", "zk:2181", False))
    protocol = dialled.accept()
    for size_bytes, is_cut in ((4 << 20, False), (1, True)):
        protocol.dataReceived(bytes(size_bytes))
        assert protocol.transport.aborted == is_cut


def test_resolving_counts_against_the_time_and_sixteen_addresses_are_tried():
    names = {"slow": Deferred(), "never": Deferred(), "fd00::1": succeed(["found"])}
    dialled = Dialled(resolve=names.get)
    assert result_of(dialled.prober.ips_of("[fd00::1]")) == ["found"]
    results = [Deferred.fromCoroutine(dialled.prober.identify(f"{name}:7")) for name in ("slow", "never")]
    dialled.clock.advance(1.75)
    names["slow"].callback([f"192.0.2.{number}" for number in range(20)])
    dialled.accept()
    dialled.clock.advance(0.25)
    assert [result_of(each).state for each in results] == [PortState.OTHER, PortState.UNREACHABLE]
    assert [(address, each.called) for address, _, each in dialled] == [(f"192.0.2.{n}:7", True) for n in range(16)]


def test_cons_gives_the_address_of_each_session():
    cons = (
        b" /10.0.0.7:41000[1](queued=0,recved=9,sent=9,sid=0xb00003edb790000,lop=PING,est=1,to=30000)\n"
        b" /[0:0:0:0:0:0:0:1]:41001[1](queued=0,recved=1,sent=1,sid=0xff00000000000001,lop=SESS)\n"
        b" /10.0.0.9:41002[0](queued=0,recved=1,sent=0)\n\n"
    )
    assert probed(Prober.clients_at, cons) == {
        0xB00003EDB790000: "10.0.0.7:41000",
        1 - (1 << 56): "[0:0:0:0:0:0:0:1]:41001",
    }
    assert probed(Prober.clients_at, b"cons is not executed because it is not in the whitelist.\n") == {}


def answer_at(port, question):
    answer = b""
    with socket.create_connection(("127.0.0.1", port), timeout=60) as connection, suppress(ConnectionResetError):
        connection.sendall(question)
        while data := connection.recv(4096):
            answer += data
    return answer


@pytest.mark.tier("servers")
def test_every_port_of_a_member_a_worker_and_a_proxy_answers_for_its_own_cluster_alone(tmp_path):
    files, authority, (secure, feed) = Files(tmp_path), Authority("ca"), (free_port(), free_port())
    files.write_server(Authority("server", authority, "localhost"))
    files.write(files.client_ca, authority.certificate_pem())
    toml = f'[proxy]\nlisten = "tcp:{feed}:interface=127.0.0.1"\n[client]\nworkers = 1\n'
    toml += f'[client.tls]\nlisten = ["tcp:{secure}:interface=127.0.0.1"]\n'
    toml += "".join(f'{key} = "{getattr(files, key)}"\n' for key in ("certificate", "private_key", "client_ca"))
    with ServerProcess(tmp_path, toml) as server, ProxyProcess(tmp_path / "proxy", [f"127.0.0.1:{feed}"]) as proxy:
        cluster_id = wait_until(lambda: re.search(r"cluster ([0-9a-f]{32})", proxy.log_path.read_text()))[1]
        own, other = probe_request(cluster_id), probe_request("another")
        # The idle connection makes the parent pass the next one to the worker.
        with socket.create_connection(("127.0.0.1", server.port)):
            for port in (server.port, server.port, secure, secure, proxy.port):
                assert answer_at(port, own) == THIS_CLUSTER
        assert b"Mode: standalone" in answer_at(server.port, other)
        assert b"cluster" not in answer_at(secure, other)
