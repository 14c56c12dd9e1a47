"""The command line beside dead hosts, broken connections, rates, TLS, logins and a lost quorum."""

import json
import socket
import threading
from contextlib import ExitStack, contextmanager, suppress
from multiprocessing.connection import wait

import pytest
from kazoo.exceptions import AuthFailedError

from tests.cli.running import Znoded, connected
from tests.recipes.proxy import Proxy
from tests.support.cluster_processes import CellProcesses
from tests.support.pki import PASSWORD, Pki
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.admin.routes.changes import MAX_LISTED
from znoded.cli.cluster.status import _latency
from znoded.cli.connection.zk_client import Connection
from znoded.jute.ops import Op
from znoded.status.stats import RequestStats

pytestmark = pytest.mark.tier("ci")


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    return Pki(tmp_path_factory.mktemp("pki"))


@pytest.fixture(scope="module")
def tls_address():
    return f"127.0.0.1:{free_port()}"


@pytest.fixture(scope="module")
def server(tmp_path_factory, pki, tls_address):
    toml = f"""
        [auth.sasl_users]\nbob = "secret"
        [client.tls]\nlisten = ["tcp:{tls_address.split(":")[1]}:interface=127.0.0.1"]\nclient_ca = "{pki.ca}"
        certificate = "{pki.issue("member").pkcs12()}"\npassword = "{PASSWORD}"
    """
    with ServerProcess(tmp_path_factory.mktemp("server"), toml) as process:
        yield process


@pytest.fixture
def znoded(server):
    return Znoded(server.address)


def dump_of(*znodes):
    return json.dumps({"format": "znoded-dump", "version": 1, "root": "/a", "znodes": znodes}).encode()


@contextmanager
def dead_host():
    """With a full backlog, connections are neither accepted nor refused."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as listener, ExitStack() as held:
        for _ in range(3):
            waiting = held.enter_context(socket.socket())
            waiting.setblocking(False)
            waiting.connect_ex(listener.getsockname())
        yield f"127.0.0.1:{listener.getsockname()[1]}"


@contextmanager
def cut_once(server, after_bytes):
    """A relay that drops its connection once, in the middle of the answers."""
    cuts = []

    def relay():
        left = after_bytes
        with suppress(OSError):
            while True:
                with listener.accept()[0] as near, socket.create_connection(("127.0.0.1", server.port)) as far:
                    while data := (source := wait([near, far])[0]).recv(4096):
                        left -= len(data) * (source is far)
                        if left < 0 and not cuts:
                            cuts.append(True)
                            break
                        (near if source is far else far).sendall(data)

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=relay, daemon=True).start()
        yield Znoded(f"127.0.0.1:{listener.getsockname()[1]}")
        listener.shutdown(socket.SHUT_RDWR)
    assert cuts


def test_a_dead_host_does_not_use_up_the_timeout(server):
    with dead_host() as dead:
        connection = Connection(f"{dead},{server.address}", timeout_s=3600)
        with connection.open(connection.session_addresses()) as client:
            assert client.exists("/")
        message = Znoded(f"{dead},127.0.0.1:{free_port()}").fails("ls", "--timeout", 0.5)
    assert f"{dead}: no answer" in message


def test_long_commands_go_on_after_a_lost_connection(server, znoded, monkeypatch):
    wide = dump_of({"path": "/a"}, *({"path": f"/a/{n}", "value": "v"} for n in range(300)))
    with cut_once(server, 9000) as flaky:
        assert flaky.json("load", "/wide", stdin=wide)["created"] == 301
    with cut_once(server, 9000) as flaky, monkeypatch.context() as patched:
        patched.setattr(Connection, "admin_if_found", lambda _: None)  # so that the dump goes through the relay
        assert flaky.ok("dump", "/wide") == znoded.ok("dump", "/wide")
    with cut_once(server, 4000) as flaky:
        flaky.ok("rm", "-r", "/wide")
    assert "wide" not in znoded.json("ls")


@pytest.mark.parametrize("op", [Op.AUTH, Op.CREATE, Op.SET_ACL, Op.MULTI], ids=lambda op: op.name)
def test_a_load_goes_on_after_each_kind_of_lost_answer(server, znoded, op):
    guarded = dump_of({"path": "/a", "acl": ["world:anyone:r"], "next_sequence": 3}, {"path": "/a/b", "value": "v"})
    with Proxy(server.port) as proxy:
        proxy.lose_answer_to(op)
        assert Znoded(proxy.address).json("load", f"/lost-{op.name}/a", stdin=guarded)["created"] == 2
        assert proxy.lost_answer.is_set()
    assert znoded.ok("get", f"/lost-{op.name}/a/b") == "v"
    assert znoded.ok("acl", f"/lost-{op.name}/a") == "world:anyone:r\n"


def test_history_counts_the_changes_that_it_cannot_list(server):
    with connected(server.address) as client:
        multi = client.transaction()
        multi.create("/often")
        for _ in range(MAX_LISTED + 1):
            multi.set_data("/often", b"")
        multi.commit()
    assert "2 changes not shown" in Znoded(server.address, server.admin_port)("history", "/often").err


def test_a_rate_slows_a_load_down_and_does_not_end_it(server, znoded):
    znoded.ok("tenant", "set", "slow", "--writes-per-second", 100, "--data-dir", server.data_dir)
    znoded.ok("load", "/slow/a", "--timeout", 5, stdin=dump_of({"path": "/a", "next_sequence": 330}))
    assert znoded.ok("create", "-s", "/slow/a/n") == "/slow/a/n0000000330\n"


def test_every_counter_survives_a_round_trip(server, znoded):
    with connected(server.address) as client:
        client.create("/old/empty", makepath=True)
        client.create("/old/named/kept", makepath=True)
        for parent in ["/old/empty", "/old/named"] * 3:
            client.delete(client.create(f"{parent}/n", sequence=True))
    dumped = znoded("dump", "/old").raw
    znoded.ok("load", "/new", stdin=dumped)
    assert [znoded.ok("create", "-s", f"/new/{name}/")[-3:] for name in ("empty", "named")] == ["03\n", "04\n"]
    assert "3 behind" in znoded.fails("load", "/other", "--max-sequence-steps", 2, stdin=dumped)


def test_the_operator_token_stands_for_the_superuser(server, znoded, tmp_path):
    token = "--data-dir", server.data_dir
    znoded.ok("create", "/locked", "v", "--acl", "sasl:nobody:r")
    assert "permission denied" in znoded.fails("get", "/locked")
    with znoded.process("watch", "/locked", *token) as watch:
        assert "exists /locked" in watch.stdout.readline()
    znoded.ok("acl", "/locked", "world:anyone:r", *token)
    assert znoded.ok("get", "/locked") == "v"
    assert Znoded(admin_port=server.admin_port).json("tenant", "set", "by-admin", *token)
    assert Znoded(f"127.0.0.1:{free_port()},{server.address}/chroot").json("tenant", "show", "by-admin", *token)
    (tmp_path / "operator-token").write_text("0" * 64)
    assert "refuses the operator token" in znoded.fails("tenant", "remove", "by-admin", "--data-dir", tmp_path)
    with connected(server.address) as client, pytest.raises(AuthFailedError):
        client.add_auth("operator", "")
    (tmp_path / "operator-token").write_text((server.data_dir / "operator-token").read_text(), "utf-8-sig")
    znoded.ok("tenant", "remove", "by-admin", "--data-dir", tmp_path)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_the_same_policy_file_gives_the_same_policy(server, znoded, encoding):
    def set_(text):
        arguments = "tenant", "set", encoding, "--file", "-", "--data-dir", server.data_dir
        return znoded.json(*arguments, stdin=f"{text} \r\n".encode(encoding))

    assert set_('{"max_znodes": 5}') == set_('{"max_znodes": 5}') == {"max_znodes": 5, "max_value_bytes": 65536}
    assert set_('{"max_value_bytes": null}') == set_("{}") == {}


def test_each_form_of_a_client_certificate(server, pki, tls_address, tmp_path):
    znoded, own, password = Znoded(tls_address), pki.issue("app"), tmp_path / "password"
    password.write_text(f"{PASSWORD} \n", "utf-8-sig", newline="\r\n")
    (tmp_path / "ca").write_text(pki.ca.read_text(), "utf-8-sig", newline="\r\n")
    for certificate in own.pem, own.pkcs12(), own.encrypted_pem():
        assert znoded.ok("ls", "--tls-ca", tmp_path / "ca", "--tls-cert", certificate, "--tls-password-file", password)
    assert "password" in znoded.fails("ls", "--tls-cert", own.encrypted_pem())
    assert "no private key" in znoded.fails("ls", "--tls-cert", pki.ca)


def test_only_the_given_ca_is_trusted(server, pki, tls_address, tmp_path, monkeypatch):
    monkeypatch.setenv("SSL_CERT_FILE", str(pki.ca))
    znoded, own = Znoded(tls_address), ("--tls-cert", pki.issue("app").pem)
    assert znoded.ok("ls", *own)
    assert "CERTIFICATE_VERIFY_FAILED" in znoded.fails("ls", *own, "--tls-ca", Pki(tmp_path, "other").ca)


def test_a_mistake_with_tls_is_named(server, pki, tls_address):
    assert "requires TLS" in Znoded(tls_address).fails("ls", "--timeout", 2)
    assert "does not use TLS" in Znoded(server.address).fails("ls", "--timeout", 2, "--tls")
    assert "client certificate" in Znoded(tls_address).fails("ls", "--timeout", 2, "--tls-ca", pki.ca).lower()


def test_several_logins_and_the_kerberos_service(znoded):
    both = "--auth", "sasl:bob:secret", "--add-auth", "digest:ann:pw"
    znoded.ok("create", "/both", "--acl", "auth::cdrwa", *both)
    assert sorted(entry[:8] for entry in znoded.json("acl", "/both", *both)) == ["digest:a", "sasl:bob"]
    logins = Connection(auth="kerberos", kerberos_service="zk")._logins
    assert logins.kazoo_options()["sasl_options"]["service"] == "zk"
    assert "--kerberos-service" in znoded.fails("ls", "--auth", "kerberos:zk")


def test_a_request_that_is_too_large_is_named(znoded):
    assert "too large" in znoded.fails("create", "/large", "-", stdin=bytes(2 << 20))


def test_an_average_is_never_above_the_maximum():
    stats = RequestStats()
    stats.answered(1, 0.4)
    assert stats.latency_avg_ms <= int(stats.latency_max_ms)
    assert _latency({"avg_latency": "0.4321", "max_latency": "0"}) == "0.4/1"


def test_lost_redundancy_and_a_lost_quorum_are_named(tmp_path, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")

    def headline(znoded):
        lines = znoded("status", terminal=True).out.splitlines()
        assert max(map(len, lines), default=0) <= 80
        return " ".join(lines[:2])

    with CellProcesses(tmp_path, lambda _number: "") as cell:
        leader = cell.leader()
        first, second = (member for member in cell if member is not leader)
        by_admin, by_hosts = Znoded(admin_port=leader.admin_port), Znoded(cell.addresses)
        wait_until(lambda: all("tolerates 1 more failure" in headline(each) for each in (by_admin, by_hosts)))
        first.kill()
        wait_until(lambda: all("no redundancy" in headline(each) for each in (by_admin, by_hosts)))
        listed = Znoded(f"{leader.address},{second.address}")
        assert [listed("status", *more).status for more in ([], ["--strict"], ["--admin", leader.admin_url])] == [
            0,
            1,
            1,
        ]
        assert Znoded(f"{leader.address},localhost:{first.port}")("status").status == 1
        second.kill()
        wait_until(lambda: all("no quorum" in headline(each) for each in (by_admin, by_hosts)))
        message = by_hosts.fails("ls", "--timeout", 2)
        assert "no quorum" in message
        assert "TLS" not in message


def test_a_moved_tenant_is_named(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
    toml = '[auth]\nsuper_digest = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="\n'
    with ServerProcess(tmp_path / "a", toml) as source, ServerProcess(tmp_path / "b", toml) as target:
        znoded, login = Znoded(source.address), ("--auth", "digest:super:test")
        znoded.ok("tenant", "set", "team", *login)
        sides = "--from", f"127.0.0.1:{source.admin_port}", "--to", f"127.0.0.1:{target.admin_port}"
        znoded.ok("tenant", "move", "team", *sides, *login)
        for command in "ls", "get", "tree", "dump", "create", "rm", "watch":
            assert "tenant team: moved to" in znoded.fails(command, "/team/x"), command
        assert "moved to" in Znoded(f"{source.address}/team").fails("ls")
