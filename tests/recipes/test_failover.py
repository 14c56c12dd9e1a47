"""A holder leaves a silent server, and stays with one that is only slow. Each proxy stands for a server."""

import socket
from contextlib import ExitStack

import pytest
from kazoo.client import KazooClient, KazooState

from tests.recipes.proxy import Proxy
from tests.support.server_process import free_port
from tests.support.waiting import wait_until
from znoded.recipes import FencedLock, Standing
from znoded.recipes.failover import Failover
from znoded.testing import Server
from znoded.testing.certificates import make_certificates

pytestmark = pytest.mark.tier("servers")


@pytest.fixture(scope="module")
def port():
    with Server(config="tick_ms = 500") as server:
        yield server.port


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


def hold(stack, addresses, timeout_s, path, **options):
    """The client, its lease, and the list of its changes of state."""
    client, states = KazooClient(",".join(addresses), timeout=timeout_s, randomize_hosts=False, **options), []
    client.start()
    stack.callback(client.close)
    stack.callback(client.stop)
    client.add_listener(states.append)
    return client, stack.enter_context(FencedLock(client, path)), states


def black_hole(stack):
    """A port with a full backlog, to which connecting times out."""
    listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=0))
    stack.enter_context(socket.create_connection(listener.getsockname()))
    return f"127.0.0.1:{listener.getsockname()[1]}"


def test_a_lease_outlasts_silence_at_each_step_of_a_connection(stack, port, path):
    first, frozen, healthy = (stack.enter_context(Proxy(port)) for _ in range(3))
    _, lease, states = hold(stack, [first.address, black_hole(stack), frozen.address, healthy.address], 10, path)
    frozen.stall()
    first.stall()
    wait_until(lambda: len(states) > 1 and lease.standing is not Standing.JEOPARDY)
    assert (lease.standing, states) == (Standing.SAFE, [KazooState.SUSPENDED, KazooState.CONNECTED])


def test_a_lease_outlasts_silence_over_tls(tmp_path, path, monkeypatch):
    made, port = make_certificates(tmp_path), free_port()
    # Kazoo loads the system's CAs for each connection. On a busy machine that takes longer than a probe may.
    monkeypatch.setenv("SSL_CERT_FILE", str(made.ca_certificate))
    config = (
        f'[client.tls]\nlisten = ["tcp:{port}:interface=127.0.0.1"]\n'
        f'certificate = "{made.server_certificate}"\nprivate_key = "{made.server_key}"\n'
    )
    with Server(config=config), ExitStack() as stack:
        proxies = [stack.enter_context(Proxy(port)) for _ in range(3)]
        addresses = [each.address for each in proxies]
        _, lease, states = hold(stack, addresses, 10, path, use_ssl=True, ca=str(made.ca_certificate))
        for each in proxies[:2]:  # the second one stalls the handshake
            each.stall()
        wait_until(lambda: len(states) > 1 and lease.standing is not Standing.JEOPARDY)
        assert (lease.standing, states) == (Standing.SAFE, [KazooState.SUSPENDED, KazooState.CONNECTED])


def test_a_busy_connection_stays(stack, port, path):
    busy, idle = (stack.enter_context(Proxy(port)) for _ in range(2))
    client, _, states = hold(stack, [busy.address, idle.address], 6, path)
    busy.pause_s = 0.02
    for each in [client.exists_async(path) for _ in range(200)]:  # a confirmation waits behind them for 2 s
        each.get()
    busy.pause_s = 0
    assert states == []


def test_a_silent_connection_stays_if_no_other_server_answers(stack, port, path, monkeypatch):
    proxies, probes, probe = [stack.enter_context(Proxy(port)) for _ in range(2)], [], Failover._probe_others
    monkeypatch.setattr(Failover, "_probe_others", lambda *arguments: probes.append(probe(*arguments)))
    client, _, states = hold(stack, [each.address for each in proxies], 6, path)
    for each in proxies:
        each.stall()
    wait_until(lambda: len(probes) > 2)
    for each in proxies:
        each.mend()
    assert client.exists(path)
    assert states == []
