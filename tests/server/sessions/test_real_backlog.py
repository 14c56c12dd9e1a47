"""Real servers hold back the expiry of a lost server's sessions while strangers wait for TLS handshakes."""

import selectors
import socket
import ssl
import threading
import urllib.request
from contextlib import contextmanager, suppress
from datetime import UTC, datetime, timedelta

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import rsa
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from tests.support.codec import Session, connect_response_of
from tests.support.ports import free_port
from tests.support.socket_client import Wire
from tests.support.waiting import wait_until
from znoded.testing import Cluster, Server

pytestmark = pytest.mark.tier("servers")


TIMEOUT_MS = 4_000
STRANGERS = 200


@pytest.fixture(scope="module")
def tls(tmp_path_factory):
    """A table for a TLS port, with a key that makes a handshake cost the server far more than the client."""
    key, name, now = (
        rsa.generate_private_key(65537, 4096),
        x509.Name.from_rfc4514_string("CN=server"),
        datetime.now(UTC),
    )
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, now - timedelta(1), now + timedelta(365))
    path = tmp_path_factory.mktemp("tls") / "server.pem"
    path.write_bytes(
        key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
        + builder.sign(key, SHA256()).public_bytes(Encoding.PEM)
    )
    return lambda port: {"listen": [f"127.0.0.1:{port}"], "certificate": str(path)}


@contextmanager
def flood(port):
    """Keep many handshakes waiting: each stranger leaves when it is answered, and another comes."""
    outgoing, stopping = ssl.MemoryBIO(), threading.Event()
    with suppress(ssl.SSLWantReadError):
        ssl.create_default_context().wrap_bio(ssl.MemoryBIO(), outgoing, server_hostname="server").do_handshake()
    hello = outgoing.read()

    def run():
        with selectors.DefaultSelector() as waiting:
            while not stopping.is_set():
                while len(waiting.get_map()) < STRANGERS:
                    stranger = socket.create_connection(("127.0.0.1", port))
                    stranger.sendall(hello)
                    waiting.register(stranger, selectors.EVENT_READ)
                for ready, _ in waiting.select(0.1):
                    waiting.unregister(ready.fileobj).fileobj.close()
            for each in waiting.get_map().values():
                each.fileobj.close()

    thread = threading.Thread(target=run)
    thread.start()
    try:
        yield
    finally:
        stopping.set()
        thread.join()


def metric(server, name):
    with urllib.request.urlopen(f"{server.admin_url}/metrics", timeout=60) as response:
        return next(float(line.split()[-1]) for line in response if line.startswith(f"znoded_{name} ".encode()))


def abandoned_session(server):
    wire = Wire(server.port)
    _, session_id, password = connect_response_of(wire.shake(TIMEOUT_MS))
    wire.socket.close()
    return Session(session_id, password)


def resumes(server, session):
    wire = Wire(server.port)
    with wire.socket:
        return connect_response_of(wire.shake(TIMEOUT_MS, session))[0] > 0


@pytest.mark.parametrize("kind", ["client", "api"])
def test_a_restarted_standalone_server_keeps_its_sessions_up_to_the_bound(tls, kind):
    port = free_port()
    table = {"tls": tls(port)}
    if kind == "api":
        table["listen"] = table["tls"].pop("listen")[0]
    limits = {"connections_per_address": 0, "api_connections_per_address": 0, "expiry_hold_ms": 15_000}
    with Server({kind: table, "limits": limits}) as server:
        late, dead = abandoned_session(server), abandoned_session(server)
        server.kill()
        server.start()
        with flood(port):
            wait_until(lambda: metric(server, "sessions_held") == 2)
            assert metric(server, "tls_handshakes_waiting")
            assert resumes(server, late)
            wait_until(lambda: metric(server, "stale_sessions_expired_total") == 2)
        assert not resumes(server, dead)
        assert "holding back the expiry" in server.log()


def test_a_backlog_at_workers_holds_the_dead_leaders_sessions_and_no_others(tls):
    ports = {number: free_port() for number in (1, 2, 3)}

    def config(number):
        return {"client": {"tls": tls(ports[number]), "workers": 1}, "limits": {"connections_per_address": 0}}

    with Cluster(3, config) as cluster:
        leader, followers = cluster.leader(), cluster.followers()
        with flood(ports[1 + list(cluster).index(followers[0])]):
            orphan, dead = abandoned_session(leader), abandoned_session(followers[1])
            leader.kill()
            wait_until(lambda: sum(metric(each, "sessions_held") for each in followers) == 1)
            wait_until(lambda: sum(metric(each, "stale_sessions_expired_total") for each in followers) == 1)
            assert (resumes(followers[1], orphan), resumes(followers[1], dead)) == (True, False)
