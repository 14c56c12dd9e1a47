"""Which IP families a listener serves. Listeners without an address are reached through loopback."""

from __future__ import annotations

import errno
import socket
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.tcp import Port
from twisted.internet.testing import MemoryReactorClock

from tests.net.sockets import needs_ipv6
from tests.support.server_process import free_port
from znoded.net.http.hosts import is_known
from znoded.net.listen import BACKLOG, NAME_TIMEOUT_S, listen, listen_all


class SocketReactor(MemoryReactorClock):
    """Real sockets, which the test accepts from."""

    def __init__(self) -> None:
        super().__init__()
        self.ports: list[Port] = []
        self.sockets = ExitStack()
        self.prepare: Callable[[socket.socket], None] = lambda made: None

    def listenTCP(self, number: int, factory: Factory, backlog: int = 50, interface: str = "") -> Port:
        port = Port(number, factory, backlog, interface, self)
        made = self.sockets.enter_context(port.createInternetSocket())
        port.createInternetSocket = lambda: self.prepare(made) or made
        port.startListening()
        self.ports.append(port)
        return port

    def getThreadPool(self) -> SimpleNamespace:
        def call(done: Callable[..., None], function: Callable[..., object], *arguments: object) -> None:
            try:
                done(True, function(*arguments))
            except OSError as error:
                done(False, error)

        return SimpleNamespace(callInThreadWithCallback=call)

    def callFromThread(self, function: Callable[..., None], *arguments: object) -> None:
        function(*arguments)

    def open(self, *endpoints: str) -> None:
        outcome = []
        Deferred.fromCoroutine(listen_all(self, endpoints, Factory.forProtocol(Protocol))).addBoth(outcome.append)
        if not isinstance(outcome[0], list):
            outcome[0].raiseException()

    def seen_as(self, host: str) -> str | None:
        """The address by which the server knows a client that connects to `host`; None if it is refused."""
        try:
            self.sockets.enter_context(socket.create_connection((host, self.ports[0].getHost().port)))
        except OSError:
            return None
        while not (accepted := self.readers - set(self.ports)):
            for port in self.ports:
                port.doRead()
        (transport,) = accepted
        self.removeReader(transport)
        self.sockets.enter_context(transport.socket)
        return transport.getPeer().host


@pytest.fixture
def reactor() -> Iterator[SocketReactor]:
    made = SocketReactor()
    with made.sockets:
        yield made


@needs_ipv6
@pytest.mark.parametrize("ipv6_only_by_default", [0, 1])
@pytest.mark.parametrize(
    "endpoints",
    [
        ["tcp:{}"],
        ["tcp6:{}"],
        ["tcp:{}:interface=localhost"],
        ["tcp:{}", "tcp6:{}"],
        ["tcp:{}", r"tcp6:{}:interface=\:\:1"],
        ["tcp:{}:interface=127.0.0.1", r"tcp6:{}:interface=\:\:1"],
    ],
)
def test_both_families_are_served_and_ipv4_clients_keep_their_address(
    reactor: SocketReactor, endpoints: list[str], ipv6_only_by_default: int
) -> None:
    def prepare(made: socket.socket) -> None:
        if made.family == socket.AF_INET6:
            made.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, ipv6_only_by_default)

    reactor.prepare = prepare
    port = free_port()
    reactor.open(*(endpoint.format(port) for endpoint in endpoints))
    assert (reactor.seen_as("127.0.0.1"), reactor.seen_as("::1")) == ("127.0.0.1", "::1")


def test_without_ipv6_it_serves_ipv4(reactor: SocketReactor) -> None:
    def prepare(made: socket.socket) -> None:
        if made.family == socket.AF_INET6:
            raise OSError(errno.EAFNOSUPPORT, "no IPv6")

    reactor.prepare = prepare
    reactor.open("tcp:0")
    assert reactor.seen_as("127.0.0.1") == "127.0.0.1"


@needs_ipv6
def test_a_named_interface_is_the_only_one(reactor: SocketReactor) -> None:
    reactor.open(f"tcp:{free_port()}:interface=127.0.0.1")
    assert (reactor.seen_as("127.0.0.1"), reactor.seen_as("::1")) == ("127.0.0.1", None)


@pytest.fixture
def addresses(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """What DNS has for the name `pod`."""
    known: list[str] = []
    resolve = socket.getaddrinfo

    def getaddrinfo(name: str, *rest: object) -> list[tuple[object, ...]]:
        if name == "pod" and not known:
            raise socket.gaierror(socket.EAI_NONAME, "unknown")
        return [found for each in (known if name == "pod" else [name]) for found in resolve(each, *rest)]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    return known


@pytest.mark.parametrize("address", ["127.0.0.1", pytest.param("::1", marks=needs_ipv6)])
def test_it_waits_until_its_own_name_leads_here(reactor: SocketReactor, addresses: list[str], address: str) -> None:
    Deferred.fromCoroutine(listen(reactor, "tcp:0:interface=pod", Factory.forProtocol(Protocol)))
    reactor.advance(1)
    addresses[:] = ["192.0.2.1"]  # the pod before this one
    reactor.advance(1)
    assert not reactor.ports
    addresses[:] = [address]
    reactor.advance(1)
    assert reactor.seen_as(address) == address


def test_a_name_that_never_resolves_is_an_error(reactor: SocketReactor, addresses: list[str]) -> None:
    failures = []
    Deferred.fromCoroutine(listen(reactor, "tcp:2888:interface=pod", Factory())).addErrback(failures.append)
    reactor.pump([1] * NAME_TIMEOUT_S)
    assert "pod:2888: the name does not resolve" in failures[0].getErrorMessage()


def test_a_port_that_is_taken_is_an_error(reactor: SocketReactor) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other, pytest.raises(CannotListenError):
        reactor.open(f"tcp:{other.getsockname()[1]}")


def test_the_backlog_is_large_unless_it_is_given(reactor: SocketReactor) -> None:
    reactor.open("tcp:0:interface=127.0.0.1", "tcp:0:interface=127.0.0.1:backlog=7")
    assert [port.backlog for port in reactor.ports] == [BACKLOG, 7]


@pytest.mark.parametrize(
    ("host", "known"),
    [(b"znoded.prod.svc.cluster.local:8080", True), (b"znoded.prod.svc", True), (b"znoded.svc.example.org", False)],
)
def test_a_sidecar_on_loopback_may_pass_on_the_name_of_a_service(
    reactor: SocketReactor, host: bytes, known: bool
) -> None:
    reactor.open("tcp:0:interface=127.0.0.1")
    assert is_known([host], (), reactor.ports[0].getHost()) == known
    assert not is_known([host], ["another.name"], reactor.ports[0].getHost())
