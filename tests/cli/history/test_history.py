"""`znoded history`, and reading the past with `--at`."""

import pytest

from tests.cli.running import Znoded, connected
from tests.cli.znodes.tree_commands import ANN, ONLY_ANN, Chrooted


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
        assert (others[0][3], others[0][6].split()[0], len(others)) == ("/p/\\u202e5", "anonymous", 7)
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
