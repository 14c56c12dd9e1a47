"""`znoded history`, and reading the past with `--at`."""

import re

import pytest

from tests.cli.history.reverting import forget
from tests.cli.running import Znoded, connected
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN, Chrooted
from znoded.admin.responses.znodes import SUBTREE
from znoded.cli.connection.zk_client import Connection
from znoded.cli.history import history
from znoded.cli.subtree import past_tree
from znoded.cli.subtree.present import read_subtree
from znoded.cli.subtree.tree_reader import Znode


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


class TestInAChroot(Chrooted):
    def test_the_past(self, memory_server, chrooted, client):
        znoded = Znoded(chrooted, memory_server.admin_port)
        client.create("/p/gone", b"old", makepath=True)
        client.create("/p/secret", b"s", acl=ONLY_ANN)
        then, dumped = client.exists("/p/secret").czxid, znoded.ok("dump", "/p", *ANN)
        client.set("/p/gone", b"new")
        client.delete("/p/gone")
        assert znoded.ok("get", "/p/gone", "--at", hex(then)) == "old"
        assert znoded.ok("dump", "/p", "--at", then, *ANN) == dumped
        assert "permission denied" in znoded.fails("get", "/p/secret", "--at", then)
        assert "future" in znoded.fails("ls", "/p", "--at", then + 10**6)
        assert [each["kind"] for each in znoded.json("history", "/p/gone")] == ["deleted", "data_changed", "created"]
        assert "-old\n+new\n" in znoded.ok("history", "/p/gone", "--diff")
        assert "hidden by ACLs" in znoded.fails("history", "/p/secret")
        assert Znoded(chrooted).ok("dump", "/p", "--at", then, *ANN) == dumped

    def test_a_subtrees_changes_and_their_authors(self, memory_server, chrooted):
        znoded, operator = Znoded(chrooted, memory_server.admin_port), ("--data-dir", memory_server.data_dir)
        for number in range(6):
            znoded.ok("create", "--parents", f"/p/\u202e{number}")
        with connected(chrooted) as client:
            client.add_auth("digest", "\x1b[2Jeve:pw")
            client.delete("/p", recursive=True)
        newest, *others = (line.split("\t") for line in znoded.ok("history", "-r", "/p", *operator).splitlines())
        whole = int(newest[0]) - 1
        assert newest[2:6] == ["deleted", "/p", "-", f"7 znodes, all there at revision {whole}"]
        assert newest[6].startswith("digest:\\x1b[2Jeve 127.0.0.1 0x")
        assert (others[0][3], others[0][6].split()[0], len(others)) == ("/p/\u202e5", "anonymous", 7)
        assert len(znoded.json("ls", "/p", "--at", whole)) == 6
        assert len(znoded.json("history", "-r", "/p", "--no-fold")) == 14
        assert "  by digest:" in znoded.ok("history", "-r", "/p", "-n", 1, "--diff", *operator)
        for options in [], ["-r"], ["--diff"], ["--json"]:
            shown = znoded("history", "/p", *options, terminal=True)
            assert ("eve" in shown.out, "only operators" in shown.err) == (False, True)
        assert "--recursive shows the revision" in znoded("history", "/p").err
        assert not znoded("history", "/p/\u202e0").err
        with connected(chrooted) as client:
            client.add_auth("digest", "ann:pw")
            client.create("/e", ephemeral=True)
        assert znoded.json("history", "/e", *operator)[0]["author"] | {"session": None} == {
            "cause": "close",
            "reason": "closed",
            "reason_text": "closed by its client",
            "session": None,
            "logins": ["digest:ann"],
            "address": "127.0.0.1",
        }
        with connected(chrooted) as client:
            for path in [client.create(f"/q/{number}", makepath=True) for number in range(5)]:
                client.delete(path)
        assert "\t/q\t-\t5 znodes below it, all there" in znoded.ok("history", "-r", "/q")
        assert "no such znode" in znoded.fails("ls", "/p", "--at", "now")
        znoded.ok("create", "--parents", "/p" * 40)
        shown = znoded("history", "-r", "/p", terminal=True)
        assert (shown.out.count("\n"), "there are earlier changes" in shown.err) == (41, True)
        assert "the history reaches back to 20" in znoded.fails("ls", "/p", "--at", "2 days ago")
        assert "in the future" in znoded.fails("ls", "/p", "--at", "2999-01-01")
        assert znoded("ls", "/p", "--at", "soon").status == 2


def rows(scene, *arguments, **options):
    return [line.split("\t") for line in scene.znoded.ok("history", *arguments, **options).splitlines()]


def with_changes(**fields):
    return lambda page: page | {"changes": [each | fields for each in page["changes"]]}


def test_each_change_is_shown_once_across_pages(scene, monkeypatch):
    monkeypatch.setattr(history, "PAGE_CHANGES", 2)
    first, *_ = (scene.put({"/a": value}) for value in ("one", "two"))
    scene.clock.sleep(5)
    scene.delete("/a")
    expected = [
        [str(first + 2), "2026-03-01T13:00:05Z", "deleted", "-", "-"],
        [str(first + 1), "2026-03-01T13:00:00Z", "data_changed", "1", "two"],
        [str(first), "2026-03-01T13:00:00Z", "created", "0", "one"],
    ]
    assert (rows(scene, "/a"), len(scene.server.sent("/znode/history"))) == (expected, 2)
    assert rows(scene, "/a", "-n1") == expected[:1]
    *below, top = rows(scene, "/", "-r")
    assert (below, top[3]) == ([[*row[:3], "/a", *row[3:], "-"] for row in expected], "/")
    ends = [each[end] for each in scene.run("history", "/a").out for end in ("current", "previous")]
    versions = [each and (each["value"], each["stat"]["version"]) for each in ends]
    assert versions == [None, ("two", 1), ("two", 1), ("one", 0), ("one", 0), None]
    (heading,), _, removed = rows(scene, "/", "-r", "-n1", "--diff")
    assert (heading.split()[1:], removed) == ([*expected[0][:3], "/a"], ["-two"])


def test_only_a_terminal_gets_a_subtrees_changes_cut(scene, monkeypatch):
    monkeypatch.setattr(history, "TERMINAL_CHANGES", 2)
    for path in "/a", "/a", "/a", "/b", "/b":
        scene.put({path: "value"})
    for words, is_terminal, *expected in [
        ("/a -r", True, 2, True),
        ("/b -r", True, 2, False),
        ("/a -r -n1", True, 1, False),
        ("/a -r --json", True, 3, False),
        ("/a", True, 3, False),
        ("/a -r", False, 3, False),
    ]:
        done = scene.znoded("history", *words.split(), "--data-dir", scene.server.data_dir, terminal=is_terminal)
        assert [done.out.count("digest:super"), bool(done.err)] == expected, words


def test_an_author_is_shown_as_far_as_it_is_known(scene):
    scene.put({"/a": ""})
    known = {"session": "0x7", "logins": ["sasl:a", "sasl:b"], "address": "192.0.2.7"}
    for author, shown in [
        ({"cause": "api", **known}, "sasl:a,sasl:b 192.0.2.7 0x7"),
        ({"cause": "expiry", **known}, "expiry.* 0x7 sasl:a,sasl:b 192.0.2.7"),
        ({"cause": "ttl"}, ".*TTL"),
        ({"cause": "container"}, ".*container"),
        (None, "unknown"),
    ]:
        scene.server.rewrite("/znode/history", with_changes(author=author), times=1)
        assert re.fullmatch(shown, rows(scene, "/a")[0][5])


def test_what_is_not_listed_is_counted_over_all_pages(scene, monkeypatch):
    monkeypatch.setattr(history, "PAGE_CHANGES", 2)
    oldest = scene.put({"/quiet": ""})
    forget(scene.server)
    assert scene.run("history", "/quiet") == (0, [], [f"/quiet {oldest}"])
    assert scene.run("history", "/quiet", "--since", oldest).status == 0
    assert scene.run("history", "/quiet", "--since", oldest - 1).status == 1
    for value in ("", "bob"), "1", "2":
        scene.put({"/hidden": value})
    scene.server.rewrite("/znode/history", lambda page: page | {"omitted": 4})
    assert scene.run("history", "/quiet").status == 1
    assert scene.run("history", "/hidden") == (1, [], ["/hidden 8", "/hidden 3"])
    assert scene.run("history", "/", "-r") == (1, [], ["/"])


def test_the_revision_to_revert_to_is_that_of_the_latest_mass_deletion(scene):
    scene.fill("/q", 6)
    scene.delete("/q")
    assert scene.run("history", "/q", "-r", "--no-fold").err == scene.run("history", "/q", "-r").err == []
    _, newest = (scene.put({"/a": ""}) for _ in range(2))
    scene.server.rewrite("/znode/changes", with_changes(count=2, includes_path=True, all_existed=False))
    assert scene.run("history", "/a", "-r").err == [str(newest - 1)]


def test_a_hint_knows_the_deleted_siblings(scene):
    scene.put(dict.fromkeys(("/app/orders", "/app/invoices", "/app/deep/offers"), ""))
    scene.delete("/app/invoices", "/app/deep/offers")
    for name, hint in ("order", " /app/orders"), ("invoice", " /app/invoices"), ("offer", ""):
        assert scene.run("history", f"/app/{name}").err[1:] == [f"/app/{name}{hint}"]


def test_a_refusal_is_passed_on(scene):
    for route, words in [
        ("/znode/changes", "history -r /"),
        ("/znode/changes", f"revert / -n --deleted-only --to {scene.revision}"),
        ("/znode/revision", "get / --at now"),
        ("/znode", "get / --at now"),
    ]:
        scene.server.refuse(route, 500, times=1)
        assert re.search(f"{scene.server.admin_url}.*500", scene.znoded.fails(*words.split()))
    scene.server.refuse("/znode/subtree", 500)
    assert "500" in scene.znoded.fails("tree", "--at", "now")


def test_the_past_is_read_in_pages(scene, monkeypatch):
    monkeypatch.setattr(past_tree, "PAGE_CHILDREN", 2)
    scene.fill("/a/q", 5)
    then, server = scene.put({"/a/hidden": ("", "bob"), "/a/z": "1"}), scene.server
    live = scene.run("tree", "/a", "-v")
    scene.delete("/a")
    server.refuse("/znode", 503, times=1)
    assert scene.run("tree", "/a", "-v", "--at", then) == live
    assert [len(server.sent(f"/znode{each}")) for each in ("", "/subtree", "/children")] == [2, 1, 0]
    scene.run("tree", "/a", "-d1", "--at", then)
    monkeypatch.setattr("znoded.admin.routes.subtree.PAGE_ZNODES", 3)
    assert scene.run("tree", "/a", "-v", "--at", then) == live
    assert len(server.sent("/znode/subtree")) == 1 + 3


def test_packed_pages_have_what_plain_rows_have(scene):
    scene.put({"/a/hidden": ("h", "bob"), "/a/masked": ("m", "all:r bob"), "/a/own": ("o", "ann"), "/a/é": ""})
    scene.client.create("/a/null", None)
    scene.client.create("/a/session", b"\xff", ephemeral=True)
    scene.container("/a/container")
    connection = Connection(scene.hosts, auth="digest:ann:pw")

    tree = past_tree.PastTree(connection, connection.admin, scene.revision)
    _, *packed = read_subtree(tree, "/a").values()
    rows = {row["path"].removeprefix(connection.chroot): row for row in tree._fetch(SUBTREE, "/a")["znodes"]}
    plain = [Znode(path, None) if "denied" in row else past_tree.znode_of(path, row) for path, row in rows.items()]
    assert (plain, len(packed)) == (packed, 7)
    assert [b"packed=1" in each for each in scene.server.sent("/znode/subtree")] == [True, False]


def test_a_revert_reads_pages_alone_and_finds_what_a_walk_finds(scene, monkeypatch):
    monkeypatch.setattr("znoded.admin.routes.subtree.PAGE_ZNODES", 2)
    then = scene.put({"/a/b/c": "1", "/a/b-c/d": "2", "/a/b.": "3", "/a/hidden/x": "", "/a/hidden": ("", "bob")})
    scene.put({"/a/b/c": "4", "/a/b-c/d": "5", "/a/b.": "6"})
    command = "revert", "/a", "--to", then, "--skip-denied", "-n"
    paged = scene.run(*command).out
    assert ([each["path"] for each in paged["value"]], scene.server.sent("/znode/children")) == (
        ["/a/b/c", "/a/b-c/d", "/a/b."],
        [],
    )
    monkeypatch.setattr(past_tree, "MAX_QUERY_CHARACTERS", 0)
    assert scene.run(*command).out == paged
