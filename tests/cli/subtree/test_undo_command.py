"""The printed undo command, and whether the history has room for it."""

import subprocess
from contextlib import suppress
from unittest.mock import Mock

import click
import pytest

from tests.cli.running import Znoded
from tests.cli.scene import ANN, commands, facts
from tests.cli.subtree.states import AS_ANN, counted, node, state
from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.options import connection_of, given_flags
from znoded.cli.connection.servers import Server
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree import history_limit
from znoded.cli.subtree.footprint import Footprint
from znoded.cli.subtree.history_limit import HistoryLimit
from znoded.cli.subtree.plan import compare, plan_writes
from znoded.cli.subtree.tree_reader import LiveTree, Znode
from znoded.cli.subtree.undo import Undo, command_line, print_command
from znoded.cli.subtree.walk import Walk
from znoded.cli.subtree.writes import Action, Plan, Write

KIB, MIB = 1 << 10, 1 << 20
#: Encoded, with their lengths.
OPEN_ACL_BYTES, ANNS_ACL_BYTES = 27, 54


@pytest.fixture
def with_flags(monkeypatch):
    """Returns a function that makes the connection of a running command."""
    for name in "HOSTS", "ADMIN", "AUTH", "PROFILE":
        monkeypatch.delenv(f"ZNODED_{name}", raising=False)

    def with_flags(**flags):
        given_flags().clear()
        given_flags().update(flags)
        return connection_of(flags)

    with click.Context(click.Command("rm")):
        yield with_flags


def test_a_command_repeats_the_options_but_no_password(with_flags, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "p.toml").write_text("hosts = 'h:1'\ntls = true\nauth = 'kerberos'")
    secret = {"auth": "digest:a:b", "add_auth": ("digest:c:d",), "timeout_s": 3}
    for flags, url, expected in [
        ({"hosts": "h:1", "tls": True, "tls_ca": "ca", **secret}, "u", "--hosts h:1 --tls --tls-ca ca --admin u"),
        ({"hosts": "h:1", "auth": "kerberos", "cluster_id": "aa"}, "", "--cluster-id aa --hosts h:1 --auth kerberos"),
        ({"hosts": "h:1", "admin_urls": "u,v"}, "v", "--hosts h:1 --admin v"),
        ({"admin_urls": "u,v"}, "v", "--admin u,v"),
        ({"admin_urls": "u,v", "tls": True}, "", "--tls"),
        ({"profile": "./p.toml", "tls_ca": "ca"}, "u", "--profile ./p.toml --tls-ca ca"),
    ]:
        assert command_line(with_flags(**flags), ["ls"], url) == f"znoded ls {expected}"
    assert command_line(Connection(profile="p"), []) == "znoded --profile p"
    assert command_line(Connection(), []) == "znoded --hosts 127.0.0.1:2181"


def test_the_cluster_id_is_given_only_if_every_host_shows_it(with_flags):
    connection = with_flags(hosts="h:1,h:2")
    for host, cluster_id in ("h:1", "aa"), ("h:2", ""):
        connection.cluster.add(host, Server(cluster_id))
        assert ("--cluster-id aa" in command_line(connection, [])) == bool(cluster_id)


def test_a_shell_gets_each_argument_back(with_flags):
    line = command_line(with_flags(hosts="h:1"), [path := "/it's $(a) \u202e\x1b7 b"])
    output = subprocess.check_output(["sh", "-c", f'znoded() {{ printf %s "$1"; }}\n{line}'])
    assert (line.isprintable(), output.decode()) == (True, path)


def test_the_heading_says_where_a_left_out_login_goes(with_flags, capsys, monkeypatch):
    monkeypatch.setenv("ZNODED_AUTH", "set")
    for flags in {}, {"auth": "kerberos"}, {"auth": "set"}, {"auth": "typed"}, {"add_auth": "typed"}:
        with_flags(hosts="h:1", **flags)
        for profile, place in (None, "ZNODED_AUTH"), ("p", "--auth"):
            print_command(Connection(profile=profile), "heading", "znoded ls")
            heading, command = capsys.readouterr().err.splitlines()
            assert (heading[:7], place in heading, command) == ("heading", "typed" in flags.values(), "  znoded ls")


def limit_of(limit_bytes, change_bytes, oldest=None, is_proxy=False):
    """Without `limit_bytes` no server tells anything. Without `oldest` the listener answers only once."""
    if limit_bytes is None:
        return HistoryLimit(None, change_bytes)
    answer = {"history_limit_bytes": limit_bytes, "oldest_revision": oldest or 0, "is_proxy": is_proxy}
    listener = Mock(json=Mock(side_effect=[answer, AdminError("down") if oldest is None else answer]))
    return HistoryLimit(listener, change_bytes, Server(history_limit_bytes=77, is_proxy=True))


def test_a_change_needs_room_beside_one_segment_and_one_block(capsys):
    for limit_bytes, free_bytes in (None, 768 * KIB), (2 * MIB, 1664 * KIB), (64 * MIB, 63 * MIB - 128 * KIB):
        assert [limit_of(limit_bytes, free_bytes + more).fits for more in (0, 1)] == [True, False]
        assert [limit_of(limit_bytes, free_bytes // 2 + more).fits_twice for more in (0, 1)] == [True, False]
    assert [limit_of(MIB, MIB + more).is_exceeded for more in (0, 1)] == [False, True]
    for sizes in (3 * MIB, 0), (3 * MIB, 3 * MIB), (3 * MIB, 9 * MIB), (None, MIB), (MIB, MIB, 0, True):
        limit_of(*sizes).warn_if_too_small()
    warnings = capsys.readouterr().err.splitlines()
    assert ([" 3.0 MiB" in each for each in warnings], len(set(warnings))) == ([True, True, False, False], 4)
    for listener in None, Mock(json=Mock(side_effect=AdminError("down"))):
        limit = HistoryLimit(listener, 78, Server(history_limit_bytes=77, is_proxy=True))
        assert (limit.is_exceeded, limit.is_of_proxy, limit.keeps(5, 1)) == (True, True, None)


def test_an_undo_is_promised_only_while_the_history_has_its_revision(with_flags, capsys):
    def printed():
        """Return `!` for a warning, and for a command its listener, after `?` if it is uncertain."""
        words = {"h": lambda line: "?" * (" if " in line), " ": lambda line: "url" if "--admin u" in line else "member"}
        message = capsys.readouterr().err
        found = "".join(words.get(line[0], lambda _: "!")(line) for line in message.splitlines())
        assert ("ZNODED_ADMIN" in message) == ("member" in found)
        return found

    for limit, is_stopped, *expected in [
        (limit_of(MIB, KIB, 50), False, "url", "", True),
        (limit_of(MIB, KIB), False, "url", "", True),
        (limit_of(MIB, KIB, 51), True, "url", "!", False),
        (limit_of(MIB, MIB, 50), False, "!", "url", True),
        (limit_of(None, 2 * MIB), False, "!", "?url", True),
        (limit_of(MIB, 2 * MIB, 50), False, "!", "", False),
        (limit_of(MIB, 2 * MIB, 50), True, "!", "url", True),
        (limit_of(MIB, KIB, 50, True), False, "url", "", True),
        (limit_of(MIB, KIB, 51, True), False, "url", "!?member", True),
        (limit_of(MIB, 2 * MIB, 51, True), False, "!", "?member", True),
    ]:
        limit.warn_if_too_small()
        undo = Undo(
            with_flags(hosts="h:1"),
            Footprint(revision=50, deleted=["/a"]),
            "/a",
            "u",
            limit,
            heading="heading",
        )
        writer = Mock(plan=Plan((Write(Action.DELETE, Znode("/a", None)),)), written={"/a"})
        with suppress(KeyboardInterrupt), undo.around(writer):
            before = printed()
            if is_stopped:
                raise KeyboardInterrupt
        assert [before, printed(), bool(undo.command)] == expected


def test_without_an_answer_of_the_listener_the_client_port_tells_the_limit_and_the_url(memory_network):
    server = memory_network.start(**{"history.bytes": 2 * MIB})
    server.has_admin, znoded = False, Znoded(server.address)
    for options, url in ([], server.admin_url), (["--admin", "127.0.0.1:1"], "127.0.0.1:1"):
        znoded.ok("create", "/a", "-", stdin=bytes(800 * KIB))
        message = znoded("rm", "-r", "/a", "--hosts", server.address, *options).err
        assert (facts(message), commands(message)[0][-1]) == ([], url)


def test_find_counts_only_what_it_deletes_and_a_large_move_is_saved_in_a_file(scene):
    scene.put({"/a/1": "", "/a/2": "", "/a/large": "v" * 30 * KIB})
    scene.server.rewrite("/znode/revision", lambda answer: answer | {"history_limit_bytes": 160 * KIB})
    assert scene.run("find", "/a", "--empty", "--delete").err == []
    (undo,) = commands(Znoded()("mv", "/chroot/a", "/b", "--admin", scene.server.admin_url).err)
    assert (undo[0], undo[-1]) == ("apply", scene.server.admin_url)
    scene.znoded = Znoded(scene.server.address)
    assert len(scene.run("find", "/b", "--delete").err) == 2


def record(path):
    return history_limit.RECORD_BYTES + 2 * len(f"/chroot{path}".encode())


def test_each_write_records_its_znode_before_and_after(monkeypatch):
    def size(then, now):
        difference = counted(compare(state(then), state(now), skip_denied=False))
        tree, plan = LiveTree(Connection("h:1/chroot"), None), plan_writes(difference, AS_ANN, "/")
        return history_limit.revert_bytes(tree, plan, difference)

    for then, now, records, other_bytes in [
        ("123", None, 1, 3 + OPEN_ACL_BYTES),
        (None, node("123", "ann"), 1, 3 + ANNS_ACL_BYTES),
        (node("123", "ann"), "12345", 4, 16 + OPEN_ACL_BYTES),
        (node("123", counter=3), "123", 6, 4),
        (node("123", "bob", counter=1), None, 5, 9 + ANNS_ACL_BYTES + 4),
        ("123", "123", 0, 0),
    ]:
        assert size({"/é": then}, {"/é": now}) == records * record("/é") + other_bytes
    for name, value, blocks in ("BLOCK_CHANGES", 3, 2), ("BLOCK_BYTES", 2 * record("/a"), 3), ("BLOCK_BYTES", 1, 6):
        monkeypatch.setattr(history_limit, name, value)
        assert size({f"/{each}": "" for each in "abcdef"}, {}) == 6 * record("/a") + blocks * OPEN_ACL_BYTES


def test_the_first_znodes_of_a_deletion_stand_for_the_acls_of_the_rest(scene, monkeypatch):
    scene.put({"/a": "12", "/a/b": "345", "/a/c": "", "/a/longer": "6789", "/a/x": "", "/a/y": ("1", "ann")})
    records = record("/a") + 4 * record("/a/b") + record("/a/longer") + 10
    with (connection := Connection(scene.hosts, ANN[1])).open() as client:
        tree = LiveTree(connection, client)
        znodes = [*(znode for znode, _ in Walk(tree, "/a")), Znode("/a/hidden", None)]
        assert history_limit.deletion_bytes(tree, znodes) == records + OPEN_ACL_BYTES + ANNS_ACL_BYTES
        monkeypatch.setattr(history_limit, "BLOCK_CHANGES", 3)
        scene.delete("/a/b")
        assert history_limit.deletion_bytes(tree, znodes) == records + 2 * OPEN_ACL_BYTES
