"""What `find`, `cp`, `mv` and `apply` do on any server. A test class inherits these and supplies `hosts`."""

import json
import os
import shlex
import tempfile
from unittest.mock import patch

import pytest
from kazoo.exceptions import ConnectionLoss
from kazoo.security import OPEN_ACL_UNSAFE, make_acl, make_digest_acl

from tests.cli.znodes.tree_commands import ANN, ONLY_ANN, Chrooted
from znoded.cli.subtree.change import Change
from znoded.cli.subtree.writer import Writer

READ_ONLY = [make_acl("world", "anyone", read=True)]


def state(client, top, path=""):
    """The value and the ACL of each znode, by its path below `top`."""
    found = {path: (client.get(top + path)[0], client.get_acls(top + path)[0])}
    for name in client.get_children(top + path):
        found |= state(client, top, f"{path}/{name}")
    return found


def write_files(directory, files):
    for name, content in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_bytes(content)
    return directory


def meanwhile(owner, name, action):
    """Run `action` just before a step of a command."""
    real = getattr(owner, name)
    return patch.object(owner, name, lambda *arguments, **options: (action(), real(*arguments, **options))[1])


def undo(znoded, command, *options):
    return znoded.ok(*shlex.split(command)[1:], *options, stdin=b"y\n")


class SubtreeCommands(Chrooted):
    @pytest.fixture(autouse=True)
    def temporary_files(self, tmp_path_factory, monkeypatch):
        monkeypatch.setattr(tempfile, "tempdir", str(tmp_path_factory.mktemp("undo")))

    @pytest.fixture
    def original(self, client):
        client.create("/a/binary", bytes(range(256)), makepath=True)
        client.create("/a/secret", None, ONLY_ANN)
        client.create("/a/secret/é x", b"s", READ_ONLY)
        client.delete(client.create("/a/n-", sequence=True))
        return state(client, "/a")

    def test_find_combines_its_tests(self, znoded, client):
        client.create("/a/db.conf", b"\xff\nhost = caf\xc3\xa9\n", makepath=True)
        client.create("/a-b", None)
        client.create("/a/me", ephemeral=True)
        assert znoded.ok("find").split() == ["/", "/a", "/a/db.conf", "/a/me", "/a-b"]
        assert znoded.ok("find", "/", "--name", "*.conf", "--value", "^host = caf.$") == "/a/db.conf\n"
        assert znoded.ok("find", "/", "--empty").split() == ["/a/me", "/a-b"]
        assert znoded.ok("find", "/", "--older-than", "1h") == ""
        assert znoded.json("find", "/a", "--ephemeral", "--older-than", "1ms") == {
            "paths": ["/a/me"],
            "read": 3,
            "denied": [],
        }
        assert "no such znode" in znoded.fails("find", "/missing")
        for wrong in ("--value", "("), ("--older-than", "7"), ("--name", "a/b"), ("--delete",):
            assert znoded("find", "/", *wrong).status == 2

    def test_find_names_what_it_cannot_read(self, znoded, original):
        for test in (), ("--value", "s"):
            done = znoded("find", "/a", "--json", *test)
            assert (done.status, json.loads(done.out)["denied"]) == (1, ["/a/secret"])
            assert "/a/secret: permission denied" in done.err
            assert "1 znode could not be read" in done.err
        assert "/a/secret/é x" in znoded.ok("find", "/a", *ANN)

    def test_find_deletes_no_holder_and_nothing_that_changed(self, znoded, client):
        kept = ["again", "guarded", "held", "set", "used", "valued"]
        for name in "idle", *kept, "guarded/x":
            client.create(f"/l/{name}", b"v" * (name == "valued"), makepath=True)
        client.set_acls("/l/guarded", READ_ONLY)
        client.create("/l/held/holder", ephemeral=True)

        def others():
            client.set("/l/set", b"")
            client.delete(client.create("/l/used/holder"))
            client.delete("/l/again")
            client.create("/l/again")

        with meanwhile(Writer, "run", others):
            done = znoded("find", "/l", "--empty", "--delete")
        assert (done.status, done.out, sorted(client.get_children("/l"))) == (1, "/l/idle\n", kept)
        assert "/l/guarded/x: permission denied" in done.err
        assert "kept 4 znodes" in done.err
        assert znoded.json("find", "/l", "--ephemeral", "--delete")["deleted"] == ["/l/held/holder"]

    def test_cp_keeps_values_acls_and_counters(self, znoded, client, original):
        client.create("/a/me", ephemeral=True)
        client.set_acls("/a", READ_ONLY)
        assert "1 znode cannot be read; nothing was changed" in znoded("cp", "-r", "/a", "/x/b").err
        assert znoded.json("cp", "-r", "/a", "/x/b", *ANN)["skipped_ephemeral"] == 1
        assert state(client, "/x/b") == original | {"": (b"", READ_ONLY)}
        stat = client.exists("/x/b")
        assert stat.cversion + stat.numChildren == 2 * 4
        client.create("/hashed", acl=[*ONLY_ANN, *READ_ONLY])
        assert "password hashes" in znoded.fails("cp", "/hashed", "/c")
        assert "-r copies them" in znoded.fails("cp", "/a", "/d")
        znoded.ok("cp", "/a", "/d", "--no-children")
        assert (client.exists("/c"), client.get_children("/d")) == (None, [])

    def test_cp_and_mv_overwrite_only_when_asked(self, znoded, client, original):
        client.create("/b/binary", b"old", makepath=True)
        client.create("/b/other")
        was = state(client, "/b")
        for command in ("cp", "-r"), ("mv",):
            assert "/b exists already" in znoded.fails(*command, "/a", "/b", *ANN)
            assert "overlap" in znoded.fails(*command, "/a", "/a/inside", *ANN)
            assert "value\t/b/binary" in znoded.ok(*command, "/a", "/b", "--overwrite", "-n", *ANN)
        assert state(client, "/b") == was
        undo(znoded, znoded.json("cp", "-r", "/a", "/b", "--overwrite", *ANN)["undo"], *ANN)
        assert state(client, "/b") == was
        znoded.ok("mv", "/a", "/b", "--overwrite", *ANN)
        assert state(client, "/b") == was | original

    def test_mv_is_one_transaction(self, znoded, client, original):
        znoded.ok("mv", "/a", "/ab/c", *ANN)
        assert (state(client, "/ab/c"), client.exists("/a")) == (original, None)
        assert {client.exists(f"/ab/c{path}").czxid for path in original} == {client.exists("/").pzxid}
        assert client.create("/ab/c/n-", sequence=True) == "/ab/c/n-0000000003"

    def test_mv_refuses_what_is_no_multi(self, znoded, client, original):
        assert "cannot be read" in znoded("mv", "/a", "/b").err
        client.create("/a/me", ephemeral=True)
        assert "/a/me is ephemeral" in znoded.fails("mv", "/a", "/b", *ANN)
        client.delete("/a/me")
        for change in lambda: client.create("/a/late"), lambda: client.set("/a/late", bytes(600_000)):
            with meanwhile(Writer, "_send_all", change):
                done = znoded("mv", "/a", "/b", *ANN)
            assert (done.status, "by another client" in done.err, "nothing to undo" in done.err) == (1, True, True)
        client.set("/a", bytes(600_000))
        assert "too large for one multi" in znoded.fails("mv", "/a", "/b", *ANN)
        client.set("/a", bytes(440_000))
        client.set_acls("/a/secret", [make_digest_acl("ann", "pw", read=True, delete=True, admin=True)])
        assert "a multi cannot" in znoded.fails("mv", "/a", "/b", *ANN)
        assert client.get_children("/") == ["a"]
        client.set_acls("/a/secret", ONLY_ANN)
        assert znoded.json("mv", "/a", "/b", *ANN)["deleted"] == 5

    def test_mv_notices_that_an_unanswered_multi_was_applied(self, znoded, client, original):
        with patch("znoded.cli.subtree.writer.decode_results", side_effect=ConnectionLoss):
            znoded.ok("mv", "/a", "/b", *ANN)
        assert (state(client, "/b"), client.exists("/a")) == (original, None)

    def test_apply_writes_the_difference_at_once_and_can_be_undone(self, znoded, client, tmp_path):
        client.create("/a", b"own value", ONLY_ANN)
        for name, value in {"same": b"1", "text": b"one\ntwo\n", "old": b"", "live": b""}.items():
            client.create(f"/a/{name}", value)
        client.create("/a/live/me", ephemeral=True)
        files = {"same": b"1", "text": b"one\n2\x1b\n", "new/.env": b"\0\xff\r\n", ".git/HEAD": b"", "new/.git": b""}
        was, command = state(client, "/a"), ("apply", "/a", write_files(tmp_path, files), *ANN)
        shown = znoded(*command, "--dry-run")
        assert "-two\n+2\\x1b\n" in shown.out
        assert ("delete\t" in shown.out, "--prune would delete" in shown.err, state(client, "/a")) == (False, True, was)
        done = znoded.json(*command, "--prune")
        changed = {
            "/text": (files["text"], OPEN_ACL_UNSAFE),
            "/new": (b"", ONLY_ANN),
            "/new/.env": (b"\0\xff\r\n", ONLY_ANN),
        }
        assert state(client, "/a") == {path: each for path, each in was.items() if path != "/old"} | changed
        assert {client.exists(f"/a{path}").mzxid for path in changed} == {client.exists("/a").pzxid}
        assert (done["atomic"], client.exists("/a/same").version) == (True, 0)
        assert "nothing to do" in znoded.ok(*command, "--prune")
        undo(znoded, done["undo"], *ANN)
        assert state(client, "/a") == was

    def test_apply_takes_a_dump_with_its_acls(self, znoded, client, original):
        dump = znoded("dump", "/a", *ANN).raw
        first = znoded.json("apply", "/x/b", "-", *ANN, stdin=dump)
        client.set_acls("/x/b/secret", OPEN_ACL_UNSAFE)
        assert not znoded.json("apply", "/x/b", "-", *ANN, stdin=dump)["atomic"]
        assert state(client, "/x/b") == original
        assert not znoded.json("apply", "/x/b", "-", *ANN, stdin=dump)["changed"]
        undo(znoded, first["undo"], *ANN)
        assert client.exists("/x") is None
        assert "cut short" in znoded.fails("apply", "/a", "-", "--prune", stdin=dump[:-5])

    def test_an_undo_from_a_file_exposes_nothing_and_spares_the_writes_of_others(self, znoded, client, tmp_path):
        client.create("/a/state/offset", b"1", makepath=True)
        client.create("/a/secret", b"s", [*ONLY_ANN, make_digest_acl("bob", "pw", read=True)])
        bob = "--auth", "digest:bob:pw"
        done = znoded.json("apply", "/a", write_files(tmp_path, {"new/f": b""}), "--delete", "/a/secret", *bob)
        assert sorted(client.get_children("/a")) == ["new", "state"]
        client.set("/a/state/offset", b"2")
        client.create("/a/job")
        undo(znoded, done["undo"], "--narrow-acls", *bob)
        assert sorted(client.get_children("/a")) == ["job", "secret", "state"]
        assert (client.get("/a/state/offset")[0], znoded.ok("get", "/a/secret", *bob)) == (b"2", "s")
        assert "permission denied" in znoded.fails("get", "/a/secret")

    def test_a_dry_run_finds_what_the_server_would_refuse(self, znoded, client, tmp_path):
        client.create("/me", ephemeral=True)
        write_files(tmp_path, {"account-0000060000": b""})
        assert "cannot have children" in znoded.fails("apply", "/me/a", tmp_path, "-n")
        assert "no valid id" in znoded.fails("apply", "/a", tmp_path, "-n", "--acl", "ip:nonsense:r")
        assert znoded.json("apply", "/a", tmp_path, "-n", "--acl", "ip:10.0.0.0/8:r")["counter"] == []

    def test_an_empty_source_prunes_only_when_asked(self, znoded, client, tmp_path):
        client.create("/a/b", makepath=True)
        write_files(tmp_path, {".git/HEAD": b"x", "directory/.gitkeep": b""})
        dump = b'{"format": "znoded-dump", "version": 1, "root": "/", "znodes": [{"path": "/"}]}'
        for source in tmp_path, "-":
            assert "--allow-empty" in znoded.fails("apply", "/a", source, "--prune", stdin=dump)
        for source in tmp_path / "missing", "":
            assert "No such file" in znoded.fails("apply", "/a", source, "--prune")
        assert client.get_children("/a") == ["b"]
        znoded.ok("apply", "/a", "-", "--prune", "--allow-empty", stdin=dump)
        assert client.get_children("/a") == []

    def test_apply_follows_only_links_within_the_directory(self, znoded, client, tmp_path):
        source = write_files(tmp_path, {"in-not": b"secret", "in/d/f": b"1", "in/.git/config": b"token"}) / "in"
        link = source / "link"
        causes = {
            "../in-not": "link out",
            "..": "link out",
            ".git/config": "into .git",
            ".": "contains it; nothing was changed; --exclude",
            "link": "Too many",
        }
        for target, cause in causes.items():
            link.symlink_to(target)
            assert cause in znoded.fails("apply", "/a", source)
            link.unlink()
        os.mkfifo(link)
        assert "nor a directory; nothing was changed; --exclude" in znoded.fails("apply", "/a", source)
        error = znoded.fails("apply", "/a", write_files(tmp_path / "names", {"a\nb": b""}))
        assert "control characters and emoji; nothing was changed; rename it" in error
        link.unlink()
        link.symlink_to("d")
        (tmp_path / "current").symlink_to("in")
        znoded.ok("apply", "/a", tmp_path / "current")
        assert client.get("/a/link/f")[0] == b"1"

    def test_apply_and_what_it_may_not_read(self, znoded, client, original, tmp_path):
        write_files(tmp_path, {"binary": b"1"})
        assert "--skip-denied" in znoded("apply", "/a", tmp_path, "--prune").err
        assert znoded.json("apply", "/a", tmp_path)["denied"] == ["/a/secret"]
        client.set_acls("/a", [*ONLY_ANN, make_digest_acl("bob", "pw", read=True, create=True)])
        write_files(tmp_path, {"secret/x": b"", "new/f": b""})
        command = "apply", "/a", tmp_path, "--skip-denied", "--auth", "digest:bob:pw"
        assert "give --acl" in znoded(*command).err
        assert znoded.json(*command, "--acl", "auth::cdrwa,world:anyone:r")["atomic"]
        assert {each.id.id for each in client.get_acls("/a/new/f")[0]} == {"bob:x", "anyone"}

    def test_apply_of_more_than_a_multi(self, znoded, client, tmp_path):
        write_files(tmp_path, {"a": bytes(700_000), "b": bytes(700_000), "c": bytes(1_100_000)})
        assert "/a/c: its request of" in znoded.fails("apply", "/a", tmp_path)
        assert client.exists("/a") is None
        (tmp_path / "c").unlink()
        assert "in several steps" in znoded.ok("apply", "/a", tmp_path)
        write_files(tmp_path, {"a": b"a" * 700_000, "b": b"b" * 700_000})
        with meanwhile(Change, "write", lambda: client.set("/a/b", b"theirs")):
            done = znoded("apply", "/a", tmp_path)
        assert (done.status, "repeat the command" in done.err, client.get("/a/b")[0]) == (1, True, b"theirs")
        assert len(znoded.json("apply", "/a", tmp_path)["value"]) == 1
