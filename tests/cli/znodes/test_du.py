"""`znoded du` through the admin listener and through a client port."""

import json
import re

import pytest
from kazoo.security import make_acl

from tests.cli.running import Znoded, connected
from tests.cli.scene import facts
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN
from znoded.cli.connection.servers import Server
from znoded.cli.znodes import du


@pytest.fixture
def server(memory_network):
    server = memory_network.start(**{"auth.sasl_users": {"bob": "secret"}})
    with connected(server.address, auth_data=[("digest", "ann:pw")]) as client:
        client.create("/app/big/é [b]", bytes(3000), makepath=True)
        client.create("/app/big-2", None, ephemeral=True)
        client.create("/app/secret", b"12345", acl=ONLY_ANN)
        client.create("/app/secret/inner", b"1")
        client.create("/local")
        client.create("/local/by-address", b"123", acl=[make_acl("ip", "127.0.0.1", all=True)])
        server.revision = client.last_zxid
        yield server


@pytest.mark.parametrize(
    ("chroot", "options"),
    [("", ("-d", 5, *ANN)), ("", ("-d", 0)), ("/app", ANN), ("/app", ("-d", 2, "-n", 2, "--sort", "ephemerals"))],
)
def test_the_server_a_client_and_the_history_give_the_same(server, monkeypatch, chroot, options):
    arguments = ("du", "/" if chroot else "/app", "--json", *options)
    both = Znoded(server.address + chroot, server.admin_port)
    hosts = Znoded(server.address + chroot)
    with monkeypatch.context() as patch:
        patch.setattr(Server, "admin_urls", lambda _: iter(()))  # as with ZooKeeper
        walked = hosts(*arguments)
    assert both(*arguments, "--at", server.revision) == walked
    monkeypatch.delattr(du, "_walk_sizes")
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
    closed = 1
    done = Znoded(server.address, closed)("du", "/local")
    assert (done.status, done.out.splitlines()[-1], "counting through --hosts" in done.err) == (
        0,
        "2\t3\t0\t/local",
        True,
    )
    assert "does not answer" in Znoded(admin_port=closed).fails("du", "/local")


def test_the_listener_of_another_cluster_is_not_believed(server):
    other = server.network.start()
    done = Znoded(other.address, server.admin_port)("du", "/app")
    assert (done.status, "different clusters" in done.err) == (1, True)


def test_a_listener_that_the_user_did_not_name_gets_no_sasl_password(server):
    assert Znoded(server.address).json("du", "/app/big", "--auth", "sasl:bob:secret")["bytes"] == 3000
    assert server.sent("/znode/sizes")
    assert not any(b"Authorization" in body for _, body in server.requests)


def test_progress_is_skipped_and_a_broken_or_refused_count_is_named(server):
    znoded = Znoded(admin_port=server.admin_port)
    assert "/app/secret: permission denied" in znoded.fails("du", "/app/secret")
    server.rewrite("/znode/sizes", lambda report: b'{"progress": 2}\n' * 2 + json.dumps(report).encode())
    assert znoded.json("du", "/app/big")["bytes"] == 3000
    server.clear_hooks()
    for answer, named in [
        (b'{"progress": 2}\n', "cut off"),
        ((429, {"error": "busy"}), "busy"),
    ]:
        server.rewrite("/znode/sizes", lambda _, answer=answer: answer, times=1)
        assert re.search(f"{server.admin_url}.*{named}", znoded.fails("du", "/app"))


def test_what_is_not_listed_is_counted(server, monkeypatch):
    monkeypatch.setattr(du, "TERMINAL_ROWS", 1)
    znoded = Znoded(admin_port=server.admin_port)
    assert facts(znoded("du", "/app", *ANN, terminal=True).err) == [f"2 {du.MAX_ROWS}"]
    assert znoded.json("du", "/app", *ANN, terminal=True)["omitted"] == 0
    server.rewrite("/znode/sizes", lambda report: report | {"denied_count": 4})
    assert facts(znoded("du", "/app").err) == ["/app/secret", "/app 3"]
    assert facts(Znoded(server.address)("du", "/app").err) == ["/app/secret"]


def test_a_terminal_gets_sizes_with_units(server):
    sizes = {0: "0 B", 1023: "1023 B", 1024: "1.0 KiB", 3 << 19: "1.5 MiB", 5 << 30: "5.0 GiB", 1 << 50: "1024.0 TiB"}
    rows = [{"path": "/a", "znodes": 7, "ephemerals": 2, "bytes": each} for each in sizes]
    server.rewrite("/znode/sizes", lambda report: report | {"children": rows})
    lines = Znoded(server.address).ok("du", "/app/big", terminal=True).splitlines()
    assert [" ".join(each.split()) for each in lines[1:-1]] == [f"7 {each} 2 /a" for each in sizes.values()]


def test_at_counts_the_past(scene):
    then = scene.put({"/a/b": "123"})
    scene.put({"/a/c": "45"})
    assert scene.znoded.ok("du", "/a", "--at", then) == "1\t3\t0\t/a/b\n2\t3\t0\t/a\n"
