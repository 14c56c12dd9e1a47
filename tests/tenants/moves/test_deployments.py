"""Moves between real servers as they are deployed: with TLS, workers, a load balancer and a proxy for both cells."""

from __future__ import annotations

import socket
import socketserver
import threading
from contextlib import ExitStack, contextmanager, suppress

import pytest
from kazoo.client import KazooState
from kazoo.exceptions import ConnectionLoss, NoAuthError, SessionExpiredError
from kazoo.security import make_acl

from tests.cli.running import Znoded, connected
from tests.proxy.cells.tier import SERVER, Tier, dial, shake
from tests.proxy.workers.processes import metrics
from tests.support.pki import Pki
from tests.support.server_process import ServerProcess
from tests.support.waiting import wait_until

pytestmark = pytest.mark.tier("servers")


#: What the balancer says that its clients' address is. Nothing connects to it.
CLIENT_HOST = "192.0.2.7"


@contextmanager
def balancer(port):
    """The port of a load balancer that sends the PROXY header."""

    def pump(source, sink):
        with suppress(OSError):
            while data := source.recv(65536):
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    class Handler(socketserver.BaseRequestHandler):
        def handle(self):
            with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as server:
                server.sendall(f"PROXY TCP4 {CLIENT_HOST} 127.0.0.1 4000 2181\r\n".encode())
                threading.Thread(target=pump, args=(self.request, server), daemon=True).start()
                pump(server, self.request)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Handler) as front:
        front.daemon_threads = True
        threading.Thread(target=front.serve_forever, args=(0.05,), daemon=True).start()
        try:
            yield front.server_address[1]
        finally:
            front.shutdown()


def states_of(client):
    states = []
    client.add_listener(states.append)
    return states


def test_clients_behind_a_balancer_and_workers_follow_their_tenant(tmp_path):
    settings = 'drain_ms = 0\nworkers = 1\nproxy_protocol_from = ["127.0.0.1"]'
    with Tier(tmp_path, settings, 'proxy_protocol_from = ["127.0.0.1"]') as tier, ExitStack() as stack:
        tier.start(tier.east, tier.west, tier.proxy)
        tier.onboard(tier.east, "billing")
        for cell, name in (tier.east, "east"), (tier.west, "west"):
            Znoded(cell.address).ok("create", "/cell", name)
            wait_until(lambda name=name: metrics(tier.proxy.admin_port).get(f'workers_serving{{cell="{name}"}}'))
        plain, secure, tier.api_port = (
            stack.enter_context(balancer(port)) for port in (tier.billing_port, tier.tls_port, tier.api_port)
        )
        pem = str(tier.pki.issue("team-billing").pem)
        tls = {"use_ssl": True, "ca": str(tier.pki.ca), "certfile": pem, "keyfile": pem}
        clients = [
            stack.enter_context(connected(f"127.0.0.1:{port}", **options))
            for port, options in [(plain, {})] * 4 + [(secure, tls)] * 4
        ]
        wait_until(lambda: metrics(tier.proxy.admin_port)['worker_connections{cell="east",worker="1"}'])
        clients[0].create("/billing/mine", b"value", [make_acl("ip", CLIENT_HOST, all=True)])
        tokens = [
            each.create("/billing/e-", ephemeral=True, sequence=True, include_data=True)[1].czxid
            for each in clients[::4]
        ]
        events, errors, is_over = [], [], threading.Event()
        for each in clients[1::4]:
            each.get("/billing/mine", watch=events.append)
        states = [states_of(each) for each in clients]

        def read_on(client):
            while not is_over.wait(0.005):
                try:
                    client.get("/billing/mine")
                except (ConnectionLoss, SessionExpiredError):
                    pass
                except Exception as error:
                    errors.append(error)

        readers = [threading.Thread(target=read_on, args=(each,), daemon=True) for each in clients[2::4]]
        stack.callback(is_over.set)
        for reader in readers:
            reader.start()
        assert tier.api("get", key="/billing/mine")[0] == "east"
        tier.move("billing", tier.east, tier.west)
        wait_until(lambda: all(each[-2:] == [KazooState.LOST, KazooState.CONNECTED] for each in states))
        is_over.set()
        for reader in readers:
            reader.join(60)

        assert states == [[KazooState.SUSPENDED, KazooState.LOST, KazooState.CONNECTED]] * len(clients)
        assert (errors, {event.type for event in events}) == ([], {"NONE"})
        for client in clients:
            assert (client.get("/cell")[0], client.get_children("/billing")) == (b"west", ["mine"])
            assert client.set("/billing/mine", b"").mzxid > max(tokens)
        assert tier.api("get", key="/billing/mine")[0] == "west"
        for _ in range(4):
            assert shake(stack.enter_context(dial(secure, "billing.zk.test"))).session_id
        assert "Traceback" not in tier.log()


@pytest.mark.tier("test", page="operate/moving-tenants.md")
def test_a_client_that_is_pointed_at_the_target_gets_a_new_session(tmp_path):
    with Tier(tmp_path) as tier:
        tier.start(tier.east, tier.west)
        tier.onboard(tier.east, "billing")
        with connected(tier.east.address) as client:
            states = states_of(client)
            tier.move("billing", tier.east, tier.west)
            client.create("/other")  # the source's zxid goes on growing
            with pytest.raises(NoAuthError):
                client.get("/billing")
            client.set_hosts(tier.west.address)
            tier.east.kill()
            wait_until(lambda: states == [KazooState.SUSPENDED, KazooState.LOST, KazooState.CONNECTED])
            client.set("/billing", b"at the target")


class HttpsServer(ServerProcess):
    """Its admin listener has a CA of its own, whose certificate `operator` is the superuser."""

    def __init__(self, directory):
        directory.mkdir()
        pki = Pki(directory, f"ca-{directory.name}")
        self.ca, self.operator = pki.ca, pki.issue("operator").pem
        tls = f'[admin.tls]\ncertificate = "{pki.issue("server").pem}"\nclient_ca = "{pki.ca}"\n'
        super().__init__(directory, f'{SERVER}superusers = ["x509:CN=operator"]\n{tls}')
        self.url = f"https://127.0.0.1:{self.admin_port}"

    def serves(self):
        return bool(self.mode())


def test_each_side_has_its_own_tls(tmp_path):
    with HttpsServer(tmp_path / "a") as a, HttpsServer(tmp_path / "b") as b:
        znoded = Znoded(a.address)
        znoded.ok("tenant", "set", "billing", "--max-value-bytes", "none", "--auth", "digest:super:pw")
        with connected(a.address) as client:
            client.create("/billing/large", bytes(1_000_000))
        there = "tenant", "move", "billing", "--from", a.url, "--to", b.url
        of_a = "--admin-ca", a.ca, "--admin-cert", a.operator
        assert "--to-ca the CA of its certificate" in znoded(*there, *of_a, "--timeout", "0.1").err
        assert "--admin-ca: " in znoded.fails(*there, "--admin-ca", tmp_path / "missing")
        assert "--to-cert: " in znoded.fails(*there, *of_a, "--to-cert", tmp_path / "missing")
        znoded.ok(*there, *of_a, "--to-ca", b.ca, "--to-cert", b.operator)
        with connected(b.address) as client:
            assert len(client.get("/billing/large")[0]) == 1_000_000
