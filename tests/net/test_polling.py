"""Which ports the poller reads, and what comes to them."""

from __future__ import annotations

import gc
import socket
import weakref
from contextlib import ExitStack
from types import SimpleNamespace
from typing import Any

import pytest
from twisted.internet import unix
from twisted.internet.error import ConnectionDone
from twisted.internet.protocol import ServerFactory
from twisted.internet.tcp import Port
from twisted.internet.testing import MemoryReactorClock
from twisted.python.failure import Failure

from tests.net.sockets import connected, port_of
from tests.server.harness import ServerHarness
from znoded.net import polling
from znoded.net.listen import Listener
from znoded.net.polling import SocketPoller
from znoded.server.connection import ClientConnection
from znoded.server.listeners import Ports


def is_polled(port: Port) -> bool:
    before = port.doRead
    SocketPoller(MemoryReactorClock(), lambda received: None).take_over(port)
    return port.doRead != before


def test_a_port_for_tcp_is() -> None:
    assert is_polled(Port(0, ServerFactory()))


@pytest.mark.parametrize(("endpoint", "is_ours"), [("tcp:0", True), ("ssl:0", True), ("haproxy:tcp:0", False)])
def test_one_where_twisted_adds_a_protocol_of_its_own_is_not(endpoint: str, is_ours: bool) -> None:
    port, reactor = Port(0, ServerFactory()), MemoryReactorClock()
    before = port.doRead
    Ports(reactor).opened("", Listener([port], endpoint), SocketPoller(reactor, lambda received: None))
    assert (port.doRead != before) == is_ours


def test_one_for_unix_sockets_is_not() -> None:
    assert not is_polled(unix.Port(b"a path", ServerFactory()))


def test_a_connection_that_could_not_be_made_is_no_harm_to_the_next_one() -> None:
    """Which gets its descriptor."""
    server = ServerHarness()
    received: list[tuple[Any, bytes]] = []
    poller = SocketPoller(server.clock, received.extend)
    made: list[ClientConnection] = []

    def make(_address: None) -> ClientConnection:
        connection = ClientConnection(server.member.connections)
        if not made:
            connection.connectionMade = lambda: 1 / 0  # type: ignore[method-assign, assignment, return-value]
        made.append(connection)
        return connection

    clients = [socket.socket(), socket.socket()]
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setblocking(False)
        port = port_of(server, listener, SimpleNamespace(buildProtocol=make))
        for client in clients:
            client.connect(listener.getsockname())
            poller._accept(port, lambda: None)
    clients[1].sendall(b"ruok")
    for _ in range(1_000):
        poller.doRead()
    assert received == [(made[1], b"ruok")]
    for client in clients:
        client.close()
    poller.stop()


def test_one_that_sent_everything_is_closed_without_the_reactors_writers() -> None:
    server = ServerHarness()
    client, transport = connected(server)
    transport.loseConnection()
    transport.loseConnection()
    assert transport.connected
    assert not server.clock.writers
    server.clock.advance(0)
    with client:
        assert client.recv(1) == b""
    assert transport.disconnected
    assert len(server.member.admission) == 0


def test_one_with_something_to_send_is_left_to_the_reactor() -> None:
    server = ServerHarness()
    client, transport = connected(server)
    transport.write(b"the last word")
    transport.loseConnection()
    server.clock.advance(0)
    assert transport.connected
    assert server.clock.writers == {transport}
    transport.doWrite()
    with client:
        assert client.recv(100) == b"the last word"
    transport.connectionLost(Failure(ConnectionDone()))


def test_a_connection_that_is_gone_does_not_wait_for_the_garbage_collector() -> None:
    server = ServerHarness()
    client, transport = connected(server)
    connection = weakref.ref(transport.protocol)
    gc.disable()
    try:
        transport.connectionLost(Failure(ConnectionDone()))
        assert connection() is None
    finally:
        gc.enable()
        client.close()


def test_a_busy_process_accepts_and_reads_more_than_one_batch(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(polling, "READY_LIMIT", 10)
    server = ServerHarness(**{"limits.connections_per_address": 0})
    received: list[tuple[Any, bytes]] = []
    poller = SocketPoller(server.clock, received.extend)
    factory = SimpleNamespace(buildProtocol=lambda _address: ClientConnection(server.member.connections))
    with ExitStack() as sockets:
        listener = sockets.enter_context(socket.create_server(("127.0.0.1", 0), backlog=128))
        listener.setblocking(False)
        port = port_of(server, listener, factory)
        clients = [sockets.enter_context(socket.create_connection(listener.getsockname())) for _ in range(100)]
        poller._accept(port, lambda: None)
        assert len(server.member.admission) == polling.ACCEPT_LIMIT
        server.clock.advance(0)
        assert len(server.member.admission) == 100

        for client in clients:
            client.sendall(b"x")
        poller.doRead()
        assert len(received) == 10
        server.clock.advance(0)
        assert len(received) == 100
        for connection in server.member.admission:
            connection.abort()
        server.clock.advance(0)
    poller.stop()
