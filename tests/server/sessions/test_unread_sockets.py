"""A server that does not read a client's socket still tells a live client from a dead one."""

import socket
import sys
from contextlib import suppress
from types import SimpleNamespace

import pytest

from tests.server.harness import auth, create, exists, ping, set_data
from tests.server.sessions.follower import Follower
from tests.support.socket_client import Wire
from tests.support.waiting import wait_until
from tests.tenants.harness import POLICIES, identity
from znoded.net.peer_silence import silent_ms

on_linux = pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells")


@pytest.fixture
def server(monkeypatch):
    return Follower(monkeypatch, limits={"outstanding_per_connection": 1})


def unread_client(server, monkeypatch, age_ms):
    """A client with more writes than the server takes. The kernel says that its last bytes came `age_ms()` ago."""
    monkeypatch.setattr("znoded.server.requests.queue.silent_ms", lambda _transport: age_ms())
    client = server.client(4_000)
    client.send(set_data(1, b"/"))
    assert client.transport.producerState == "paused"
    return client


@pytest.mark.parametrize(
    ("age_ms", "is_blocked", "stays"), [(100, False, True), (100, True, True), (None, False, True), (None, True, False)]
)
def test_a_client_stays_while_its_bytes_arrive_or_may_arrive(server, monkeypatch, age_ms, is_blocked, stays):
    client = unread_client(server, monkeypatch, lambda: age_ms)
    if is_blocked:
        client.transport.block()
    server.wait(9_000)
    server.take_reported()
    server.wait(500)
    assert (not client.is_closed, client.session_id in server.take_reported()) == (stays, stays)


def test_bytes_that_waited_in_the_socket_are_no_sign_of_life(server, monkeypatch):
    client = unread_client(server, monkeypatch, lambda: round(server.clock.seconds() * 1000) + 1)
    server.wait(500)
    server.take_reported()
    for _ in range(7):
        server.replica.commit()
        client.send(set_data(1, b"/"))
        server.wait(500)
    assert (client.is_closed, server.take_reported()) == (True, [])


@on_linux
@pytest.mark.parametrize("is_full", [False, True])
def test_taking_replies_is_a_sign_of_life_only_without_room_to_send(is_full):
    with (
        socket.create_server(("127.0.0.1", 0)) as port,
        socket.create_connection(port.getsockname()) as client,
        port.accept()[0] as server,
    ):
        transport = SimpleNamespace(getHandle=lambda: server)
        with suppress(BlockingIOError):
            while is_full:
                client.send(bytes(65_536), socket.MSG_DONTWAIT)
        wait_until(lambda: silent_ms(transport) > 500)
        if not is_full:
            wait_until(lambda: server.send(b"reply") and silent_ms(transport) > 1_000)
        wait_until(lambda: (server if is_full else client).send(b"x") and silent_ms(transport) < 500)


@pytest.mark.tier("ci")
@on_linux
def test_of_two_throttled_clients_of_a_real_server_only_the_silent_one_expires(start_server):
    server = start_server(f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n')
    with Wire(server.port) as admin, Wire(server.port) as live, Wire(server.port) as silent:
        admin.shake()
        policy = create(1, POLICIES + b"/t", b'{"writes_per_second": 0.001}')
        for request in (auth(b"digest", b"super:pw"), create(1, b"/t"), create(1, POLICIES), policy):
            assert not admin.ask(request)[1]
        for client, path, timeout_ms in ((live, b"/live", 6_000), (silent, b"/silent", 8_000)):
            client.shake(timeout_ms)
            assert client.ask(create(1, path, flags=1)) == (1, 0)
            client.send(set_data(2, b"/t", bytes(1_000)) * 1_026)  # just more than the server keeps
        wait_until(lambda: live.send(ping()) or admin.ask(exists(1, b"/silent"))[1])
        assert admin.ask(exists(1, b"/live")) == (1, 0)
