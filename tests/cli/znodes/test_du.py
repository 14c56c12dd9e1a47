"""`znoded du` through the admin listener and through a client port."""

import pytest
from kazoo.security import make_acl

from tests.cli.connection.tap import Tap
from tests.cli.running import Znoded, connected
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN
from tests.support.server_process import ServerProcess, free_port
from znoded.cli.connection.servers import Server
from znoded.cli.znodes import du


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with (
        ServerProcess(tmp_path_factory.mktemp("du"), 'auth.sasl_users.bob = "secret"') as process,
        connected(process.address, auth_data=[("digest", "ann:pw")]) as client,
    ):
        client.create("/app/big/é [b]", bytes(3000), makepath=True)
        client.create("/app/big-2", None, ephemeral=True)
        client.create("/app/secret", b"12345", acl=ONLY_ANN)
        client.create("/app/secret/inner", b"1")
        client.create("/local")
        client.create("/local/by-address", b"123", acl=[make_acl("ip", "127.0.0.1", all=True)])
        process.revision = client.last_zxid
        yield process


@pytest.mark.parametrize("chroot", ["", "/app"])
@pytest.mark.parametrize("options", [(), ANN, ("-d", 5, *ANN), ("-d", 0), ("-d", 2, "-n", 2, "--sort", "ephemerals")])
def test_the_server_a_client_and_the_history_give_the_same(server, monkeypatch, chroot, options):
    arguments = ("du", "/" if chroot else "/app", "--json", *options)
    both = Znoded(server.address + chroot, server.admin_port)
    hosts = Znoded(server.address + chroot)
    with monkeypatch.context() as patch:
        patch.setattr(Server, "admin_urls", lambda _: iter(()))  # as with ZooKeeper
        walked = hosts(*arguments)
    assert both(*arguments, "--at", server.revision) == walked
    monkeypatch.delattr(du, "_walked")
    assert both(*arguments) == hosts(*arguments) == walked
    assert walked.status == (ANN[1] not in options)


def test_what_only_a_client_port_allows_is_counted_there(server):
    assert Znoded(server.address, server.admin_port).json("du", "/local")["bytes"] == 3
    assert Znoded(server.address, server.admin_port).json("du", "/local/by-address")["bytes"] == 3
    only_admin = Znoded(admin_port=server.admin_port)
    assert only_admin.fails("du", "/local").startswith("/local/by-address: permission denied")
    assert only_admin.json("du", "/local", "--data-dir", server.data_dir)["bytes"] == 3
    assert only_admin.fails("du", "/absent") == "/absent: no such znode\n"


def test_without_an_answer_from_the_admin_listener_only_given_hosts_are_used(server, monkeypatch):
    monkeypatch.setattr(Server, "admin_urls", lambda _: iter(()))
    closed = free_port()
    done = Znoded(server.address, closed)("du", "/local")
    assert (done.status, done.out.splitlines()[-1], "counting through --hosts" in done.err) == (
        0,
        "2\t3\t0\t/local",
        True,
    )
    assert "does not answer" in Znoded(admin_port=closed).fails("du", "/local")


def test_the_listener_of_another_cluster_is_not_believed(server, start_server):
    other = start_server("")
    done = Znoded(other.address, server.admin_port)("du", "/app")
    assert (done.status, "another cluster" in done.err, "no such znode" in done.err) == (1, True, True)


def test_a_listener_that_the_user_did_not_name_gets_no_sasl_password(server, monkeypatch):
    with Tap(server.admin_port) as listener:
        monkeypatch.setattr(Server, "admin_urls", lambda _: iter([f"http://{listener.address}"]))
        assert Znoded(server.address).json("du", "/app/big", "--auth", "sasl:bob:secret")["bytes"] == 3000
    assert (b"/znode/sizes" in listener.sent, b"Authorization" in listener.sent) == (True, False)
