"""The limits of the admin listener and the metrics port."""

from __future__ import annotations

from typing import Any

import pytest
from twisted.internet.address import IPv4Address
from twisted.internet.task import Clock
from twisted.internet.testing import StringTransport
from twisted.web.resource import Resource
from twisted.web.server import NOT_DONE_YET

from znoded.admin.listener.limits import BODY_BYTES, STALLED_S, OperatorSite
from znoded.net.http.channel import REQUEST_TIMEOUT_S

CONNECTIONS = 4


class Page(Resource):
    """Answers at once, except for /stream, which never ends."""

    isLeaf = True

    def render(self, request: Any) -> Any:
        if request.path == b"/stream":
            request.write(b"begun")
            return NOT_DONE_YET
        return b"got %d\n" % len(request.content.read())


class Caller:
    def __init__(self, site: OperatorSite, sent: bytes = b"", host: str = "192.0.2.7") -> None:
        self.transport = StringTransport(peerAddress=IPv4Address("TCP", host, 5), lenient=True)
        self.channel: Any = site.buildProtocol(None)
        self.channel.makeConnection(self.transport)
        self.channel.dataReceived(sent)

    @property
    def status(self) -> int:
        return int(self.transport.value().split()[1])


def get(path: str = "/", headers: str = "") -> bytes:
    return f"GET {path} HTTP/1.1\r\n{headers}\r\n".encode()


@pytest.fixture
def clock() -> Clock:
    return Clock()


@pytest.fixture
def site(clock: Clock) -> OperatorSite:
    return OperatorSite(Page(), clock, "admin", CONNECTIONS)


def closed(site: OperatorSite) -> dict[str, float]:
    metrics: list[Any] = list(site.metrics())
    return {each.labels["reason"]: each.value for each in metrics if "reason" in each.labels and each.value}


@pytest.mark.parametrize("sent", [b"", get(), b"GET / HT", b"POST / HTTP/1.1\r\nContent-Length: 9\r\n\r\nx"])
def test_a_probe_displaces_the_connection_that_has_waited_longest(
    site: OperatorSite, clock: Clock, sent: bytes
) -> None:
    leaked = []
    for _ in range(CONNECTIONS):
        leaked.append(Caller(site, sent))
        clock.advance(1)
    assert Caller(site, get()).status == 200
    assert [each.transport.disconnected for each in leaked] == [True, False, False, False]
    assert closed(site) == {"displaced": 1}


def test_the_address_that_leaks_loses_its_own_connections(site: OperatorSite, clock: Clock) -> None:
    monitor = Caller(site, get(), host="192.0.2.1")
    clock.advance(1)
    leaked = [Caller(site) for _ in range(20)]
    assert not monitor.transport.disconnected
    assert sum(not each.transport.disconnected for each in leaked) == CONNECTIONS - 1


def test_streams_are_displaced_only_when_their_clients_stop_reading(site: OperatorSite, clock: Clock) -> None:
    streams = [Caller(site, get("/stream")) for _ in range(CONNECTIONS)]
    streams[2].channel.pauseProducing()
    assert Caller(site, get()).status == 503
    clock.advance(STALLED_S)
    assert Caller(site, get()).status == 200
    assert [each.transport.disconnected for each in streams] == [False, False, True, False]
    assert closed(site) == {"busy": 1, "displaced": 1}


def test_a_request_that_trickles_in_is_cut_off(site: OperatorSite, clock: Clock) -> None:
    caller = Caller(site, b"GET / HTTP/1.1\r\n")
    for _ in range(6):
        assert not caller.transport.disconnecting
        caller.channel.dataReceived(b"a: b\r\n")
        clock.advance(REQUEST_TIMEOUT_S / 6)
    assert caller.transport.disconnecting


def test_a_stream_lasts_while_it_is_read_and_no_longer(site: OperatorSite, clock: Clock) -> None:
    caller = Caller(site, get("/stream"))
    for _ in range(5):
        caller.channel.pauseProducing()
        clock.advance(REQUEST_TIMEOUT_S - 1)
        caller.channel.resumeProducing()
    assert not caller.transport.disconnecting
    caller.channel.pauseProducing()
    clock.advance(REQUEST_TIMEOUT_S)
    assert caller.transport.disconnected
    assert closed(site) == {"slow_reader": 1}


def test_a_last_answer_that_is_never_read_does_not_keep_its_connection(site: OperatorSite, clock: Clock) -> None:
    caller = Caller(site, get(headers="Connection: close\r\n"))
    assert not caller.transport.disconnected
    clock.advance(REQUEST_TIMEOUT_S)
    assert caller.transport.disconnected


def test_no_further_request_is_served_to_a_client_that_does_not_read(site: OperatorSite, clock: Clock) -> None:
    caller = Caller(site, get() * 50)
    caller.channel.pauseProducing()
    clock.advance(0)
    assert caller.transport.value().count(b"got 0") == 1
    caller.channel.resumeProducing()
    clock.advance(0)
    assert caller.transport.value().count(b"got 0") == 50


def test_a_large_body_is_refused_before_it_is_read(site: OperatorSite) -> None:
    caller = Caller(site, b"POST / HTTP/1.1\r\nContent-Length: %d\r\n\r\n" % (300 << 20))
    assert (caller.status, caller.transport.disconnecting) == (413, True)
    assert closed(site) == {"body_too_large": 1}


@pytest.mark.parametrize(("size", "status"), [(BODY_BYTES, 200), (BODY_BYTES + 1, 413)])
def test_a_chunked_body_has_the_same_limit(site: OperatorSite, size: int, status: int) -> None:
    head = b"POST / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"
    assert Caller(site, head + b"%x\r\n%s\r\n0\r\n\r\n" % (size, bytes(size))).status == status


@pytest.mark.parametrize("headers", ["a: b\r\n" * 501, f"a: {'b' * 9000}\r\n" * 2])
def test_too_many_or_too_large_headers_are_refused(site: OperatorSite, headers: str) -> None:
    caller = Caller(site, get(headers=headers))
    assert (caller.status, caller.transport.disconnecting) == (400, True)


def test_a_closed_connection_leaves_no_timer_and_frees_its_place(site: OperatorSite, clock: Clock) -> None:
    callers = [Caller(site, sent) for sent in (b"", get(), get("/stream"), get(headers="Connection: close\r\n"))]
    callers[2].channel.pauseProducing()
    for caller in callers:
        caller.channel.connectionLost()
    clock.advance(0)
    assert not clock.getDelayedCalls()
    assert next(site.metrics()).value == 0
