"""The tree commands on a default znoded."""

import signal

import pytest
from click import ClickException
from kazoo.protocol.states import KeeperState

from tests.cli.running import Znoded, connected
from tests.cli.scene import dump
from tests.cli.znodes.tree_commands import ONLY_ANN, WatchCommands
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded import __version__
from znoded.cli.cluster import cluster_view
from znoded.cli.connection.servers import Server
from znoded.cli.connection.zk_client import Connection
from znoded.testing.certificates import make_certificates


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with ServerProcess(tmp_path_factory.mktemp("commands"), '[auth.sasl_users]\nbob = "secret"\n') as process:
        yield process


@pytest.mark.tier("ci", only=["test_watch_prints_a_burst_in_order_and_no_value_of_another_change"])
class TestOnZnoded(WatchCommands):
    replays_watches = True

    @pytest.fixture
    def hosts(self, server):
        return server.address

    @pytest.mark.tier("ci")
    def test_an_empty_answer_for_a_mistyped_path_gets_a_hint(self, server, chrooted, client):
        znoded, then = Znoded(chrooted, server.admin_port), client.exists("/").czxid
        client.create("/app/orders", makepath=True)
        client.delete(client.create("/app/invoices"))
        of_past = [("history",), ("history", "-r"), ("revert", "-n", "--to", then)]
        for command in *of_past, ("top", "--interval", 0.1):
            done = znoded(*command, "/app/order")
            assert (done.status, "no such znode; did you mean /app/orders?" in done.err) == (0, True)
            assert "no such znode" not in znoded(*command, "/app/orders").err
        for command in of_past:
            assert "did you mean /app/invoices?" in znoded(*command, "/app/invoice").err
        client.set_acls("/app", ONLY_ANN)
        for path in "/app/order", "/app/invoice":
            assert "did you mean" not in znoded("history", path).err

    def test_a_mistyped_tenant_gets_a_hint(self, server):
        znoded, operator = Znoded(server.address), ("--data-dir", server.data_dir)
        assert znoded("tenant", "set", "billing", "--grant", "admin", "sasl:bob", *operator).err == ""
        for command in "show", "remove":
            assert "did you mean /zookeeper/tenants/billing?" in znoded.fails("tenant", command, "biling", *operator)
        assert "billing" not in znoded.fails("tenant", "show", "biling")
        done = znoded("tenant", "set", "biling", *operator)
        assert (done.status, done.err) == (0, "created biling as a new tenant; did you mean billing?\n")
        for name in "billing", "biling":
            znoded.ok("tenant", "remove", name, "--drop-roles", *operator)

    def test_sasl(self, znoded):
        znoded.ok("create", "/b", "x", "--acl", "sasl:bob:cdrwa")
        assert znoded.ok("get", "/b", "--auth", "sasl:bob:secret") == "x"
        assert "authentication failed" in znoded.fails("get", "/b", "--auth", "sasl:bob:wrong")

    def test_a_refused_login_is_named_also_if_kazoo_has_closed_the_client_since(self, server):
        connection = Connection(server.address, "sasl:bob:wrong")

        def get_late():
            with connection.open() as client:
                wait_until(lambda: client.client_state == KeeperState.CLOSED)
                connection.result(client.get_async("/"))

        with pytest.raises(ClickException, match="authentication failed"):
            get_late()

    @pytest.mark.tier("ci")
    def test_an_ephemeral_lasts_until_its_session_is_expired(self, server, chrooted, client):
        znoded = Znoded(chrooted, server.admin_port)
        with znoded.process("create", "-e", "/e") as process:
            assert process.stdout.readline() == "/e\n"
            session = znoded.json("stat", "/e")["ephemeral_owner"]
            assert znoded.json("sessions", session)[0]["ephemerals"] == [f"{client.chroot}/e"]
            assert "credentials are required" in znoded.fails("expire-session", session)
            znoded.ok("expire-session", session, "--data-dir", server.data_dir)
            assert process.wait(60) == 1
        assert client.exists("/e") is None

    @pytest.mark.tier("ci")
    def test_termination_a_closed_pipe_and_completion(self, znoded, client):
        with znoded.process("create", "-e", "/e") as process:
            process.stdout.readline()
            words = {"_ZNODED_COMPLETE": "bash_complete", "COMP_WORDS": "znoded get /", "COMP_CWORD": "2"}
            with znoded.process(**words) as completion:
                assert completion.stdout.read() == "plain,/e\n"
            process.send_signal(signal.SIGTERM)
            assert process.wait(60) == 130
        assert client.exists("/e") is None
        client.create("/large", bytes(500_000))
        with znoded.process("get", "/large") as process:
            process.stdout.close()
            assert process.stderr.read() == ""


def test_a_standalone_server_has_a_status_and_refuses_a_drill(server):
    znoded = Znoded(admin_port=server.admin_port)
    assert znoded.ok("status").startswith("healthy: standalone server")
    assert Znoded(server.address).json("status")["members"][0]["role"] == "standalone"
    assert "no redundancy" in znoded.fails("drill", "--data-dir", server.data_dir)
    assert "needs --probe" in znoded.fails("drill", "--interval", 5)


def test_status_warns_of_backpressure_and_still_succeeds(server, monkeypatch):
    znoded, figures_of = Znoded(server.address), cluster_view.fetch_metrics
    assert znoded.json("status")["backpressure"] is False

    def behind(*arguments):
        figures, changed = figures_of(*arguments), {"backpressure": "1", "log_backlog_bytes": "100000000"}
        assert changed.keys() <= figures.keys()
        return figures | changed

    monkeypatch.setattr(Server, "admin_urls", lambda _: iter(()))
    monkeypatch.setattr(cluster_view, "fetch_metrics", behind)
    assert f"a checkpoint is behind at {server.address} (100.0 MB of 134.2 MB)" in znoded.ok("status")
    assert znoded.json("status")["backpressure"] is True


def test_status_shows_the_release_of_znoded(server):
    assert f"\tznoded {__version__}\t" in Znoded(admin_port=server.admin_port).ok("status")
    assert Znoded(server.address).json("status")["members"][0]["znoded_version"] == __version__


def test_the_list_of_commands_has_whole_summaries():
    assert "report the write gap and whether a session expired." in " ".join(Znoded().ok("--help").split())


@pytest.mark.parametrize("arguments", [("ls", "--timeout"), ("drill", "--max-gap"), ("drill", "--probe", "--interval")])
def test_nan_is_refused_as_a_time(server, arguments):
    done = Znoded(server.address, server.admin_port)(*arguments, "nan")
    assert done.status == 2
    assert "'nan' is not a number" in done.err


def test_a_server_that_is_down():
    address = f"127.0.0.1:{free_port()}"
    assert f"cannot connect to {address}: Connection refused" in Znoded(address).fails("ls")
    assert Znoded(address)("status").status == 1
    assert "does not answer: Connection refused" in Znoded(admin_port=free_port()).fails("status")
    assert "expected HOST:PORT" in Znoded(f"{address}x").fails("ls")


@pytest.mark.tier("ci")
def test_watch_goes_on_after_a_restart(start_server):
    server = start_server()
    znoded = Znoded(server.address)
    znoded.ok("create", "/w", "old")
    with znoded.process("watch", "/w", "--count", 1) as process:
        assert process.stdout.readline().endswith(" exists /w = old\n")
        server.kill()
        server.start()
        znoded.ok("create", "/w/child")
        assert process.stdout.readline().endswith(" created /w/child\n")
        assert process.wait(60) == 0


@pytest.mark.tier("ci")
def test_mutual_tls(start_server, tmp_path):
    files, port = make_certificates(tmp_path), free_port()
    start_server(
        f'[client.tls]\nlisten = ["tcp:{port}:interface=127.0.0.1"]\ncertificate = "{files.server_certificate}"\n'
        f'private_key = "{files.server_key}"\nclient_ca = "{files.ca_certificate}"\n'
    )
    znoded = Znoded(f"127.0.0.1:{port}")
    tls = "--tls-ca", files.ca_certificate, "--tls-cert", files.client_certificate, "--tls-key", files.client_key
    assert znoded.ok("ls", *tls) == "zookeeper\n"
    assert znoded.json("status", *tls)["healthy"]
    assert "CERTIFICATE" in znoded.fails("ls", "--tls")
    assert "cannot load" in znoded.fails("ls", "--tls-ca", tmp_path / "absent")


@pytest.mark.tier("servers")
def test_more_children_than_one_page(server):
    znoded, count = Znoded(server.address, server.admin_port), 10_500
    znodes = {f"/wide/{number}": "" for number in range(count)}
    znoded.ok("load", "/wide", stdin=dump(znodes, root="/wide"))
    with connected(server.address) as client:
        then = client.exists("/wide").pzxid
    assert znoded.json("rm", "-r", "/wide") == {"deleted": count + 1}
    assert len(znoded.json("ls", "/wide", "--at", then)) == count
