"""The drain before a stop: connections are closed at an even rate, each after its requests are answered."""

from __future__ import annotations

import signal
import socket

import pytest

from tests.api.harness import ApiHarness
from tests.server.harness import ServerHarness, get_data, ping, set_data
from tests.support.codec import connect_request
from tests.support.server_process import ServerProcess
from znoded.server.availability import DRAINING

TEN_SECONDS = {"client.drain_ms": 10_000, "limits.connections_per_address": 0}


def run(server, clients, seconds):
    """Let time pass; a socket that the server closes is reported as lost. Returns how many are closed."""
    for _ in range(round(seconds / 0.05)):
        server.clock.advance(0.05)
        for client in clients:
            if client.is_closed and not client.connection.is_closed:
                client.drop()
    return sum(client.is_closed for client in clients)


def test_without_the_key_there_is_no_drain():
    server = ServerHarness()
    client = server.client()
    assert server.member.drain().called
    assert not client.is_closed


def test_connections_are_closed_evenly_and_served_until_then():
    server = ServerHarness(**TEN_SECONDS)
    clients = [server.client() for _ in range(100)]
    done = server.member.drain()
    assert server.member.role.readiness().result == DRAINING
    for second in range(1, 10):
        assert run(server, clients, 1) in (10 * second, 10 * second + 1)
        clients[-1].send(set_data(second, b"/"))
        server.replica.commit()
        assert clients[-1].replies() == [(second, 0)]
        assert not done.called
    assert run(server, clients, 1) == 100
    assert done.called
    assert not any(client.transport.aborted for client in clients)
    assert len(server.member.sessions) == 100


def test_a_connection_is_closed_after_its_outstanding_requests():
    server = ServerHarness(**TEN_SECONDS, **{"limits.outstanding_per_connection": 2})
    client = server.client()
    client.send(set_data(1, b"/"), get_data(2, b"/"), set_data(3, b"/"), set_data(4, b"/"), ping())
    done = server.member.drain()
    while server.replica.collected:
        assert run(server, [client], 0.1) == 0
        server.replica.commit()
        assert client.transport.producerState == "paused"
    assert run(server, [client], 0.1) == 1
    assert client.replies() == [(1, 0), (2, 0), (3, 0), (4, 0), (-2, 0)]
    assert done.called


def test_it_ends_when_the_clients_have_left_by_themselves():
    server = ServerHarness(**TEN_SECONDS)
    clients = [server.client() for _ in range(5)]
    done = server.member.drain()
    for client in clients:
        client.drop()
    run(server, clients, 0.05)
    assert done.called


def test_a_request_that_hangs_does_not_make_it_longer():
    server = ServerHarness(**TEN_SECONDS)
    client = server.client()
    client.send(set_data(1, b"/"))
    done = server.member.drain()
    assert run(server, [client], 10.1) == 0
    assert done.called


def test_it_can_be_cut_short():
    server = ServerHarness(**TEN_SECONDS)
    clients = [server.client() for _ in range(5)]
    done = server.member.drain()
    closed = run(server, clients, 1)
    done.cancel()
    assert done.result is None
    assert run(server, clients, 9) == closed


def test_a_connection_that_was_accepted_before_gets_no_session():
    server = ServerHarness(**TEN_SECONDS)
    late = server.connect()
    server.member.drain()
    late.shake()
    assert late.is_closed
    assert not server.replica.collected


def test_api_connections_streams_and_lock_waits_are_drained():
    server = ApiHarness(**{"client.drain_ms": 400})
    server.done("lock/acquire", {"lock": "/l", "session": server.session(), "timeout_ms": 0})
    idle, stream, waiter, writer = (server.dial() for _ in range(4))
    stream.send("watch?key=/k")
    waiter.send("lock/acquire", {"lock": "/l", "session": server.session(), "timeout_ms": 60_000})
    server.settle()
    writer.send("txn", {"then": [{"op": "put", "key": "/w", "value": ""}]})
    server.member.drain([client.channel for client in (writer, idle, stream, waiter)])
    server.clock.advance(0.02)
    assert not writer.transport.disconnecting
    server.pass_time(0.38, 0.02)
    assert b"connection: close" in writer.transport.value().lower()
    assert writer.answer()[0] == 200
    assert stream.lines()[-1]["error"]["code"] == "stopping"
    assert waiter.answer()[1]["error"]["code"] == "stopping"
    assert all(client.transport.disconnecting for client in (idle, stream, waiter, writer))
    assert server.done("lock/info", {"lock": "/l"})["waiting"] == 0


@pytest.mark.parametrize("second_signal", [signal.SIGTERM, signal.SIGINT])
def test_a_process_drains_at_sigterm_and_stops_at_a_second_signal(tmp_path, second_signal):
    with ServerProcess(tmp_path, "[client]\ndrain_ms = 3600000\n") as server:
        first, second = (socket.create_connection(("127.0.0.1", server.port), timeout=30) for _ in range(2))
        with first, second:
            for client in first, second:
                client.sendall(connect_request(40_000))
                assert client.recv(100)
            server._process.send_signal(signal.SIGTERM)
            assert first.recv(100) == b""
            assert not server.serves()
            with pytest.raises(ConnectionRefusedError):
                socket.create_connection(("127.0.0.1", server.port))
            second.sendall(ping())
            assert second.recv(100)
            assert server.end(second_signal) == -signal.SIGTERM  # twistd ends with the signal that stopped it
    assert "the drain was cut short; 1 client connections are left" in server.log_path.read_text()
