"""What the tree commands do on any server. A test class inherits these and supplies the fixture `hosts`."""

import json
import signal
import threading
from contextlib import contextmanager
from itertools import islice

import pytest
from kazoo.protocol.connection import _CONNECTION_DROP
from kazoo.security import make_acl, make_digest_acl

from tests.cli.running import Znoded, connected
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree.dump_format import parse_dump
from znoded.cli.znodes.watch import Watcher

ANN = ("--auth", "digest:ann:pw")
ONLY_ANN = [make_digest_acl("ann", "pw", all=True)]


@contextmanager
def disconnected(client):
    """Drop a client's connection, and let it reconnect after the block."""
    is_down, may_return = threading.Event(), threading.Event()
    client.add_listener(lambda _state: is_down.set() or may_return.wait())
    client._call(_CONNECTION_DROP, None)
    is_down.wait()
    try:
        yield
    finally:
        may_return.set()


class Chrooted:
    @pytest.fixture
    def chrooted(self, hosts, request):
        """Each test has a chroot of its own."""
        with connected(hosts) as client:
            return hosts + client.create("/test-", sequence=True)

    @pytest.fixture
    def znoded(self, chrooted):
        return Znoded(chrooted)

    @pytest.fixture
    def client(self, chrooted):
        with connected(chrooted, auth_data=[("digest", "ann:pw")]) as client:
            yield client


class TreeCommands(Chrooted):
    def test_values_are_exact_in_a_pipe_and_harmless_on_a_terminal(self, znoded, client):
        binary = bytes(range(256))
        assert znoded.ok("create", "-p", "/a/b", "-", stdin=binary) == "/a/b\n"
        assert znoded("get", "/a/b").raw == binary
        assert "value_base64" in znoded.json("get", "/a/b")
        assert znoded.ok("get", "/a/b", terminal=True).startswith("00000000  00 01")
        znoded.ok("set", "/a/b", "--", "-\x1b[2J[red]é")
        assert znoded.ok("get", "/a/b", terminal=True) == "-\\x1b[2J[red]é\n"
        znoded.ok("set", "/a/b", "--null")
        assert (client.get("/a/b")[0], znoded.json("get", "/a/b")["value"]) == (None, None)
        assert "version is 2," in znoded.fails("set", "/a/b", "x", "--version", 0)
        assert "give a VALUE" in znoded.fails("set", "/a/b")

    def test_names_stay_text(self, znoded, client):
        for name in "-r", "[bold]x", "a\u202eb":
            client.create(f"/n/{name}", makepath=True)
        assert znoded.ok("ls", "/n/") == "-r\n[bold]x\na\u202eb\n"
        assert znoded.json("ls", "/n") == ["-r", "[bold]x", "a\u202eb"]
        assert znoded.ok("tree", "/n", terminal=True) == "/n\n├── -r\n├── [bold]x\n└── a\\u202eb\n"
        assert znoded.ok("ls", "-l", "/n", terminal=True).splitlines()[2].startswith("[bold]x   0")
        assert znoded.ok("tree", "--depth", 1) == "/\n/n\n"
        assert "/a\\nb" in znoded.fails("create", "/a\nb")

    def test_du(self, znoded, client):
        client.create("/d/big/a\u202eb", bytes(2048), makepath=True)
        for name in "x", "y", "z":
            client.create(f"/d/many/{name}", b"1", ephemeral=True, makepath=True)
        client.create("/d/secret", b"12345", acl=ONLY_ANN)
        assert (
            znoded.ok("du", "/d", *ANN) == "2\t2048\t0\t/d/big\n1\t5\t0\t/d/secret\n4\t3\t3\t/d/many\n8\t2056\t3\t/d\n"
        )
        assert znoded.ok("du", "/d/big", terminal=True).splitlines() == [
            "ZNODES  BYTES    EPHEMERALS  PATH",
            "1       2.0 KiB  0           /d/big/a\\u202eb",
            "2       2.0 KiB  0           /d/big  (total)",
        ]
        found = znoded.json("du", "--depth", 2, "--sort", "znodes", "-n", 2, *ANN)
        assert ([row["path"] for row in found["children"]], found["omitted"]) == (["/d", "/d/many"], 2)
        client.create("/d/secret/inner", b"1")
        done = znoded("du", "/d")
        assert (done.status, done.out.splitlines()[-1]) == (1, "7\t2051\t3\t/d")
        assert (done.err.startswith("/d/secret: permission denied"), done.err.count("\n")) == (True, 1)
        assert "permission denied" in znoded.fails("du", "/d/secret")

    def test_errors_are_one_line(self, znoded):
        for command in "ls", "tree", "get", "stat", "rm", "acl", "locks", "dump", "du":
            assert znoded.fails(command, "/absent") == "/absent: no such znode\n"
        assert "--parents" in znoded.fails("create", "/a/b")
        assert znoded.ok("create", "-ps", "/q/") == "/q/0000000000\n"
        assert "has children" in znoded.fails("rm", "/q")
        assert "refusing" in znoded.fails("rm", "-r", "/")
        assert "not a znode path" in znoded.fails("rm", "-r", "")
        znoded.ok("rm", "-f", "/absent")
        assert znoded.ok("rm", "-rn", "/q") == "/q/0000000000\n/q\n"
        assert znoded.json("rm", "-r", "/", "--everything") == {"deleted": 2}

    def test_a_walk_goes_on_behind_a_denied_znode(self, znoded, client):
        client.create("/w/z", makepath=True)
        client.create("/w/secret", acl=ONLY_ANN)
        client.create("/w/secret/child")
        done = znoded("tree", "/w")
        assert (done.status, done.out) == (1, "/w\n/w/secret\n/w/z\n")
        assert "/w/secret: permission denied" in done.err
        assert "--skip-denied" in znoded.fails("dump", "/w")
        dump = parse_dump(znoded.ok("dump", "/w", "--skip-denied").encode())
        assert (len(dump.entries), dump.denied) == (2, ["/secret"])
        assert "permission denied" in znoded.fails("create", "-p", "/w/secret/a/b")
        assert znoded("rm", "-r", "/w").status == 1
        assert client.get_children("/w") == ["secret"]
        znoded.ok("rm", "-r", "/w", *ANN)

    def test_rm_of_many_children_of_which_one_has_its_own(self, znoded, client):
        with client.transaction() as transaction:
            for path in "/m", *(f"/m/{number}" for number in range(300)), "/m/99/deep":
                transaction.create(path)
        assert len(znoded.json("rm", "-rn", "/m")["would_delete"]) == 302
        assert znoded.json("rm", "-r", "/m") == {"deleted": 302}
        assert client.get_children("/") == []

    def test_acl(self, znoded):
        znoded.ok("create", "-p", "/a/b")
        znoded.ok("acl", "-r", "/a", "auth::cdrwa", "ip:10.0.0.0/8:r", *ANN)
        assert znoded.json("acl", "/a/b", *ANN) == [f"digest:{ONLY_ANN[0].id.id}:cdrwa", "ip:10.0.0.0/8:r"]
        assert "permission denied" in znoded.fails("get", "/a")
        assert "hash" in znoded.fails("acl", "/a", "digest:ann:pw:r", *ANN)

    def test_dump_and_load_round_trip(self, znoded, client, tmp_path):
        client.create("/s/null", None, makepath=True)
        client.create("/s/binary", b"\xff\0")
        client.create("/s/gone", ephemeral=True)
        client.create("/s/q", "é".encode(), acl=[*ONLY_ANN, make_acl("world", "anyone", read=True)])
        for _ in range(4):
            client.delete(client.create("/s/q/item-", sequence=True))
        client.create("/s/q/item-", sequence=True)
        assert "hashes are hidden" in znoded.fails("dump", "/s")
        znoded.ok("dump", "/s", "-o", tmp_path / "dump.json", *ANN)
        assert znoded.json("load", "/x/t", tmp_path / "dump.json")["skipped_ephemeral"] == 1
        client.delete("/s/gone")
        assert znoded.ok("dump", "/x/t", *ANN).replace("/x/t", "/s") == znoded.ok("dump", "/s", *ANN)
        assert client.create("/x/t/q/item-", sequence=True).endswith("0000000005")
        assert "nothing was loaded" in znoded.fails("load", "/x/t", tmp_path / "dump.json")
        client.set("/x/t/binary", b"other")
        znoded.ok("load", "/x/t", "--overwrite", *ANN, stdin=(tmp_path / "dump.json").read_bytes())
        assert client.get("/x/t/binary")[0] == b"\xff\0"

    def test_locks_of_each_recipe(self, znoded, client):
        names = {
            "kazoo": ["z__lock__", "a__lock__"],
            "curator": ["_c_z-lock-", "_c_a-lock-"],
            "ours": ["fenced-z__lock__", "fenced-z__lock__lock-", "fenced-a__lock__", "fenced-a__lock__lock-"],
            "readers": ["z__rlock__", "_c_y-__READ__", "a__lock__", "b__rlock__"],
            "queue": ["entry-"],
        }
        for lock, prefixes in names.items():
            for prefix in prefixes:
                client.create(f"/{lock}/{prefix}", prefix.encode(), ephemeral=True, sequence=True, makepath=True)
        found = {lock["path"]: lock["contenders"] for lock in znoded.json("locks")}
        assert {path: [each["state"] for each in queue] for path, queue in found.items()} == {
            **{path: ["holds", "waits"] for path in ("/kazoo", "/curator", "/ours")},
            "/readers": ["holds", "holds", "waits", "waits"],
        }
        token = client.exists("/kazoo/z__lock__0000000000").czxid
        assert znoded.ok("locks", "/kazoo").startswith(f"/kazoo\tholds\tz__lock__\t{token}\t")

    def test_a_mistyped_path_gets_a_hint(self, znoded, client, chrooted):
        client.create("/app/orders/job-1", makepath=True)
        hint = "; did you mean /app/orders?\n"
        for command in "ls", "tree", "get", "stat", "rm", "rm -r", "acl", "locks", "dump", "du", "set --null":
            assert znoded.fails(*command.split(), "/App/ordres") == f"/App/ordres: no such znode{hint}"
        assert znoded.fails("create", "/app/order/x").endswith(hint)
        assert znoded("rm", "-f", "/app/order") == (0, b"", f"/app/order: no such znode{hint}")
        assert znoded("rm", "-f", "/app/orders/job-2") == (0, b"", "")
        assert f"the chroot {client.chroot}x does not exist" in Znoded(chrooted + "x").fails("ls", "/app")
        client.set_acls("/app", ONLY_ANN)
        assert znoded.fails("get", "/app/order") == "/app/order: no such znode\n"
        assert znoded.fails("get", "/app/order", *ANN).endswith(hint)


class WatchCommands(Chrooted):
    replays_watches = False

    def test_watch_exec_outlives_a_change_that_an_acl_has_hidden(self, chrooted, client, monkeypatch):
        connection, acl = Connection(chrooted, timeout_s=40), client.get_acls("/")[0]
        with connection.open() as watching:
            watcher = Watcher(connection, watching, "/", False)
            watcher.begin()
            next(states := watcher.newest_states(None))
            client.set_acls("/", ONLY_ANN)
            client.set("/", b"hidden")
            client.set_acls("/", acl)
            monkeypatch.setattr("znoded.cli.znodes.watch.REREAD_S", 0)
            assert next(states).value == b"hidden"

    def test_watch_follows_a_subtree_until_interrupted(self, znoded, client):
        with znoded.process("watch", "-r", "/w", "--json") as process:

            def event():
                fields = json.loads(process.stdout.readline())
                return fields["event"], fields["path"], fields.get("value")

            assert event() == ("absent", "/w", None)
            client.create("/w/a", b"1", makepath=True)
            assert [event(), event()] == [("created", "/w", ""), ("created", "/w/a", "1")]
            client.set("/w/a", b"2")
            assert event() == ("changed", "/w/a", "2")
            client.delete("/w", recursive=True)
            assert [event(), event()] == [("deleted", "/w/a", None), ("deleted", "/w", None)]
            process.send_signal(signal.SIGTERM)
            assert (process.wait(60), process.stderr.read().strip()) == (130, "")

    def test_watch_prints_a_burst_in_order_and_no_value_of_another_change(self, znoded, client):
        with znoded.process("watch", "-r", "/", "--json", "--count", 602) as process:
            process.stdout.readline()
            expected = []
            for number in range(200):
                client.create_async("/job", f"new {number}".encode())
                client.set_async("/job", f"done {number}".encode())
                client.delete_async("/job")
                expected += ("created", f"new {number}"), ("changed", f"done {number}"), ("deleted", None)
            with client.transaction() as transaction:
                transaction.create("/job", b"first")
                transaction.set_data("/job", b"last")
            *events, first, last = map(json.loads, process.stdout)
        for event, (kind, value) in zip(events, expected, strict=True):
            assert (event["event"], value if event.get("value_unknown") else event.get("value")) == (kind, value)
            assert kind == "deleted" or {"revision", "value"} <= event.keys()
        assert (first["revision"], first["value"]) == (last["revision"], "last")
        assert (first["value_unknown"], last["value"]) == (True, "last")

    def test_watch_replays_what_it_missed_or_says_that_it_cannot(self, chrooted, client, capsys):
        client.create("/old")
        connection = Connection(chrooted, timeout_s=40)
        with connection.open() as watching:
            watcher = Watcher(connection, watching, "/", True)
            watcher.begin()
            changes = (f"{each.kind} {each.path}" for each in watcher.changes())
            with disconnected(watching):
                client.delete(client.create("/brief"))
                client.delete("/old")
                client.create("/new")
            brief = ["created /brief", "deleted /brief"]
            expected = [*brief * self.replays_watches, "deleted /old", "created /new"]
            assert list(islice(changes, len(expected))) == expected
            client.delete(client.create("/brief"))
            assert list(islice(changes, 2)) == brief
        assert ("changes may be missing" in capsys.readouterr().err) != self.replays_watches
