"""Real servers with workers, as clients and tools see them."""

import json
import re
import socket
import ssl
import struct
import subprocess
import sys
import tempfile
from contextlib import ExitStack, suppress
from itertools import permutations
from pathlib import Path
from queue import Queue
from urllib.request import urlopen

import pytest
from kazoo.exceptions import AuthFailedError
from kazoo.security import make_acl

from tests.proxy.cells.tier import Tier
from tests.proxy.workers.processes import (
    DEADLINE_S,
    answer_of,
    clients,
    connect,
    metrics,
    receive,
    wait_for_spread,
    wait_for_workers,
    word,
)
from tests.support.cluster_processes import CellProcesses
from tests.support.pki import Pki
from tests.support.proxy_process import ProxyProcess
from tests.support.server_process import ROOT, TWISTD, ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.jute.ops import Op

pytestmark = pytest.mark.tier("servers")


SUPER = 'super_digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="'


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def running(tmp_path_factory, pki):
    directory, tls_port = tmp_path_factory.mktemp("server"), free_port()
    toml = f"""
        [client]\nworkers = 2\nproxy_protocol_from = ["127.0.0.2"]
        [client.tls]\nlisten = ["tcp:{tls_port}:interface=127.0.0.1"]
        certificate = "{pki.issue("member").pem}"\nclient_ca = "{pki.ca}"
        [auth.sasl_users]\napp = "first"
        [audit]\nenabled = true\nfile = "{directory}/audit.log"
        [words]\nallow = ["*"]
        [limits]\nhandshake_timeout_ms = 600000
    """
    with ServerProcess(directory, toml) as server:
        server.tls_port = tls_port
        yield server
    assert "Traceback" not in server.log_path.read_text()


@pytest.fixture
def server(running):
    wait_for_workers(running.admin_port, 2)
    wait_for_spread(running.admin_port, 0)
    return running


def open_session(port, session_id=0, password=bytes(16)):
    """The socket, and the id and password of its session."""
    client = connect(port)
    request = struct.pack(">iqiqi", 0, 0, 40_000, session_id, 16) + password
    client.sendall(struct.pack(">i", len(request)) + request)
    answer = receive(client, 40)
    return client, struct.unpack_from(">q", answer, 12)[0], answer[24:]


def assert_a_resume_closes_the_old_connection(port):
    client, session_id, password = open_session(port)
    for _ in range(6):
        newer, resumed_id, _ = open_session(port, session_id, password)
        assert resumed_id == session_id
        with client, suppress(ConnectionResetError):
            assert client.recv(1) == b""
        client = newer
    client.close()


def test_connections_spread_over_the_parent_and_its_workers(server):
    with ExitStack() as stack:
        for _ in range(60):
            stack.enter_context(connect(server.port))
        assert min(wait_for_spread(server.admin_port, 60)) >= 10


@pytest.mark.tier("test", page="operate/workers.md")
def test_clients_of_all_processes_share_one_tree_and_appear_in_the_words(server):
    with clients(server.address, 9) as kazoos:
        assert all(wait_for_spread(server.admin_port, 9))
        events = Queue()
        kazoos[0].create("/shared", b"0")
        for number, client in enumerate(kazoos):
            client.set("/shared", b"%d" % number)
            assert kazoos[number - 1].get("/shared")[0] == b"%d" % number
        for client in kazoos:
            client.get("/shared", watch=events.put)
        sessions = [f"0x{client.client_id[0]:x}" for client in kazoos]
        for _ in range(4):
            assert "Mode: standalone\n" in word(server.port, "srvr")
            assert word(server.port, "wchs") == "9 connections watching 1 paths\nTotal watches:9\n"
            assert sorted(re.findall(r"sid=(\w+)", word(server.port, "cons"))) == sorted(sessions)
            assert sorted(word(server.port, "wchp").split()) == sorted(["/shared", *sessions])
            assert "zk_watch_count\t9\n" in word(server.port, "mntr")
            assert f"clientPort={server.port}\n" in word(server.port, "conf")
        with urlopen(f"http://127.0.0.1:{server.admin_port}/commands/cons") as answer:
            assert sum(each["session_id"] != 0 for each in json.load(answer)["connections"]) == 9
        with urlopen(f"http://127.0.0.1:{server.admin_port}/sessions") as answer:
            listed = {each["id"]: each for each in json.load(answer)["sessions"]}
        assert all(listed[each]["address"] and listed[each]["member"] == 1 for each in sessions)
        assert metrics(server.admin_port)['request_duration_seconds_count{kind="read"}'] >= 18
        kazoos[0].delete("/shared")
        assert [events.get(timeout=DEADLINE_S).type for _ in kazoos] == ["DELETED"] * 9
    wait_for_spread(server.admin_port, 0)
    assert word(server.port, "srst") == "Server stats reset.\n"
    assert "Received: 1\n" in word(server.port, "srvr")


def test_an_event_comes_before_the_answer_to_a_ping_that_follows_the_write(server):
    def ask(client, xid, op, record=b""):
        client.sendall(struct.pack(">iii", 8 + len(record), xid, op) + record)

    def next_xid(client):
        (length,) = struct.unpack(">i", receive(client, 4))
        return struct.unpack_from(">i", receive(client, length))[0]

    with ExitStack() as stack:
        sessions = [stack.enter_context(open_session(server.port)[0]) for _ in range(6)]
        assert all(wait_for_spread(server.admin_port, 6))
        root = struct.pack(">i", 1) + b"/"
        for writer, watcher in list(permutations(sessions, 2)) * 5:
            ask(watcher, 1, Op.GET_DATA, root + b"\1")
            assert next_xid(watcher) == 1
            ask(writer, 2, Op.SET_DATA, root + struct.pack(">ii", 0, -1))
            assert next_xid(writer) == 2
            ask(watcher, -2, Op.PING)
            assert [next_xid(watcher), next_xid(watcher)] == [-1, -2]


def test_a_session_that_resumes_at_the_same_port_loses_its_old_connection(server):
    assert_a_resume_closes_the_old_connection(server.port)


def test_tls_and_the_audit_log_work_in_every_process(server, pki):
    pem = str(pki.issue("app").pem)
    options = {"use_ssl": True, "ca": str(pki.ca), "certfile": pem, "keyfile": pem}
    with clients(f"127.0.0.1:{server.tls_port}", 9, **options) as kazoos:
        assert all(wait_for_spread(server.admin_port, 9))
        for number, client in enumerate(kazoos):
            client.create(f"/audited-{number}", ephemeral=True)
        context = ssl.create_default_context(cafile=pki.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(pem)
        for _ in range(4):
            secure = context.wrap_socket(connect(server.tls_port), server_hostname="127.0.0.1")
            secure.sendall(b"srvr")
            assert "Mode: standalone\n" in answer_of(secure)
    wait_for_spread(server.admin_port, 0)
    audit = (server.log_path.parent / "audit.log").read_text()
    assert len(re.findall(r"CN=app\t.*operation=create\tznode=/audited", audit)) == 9
    assert len(re.findall(r"operation=ephemeral.*znode=/audited", audit)) == 9
    assert audit.count("serverStart") == 1


def test_every_process_follows_a_change_of_the_sasl_users(server):
    def logs_in(password):
        login = {"mechanism": "DIGEST-MD5", "username": "app", "password": password}
        try:
            with clients(server.address, 6, sasl_options=login) as kazoos:
                return all(client.exists("/") for client in kazoos) and all(wait_for_spread(server.admin_port, 6))
        except AuthFailedError:
            return False

    wait_until(lambda: logs_in("first"))
    path = server.log_path.with_name("member.toml")
    path.write_text(path.read_text().replace('"first"', '"second"'))
    wait_until(lambda: "reloaded" in server.log_path.read_text())
    wait_for_spread(server.admin_port, 0)
    wait_until(lambda: logs_in("second"))


@pytest.mark.skipif(sys.platform != "linux", reason="needs 127.0.0.2")
def test_every_process_takes_the_operator_token(server):
    token = (server.data_dir / "operator-token").read_text().strip()
    with clients(server.address, 3) as made:
        assert wait_for_spread(server.admin_port, 3) == [1, 1, 1]
        made[0].create("/by-token", b"v", [make_acl("sasl", "nobody", all=True)])
        for client in made:
            client.add_auth("operator", token)
            assert client.get("/by-token")[0] == b"v"
        for client in made:
            with pytest.raises(AuthFailedError):
                client.add_auth("operator", "0" * len(token))


def test_every_process_reads_the_proxy_header(server):
    with ExitStack() as stack:
        for number in range(9):
            client = socket.create_connection(("127.0.0.1", server.port), source_address=("127.0.0.2", 0))
            stack.enter_context(client).sendall(b"PROXY TCP4 192.0.2.%d 127.0.0.1 4000 2181\r\n" % number)
        assert all(wait_for_spread(server.admin_port, 9))
        assert word(server.port, "cons").count(" /192.0.2.") == 9


def test_a_second_server_cannot_share_the_port(server, tmp_path):
    second = ServerProcess(tmp_path, "[client]\nworkers = 1", server.port)
    with pytest.raises(RuntimeError, match="Address already in use"):
        second.start()


def test_every_kind_of_listener_is_shared(tmp_path, pki):
    admin_port, ssl_port, log_path = free_port(), free_port(), tmp_path / "log"
    with ExitStack() as stack:
        unix_path = stack.enter_context(tempfile.TemporaryDirectory(dir="/tmp")) + "/socket"
        activated = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        activated.setblocking(False)
        endpoints = [
            "tcp:0:interface=localhost",
            f"unix:{unix_path}",
            "systemd:domain=INET:index=0",
            f"ssl:{ssl_port}:interface=127.0.0.1:privateKey={pki.issue('endpoint').pem}",
        ]
        as_systemd = f"import os; os.dup2({activated.fileno()}, 3); os.environ['LISTEN_PID'] = str(os.getpid()); "
        process = subprocess.Popen(
            [
                *(sys.executable, "-c", as_systemd + TWISTD, "-n", "--pidfile=", f"--logfile={log_path}", "znoded"),
                *(f"--client={each}" for each in endpoints),
                *("--workers=2", f"--admin=tcp:{admin_port}:interface=127.0.0.1"),
            ],
            cwd=tmp_path,
            env={"PYTHONPATH": str(ROOT), "LISTEN_FDS": "1", "LISTEN_FDNAMES": "clients"},
            pass_fds=[activated.fileno()],
        )
        stack.callback(process.wait, DEADLINE_S)
        stack.callback(process.terminate)
        wait_until(lambda: log_path.exists() and log_path.read_text().count("serving clients") == 2)
        chosen_port = int(re.search(r"clientPort=(\d+)", word(unix_path, "conf"))[1])
        addresses = [chosen_port, unix_path, activated.getsockname(), ssl_port]
        if log_path.read_text().count(f"starting on {chosen_port}") == 2:
            addresses.append(("::1", chosen_port))
        context = ssl.create_default_context(cafile=pki.ca)
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        for address in addresses:
            wait_for_workers(admin_port, 2)
            wait_for_spread(admin_port, 0)
            opened = [connect(address) for _ in range(15)]
            if address == ssl_port:
                opened = [context.wrap_socket(each, server_hostname="127.0.0.1") for each in opened]
            assert all(wait_for_spread(admin_port, 15)), address
            for client in opened:
                client.sendall(b"isro")
                assert answer_of(client) == "rw"
    assert "Traceback" not in log_path.read_text()
    assert not Path(unix_path).exists()


def test_members_and_a_proxy_with_workers(tmp_path):
    toml = f"[client]\nworkers = 1\ndrain_ms = 0\n[tree]\nreconfig = true\n[auth]\n{SUPER}\n"
    with ExitStack() as stack:
        cell = stack.enter_context(CellProcesses(tmp_path, lambda _number: toml))
        proxy = ProxyProcess(tmp_path / "proxy", cell.peer_addresses, "[client]\nworkers = 1\ndrain_ms = 0\n")
        stack.enter_context(proxy)
        leader = cell.leader()
        follower = next(member for member in cell if member is not leader)
        for server, mode in (leader, "leader"), (follower, "follower"), (proxy, "observer"):
            wait_for_workers(server.admin_port, 1)
            with clients(server.address, 6, auth_data=[("digest", "super:test")]) as kazoos:
                assert all(wait_for_spread(server.admin_port, 6))
                assert {server.mode() for _ in range(4)} == {mode}
                for client in kazoos:
                    assert client.get("/zookeeper/config")[0].count(b"server.") == (0 if server is proxy else 3)
                for client in kazoos[:2] if server is follower else ():
                    line = f"server.9=127.0.0.1:{free_port()}:{free_port()}:observer;127.0.0.1:{free_port()}"
                    assert b"server.9=" in client.reconfig(line, None, None)[0]
                    assert b"server.9=" not in client.reconfig(None, "9", None)[0]
            assert_a_resume_closes_the_old_connection(server.port)
        wait_for_spread(follower.admin_port, 0)
        with clients(follower.address, 4) as kazoos:
            assert all(wait_for_spread(follower.admin_port, 4))
            sessions = [client.client_id for client in kazoos]
            leader.kill()
            for client in kazoos:
                client.retry(client.create, "/after-", sequence=True)
            assert [client.client_id for client in kazoos] == sessions
    assert not [server for server in (*cell, proxy) if "Traceback" in server.log_path.read_text()]


def test_the_workers_of_a_proxy_with_several_cells_route_as_it_does(tmp_path):
    with Tier(tmp_path, client="drain_ms = 100\nworkers = 1") as tier:
        tier.start(tier.east, tier.west, tier.proxy)
        tier.onboard(tier.west, "billing")
        for name, cell in ("east", tier.east), ("west", tier.west):
            with clients(cell.address, 1) as (client,):
                client.create("/cell", name.encode())
        for name, port in ("east", tier.proxy.port), ("west", tier.west_port), ("west", tier.billing_port):
            wait_until(lambda name=name: metrics(tier.proxy.admin_port).get(f'workers_serving{{cell="{name}"}}'))
            with clients(f"127.0.0.1:{port}", 8) as kazoos:
                assert {client.get("/cell")[0] for client in kazoos} == {name.encode()}
                sessions = {f"0x{client.client_id[0]:x}" for client in kazoos}
                assert all(sessions <= set(re.findall(r"sid=(\w+)", word(port, "cons"))) for _ in range(3))
                assert metrics(tier.proxy.admin_port)[f'worker_connections{{cell="{name}",worker="1"}}'] > 0
        tier.west.kill()
        wait_until(lambda: "cell west is not served" in tier.log())
        with clients(tier.proxy.address, 8) as kazoos:
            word(tier.proxy.port, "srvr")
            assert metrics(tier.proxy.admin_port)['worker_connections{cell="east",worker="1"}'] > 0
    assert "Traceback" not in tier.log()
    assert "restarting" not in tier.log()
    assert "did not stop" not in tier.log()
