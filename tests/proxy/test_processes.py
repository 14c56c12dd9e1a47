"""Real proxies in front of real servers, with Kazoo and the native API."""

import json
import os
import signal
import subprocess
import sys
import threading
import urllib.request

import pytest
from kazoo.exceptions import NoAuthError, QuotaExceededError

from tests.cli.running import Znoded, connected
from tests.support.cluster_processes import CellProcesses
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import TWISTD, ServerProcess, free_port
from tests.support.waiting import wait_until
from tests.tenants.harness import identity, is_watch_refused
from znoded.command import main

pytestmark = pytest.mark.tier("servers")


SUPER = f'[auth]\nsuper_digest = "{identity("super").removeprefix("digest:")}"\n'


def standalone(directory, toml="", proxy_keys=""):
    """A server and the address at which proxies follow it."""
    port = free_port()
    listen = f'[proxy]\nlisten = "tcp:{port}:interface=127.0.0.1"\n{proxy_keys}'
    return ServerProcess(directory, toml + listen), [f"127.0.0.1:{port}"]


def upstream_of(proxy, cell):
    address = proxy.log_path.read_text().rpartition("following upstream ")[2].split()[0]
    return cell[cell.peer_addresses.index(address)]


def refusal_of(proxy, text):
    """It runs, logs why it has no upstream, and is not ready."""
    proxy.launch()
    wait_until(lambda: text in proxy.log_path.read_text())
    assert not proxy.serves()
    assert proxy.stop() == -signal.SIGTERM
    assert "Traceback" not in proxy.log_path.read_text()


@pytest.mark.tier("test", page="operate/proxies.md")
def test_a_client_keeps_its_connection_while_upstreams_die_hang_and_stop(tmp_path):
    with (
        CellProcesses(tmp_path, lambda _number: "") as cell,
        ProxyProcess(tmp_path / "proxy", cell.peer_addresses, "tick_ms = 20000\n") as proxy,
        connected(proxy.address) as client,
    ):
        states = []
        client.add_listener(states.append)
        assert client.get("/zookeeper/config")[0] == b""
        client.create("/counter", ephemeral=True)
        for version, end in enumerate((signal.SIGKILL, signal.SIGSTOP, signal.SIGTERM)):
            member, changed = upstream_of(proxy, cell), threading.Event()
            client.get("/counter", watch=lambda _event, changed=changed: changed.set())
            os.kill(member.pid, end)
            assert client.set("/counter", b"x", version).version == version + 1
            assert changed.wait(60)
            member.kill()
            member.start()
        assert states == []
    assert "Traceback" not in proxy.log_path.read_text()


def test_a_proxy_moves_to_each_new_leader_while_its_client_writes(tmp_path):
    with (
        CellProcesses(tmp_path, lambda _number: "") as cell,
        ProxyProcess(tmp_path / "proxy", cell.peer_addresses) as proxy,
        connected(proxy.address) as client,
    ):
        states, versions = [], []
        client.add_listener(states.append)
        client.create("/counter", ephemeral=True)

        def is_at_the_leader():
            versions.append(client.set("/counter", b"x", len(versions)).version)
            return upstream_of(proxy, cell) is cell.leader()

        for _ in range(2):
            wait_until(is_at_the_leader)
            leader = cell.leader()
            leader.kill()
            leader.start()
        wait_until(is_at_the_leader)
        assert (states, client.get("/counter")[1].version) == ([], len(versions))
    assert "Traceback" not in proxy.log_path.read_text()


def test_a_session_and_its_lock_move_from_a_dead_proxy_to_a_member(tmp_path):
    server, upstream = standalone(tmp_path)
    with (
        server,
        ProxyProcess(tmp_path / "proxy", upstream) as proxy,
        connected(f"{proxy.address},{server.address}", randomize_hosts=False) as client,
    ):
        lock, session = client.Lock("/lock"), client.client_id
        lock.acquire()
        proxy.kill()
        assert client.retry(lock.contenders) == [""]
        assert client.client_id == session


def test_the_native_api_has_sessions_locks_and_the_history_from_before_the_proxy(tmp_path):
    server, upstream = standalone(tmp_path)
    port = free_port()

    def post(route, **fields):
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"http://127.0.0.1:{port}/v1/{route}", json.dumps(fields).encode(), headers)
        with urllib.request.urlopen(request) as response:
            return json.load(response)

    with server, connected(server.address) as client:
        revision = client.create("/key", b"old", include_data=True)[1].czxid
        client.set("/key", b"new")
        with ProxyProcess(tmp_path / "proxy", upstream, f'[api]\nlisten = "tcp:{port}:interface=127.0.0.1"\n'):
            assert post("get", key="/key", revision=revision)["item"]["value"] == "b2xk"
            session = post("session/create", timeout_ms=30_000)["session"]
            assert post("lock/acquire", session=session, lock="/lock")["token"] > revision
            assert not client.Lock("/lock").acquire(blocking=False)


def test_tenants_hold_across_proxies(tmp_path):
    server, upstream = standalone(tmp_path, SUPER)
    policy = {"max_watches": 1, "max_znodes": 3, "roles": {"writer": [identity("app")]}}
    app = {"auth_data": [("digest", "app:pw")]}
    with server, ProxyProcess(tmp_path / "1", upstream) as one, ProxyProcess(tmp_path / "2", upstream) as two:
        arguments = "tenant", "set", "t", "--file", "-", "--auth", "digest:super:pw"
        Znoded(one.address).ok(*arguments, stdin=json.dumps(policy).encode())
        with connected(one.address, **app) as first, connected(two.address, **app) as second:
            first.exists("/t/watched", watch=lambda _event: None)
            wait_until(lambda: is_watch_refused(second, "/t/other"))
            first.create("/t/a/b", makepath=True)
            with pytest.raises(QuotaExceededError):
                second.create("/t/c")
        with connected(two.address) as stranger, pytest.raises(NoAuthError):
            stranger.get("/t")


def test_a_proxy_needs_the_secret_for_proxies(tmp_path):
    files = {}
    for name in "right", "wrong":
        (tmp_path / name).write_text(name * 8)
        (tmp_path / name).chmod(0o600)
        files[name] = f'secret_file = "{tmp_path / name}"\n'
    server, upstream = standalone(tmp_path, f"[cluster]\n{files['wrong']}", files["right"])
    with server:
        refusal_of(ProxyProcess(tmp_path / "none", upstream), "the secrets differ")
        refusal_of(ProxyProcess(tmp_path / "cell", upstream, f"[cluster]\n{files['wrong']}"), "the secrets differ")
        with ProxyProcess(tmp_path / "proxy", upstream, f"[proxy]\n{files['right']}") as proxy:
            assert proxy.mode() == "observer"


def test_a_proxys_certificate_must_be_listed(tmp_path):
    main(["certs", str(tmp_path / "pki"), "--hosts", "127.0.0.1,proxy.invalid,billing.invalid"])

    def tls(number):
        own = tmp_path / f"pki/member-{number}"
        return f'[cluster.tls]\ncertificate = "{own}.crt"\nprivate_key = "{own}.key"\nca = "{tmp_path}/pki/ca.crt"\n'

    with CellProcesses(tmp_path, lambda _number: tls(1) + '[proxy]\nhosts = ["proxy.invalid"]\n', size=2) as cell:
        refusal_of(ProxyProcess(tmp_path / "other", cell.peer_addresses, tls(3)), "is for billing.invalid; list")
        refusal_of(ProxyProcess(tmp_path / "plain", cell.peer_addresses), "do both ends have [cluster.tls]")
        with ProxyProcess(tmp_path / "proxy", cell.peer_addresses, tls(2)) as proxy, connected(proxy.address) as client:
            assert client.create("/a") == "/a"


def test_a_proxy_waits_for_an_upstream_that_starts_after_it(tmp_path):
    server, upstream = standalone(tmp_path)
    proxy = ProxyProcess(tmp_path / "proxy", upstream)
    proxy.launch()
    try:
        wait_until(lambda: "Connection was refused" in proxy.log_path.read_text())
        with server:
            proxy.wait_until_it_serves()
            assert proxy.mode() == "observer"
    finally:
        assert proxy.stop() == -signal.SIGTERM


def test_a_client_port_given_as_upstream_is_named_as_the_mistake(tmp_path):
    with ServerProcess(tmp_path) as server:
        refusal_of(ProxyProcess(tmp_path / "proxy", [server.address]), "is this a peer port")
        wait_until(lambda: "was given this client port as a peer address" in server.log_path.read_text())


@pytest.mark.parametrize(
    ("arguments", "text"),
    [([], "proxy.upstream: is missing"), (["--upstream", "zk1"], '"zk1" is invalid: it must be HOST:PORT')],
)
def test_a_bad_command_line_is_explained(tmp_path, arguments, text):
    command = [sys.executable, "-c", TWISTD, "-n", "--pidfile=", "znoded-proxy", *arguments]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=60, check=False)
    assert (done.returncode, text in done.stderr, "Traceback" in done.stderr) == (1, True, False)
