"""`znoded create`, `set`, `acl` and `edit`."""

import json
import shlex
import sys
from pathlib import Path
from unittest.mock import Mock

import click
import pytest
from kazoo.exceptions import ConnectionDropped, NoNodeError
from kazoo.protocol.states import KeeperState

from tests.cli.in_memory import ALWAYS
from tests.cli.running import Znoded
from tests.cli.scene import ANN, dump, entries, facts
from tests.cli.znodes.user_programs import kept
from znoded.cli.connection.zk_client import Connection
from znoded.cli.znodes import edit, writing
from znoded.jute.ops import Op


@pytest.mark.parametrize("command", ["create", "set"])
def test_a_value_has_exactly_one_source(scene, tmp_path, monkeypatch, command):
    monkeypatch.setattr(writing, "MAX_VALUE_BYTES", 5)
    (file := tmp_path / "value").write_bytes(b"file\n")
    for source, value in ("é", "é".encode()), ("", b""), ("-", b"in"), (f"-f{file}", b"file\n"), ("--null", None):
        scene.put({"/a": "old"}) if command == "set" else scene.delete("/a")
        report = scene.run(command, "/a", source, stdin=b"in").out
        stored, stat = scene.client.get("/a")
        assert (stored, report["path"], report["stat"]["mzxid"]) == (value, "/a", stat.mzxid)
    for sources in ("", "--null"), ("x", f"-f{file}"), ("--null", f"-f{file}"):
        assert scene.refusal(command, "/a", *sources) == [""]
    assert scene.refusal(command, "/a", "-", stdin=b"123456") == ["5"]


def test_create_passes_existing_parents_that_it_could_not_have_created(scene):
    scene.put(old := {"/p": ("", "all:r"), "/p/q": ""})
    assert scene.refusal("create", "/p/q/new/x") == ["/p/q/new/x /chroot/p/q/new"]
    assert scene.refusal("create", "-p", "/p/new/x") == ["/chroot/p/new"]
    assert scene.run("create", "-ps", "/p/q/new/n-", "--acl", *entries("bob")).out["path"] == "/p/q/new/n-0000000000"
    assert scene.state() == old | {"/p/q/new": "", "/p/q/new/n-0000000000": ("", "bob")}


@pytest.mark.parametrize("command", ["create --parents", "set --create"])
@pytest.mark.parametrize("path", ["/", "/a/b"])
def test_a_missing_chroot_of_several_levels_is_created(scene, command, path):
    znoded = Znoded(f"{scene.hosts}/org/search")
    assert "/chroot/org" in znoded.fails("create", path, "1")
    assert znoded.json(*command.split(), path, "1")["stat"]["version"] == 0
    assert {each: value for each, value in scene.state().items() if value} == {f"/org/search{path}".rstrip("/"): "1"}


def test_set_create_stores_the_value_and_protects_new_znodes_as_the_one_above(scene):
    scene.put({"/p": ("", "ann bob:r")})
    for words in ["/p/q/new", "1", *ANN], ["/p", "1", "--create"], ["/p/q", "1", "--create"]:
        assert scene.refusal("set", *words)
    assert scene.refusal("set", "/p", "1", "--create", "--version", 0, *ANN)
    for version, value in enumerate("12"):
        assert scene.run("set", "--create", "/p/q/new", value, *ANN).out["stat"]["version"] == version
        assert scene.state() == {"/p": ("", "ann bob:r"), "/p/q": ("", "ann bob:r"), "/p/q/new": (value, "ann bob:r")}


def test_set_create_does_not_guess_an_acl_that_it_cannot_read(scene):
    for text in "all:c ann", "all:cr ann":
        scene.put({"/p": ("", text)})
        assert scene.refusal("set", "--create", "/p/new", "secret") == ["/chroot/p/new"]
    scene.znoded.ok("create", "/p/new", "secret", "--acl", *entries("ann"))
    assert scene.run("set", "--create", "/p/new", "2", *ANN).status == 0


def test_set_create_wins_a_race_with_a_creator_and_ends_if_the_znode_keeps_vanishing(scene):
    scene.server.before(Op.CREATE, lambda: scene.put({"/a": "theirs"}))
    assert (scene.run("set", "--create", "/a", "mine").status, scene.state()) == (0, {"/a": "mine"})
    scene.server.before(Op.SET_DATA, NoNodeError, times=ALWAYS)
    assert scene.refusal("set", "--create", "/a", "again") == ["/a"]


def test_an_ephemeral_is_held_until_its_session_ends(scene, monkeypatch):
    owners = []

    def expire(_text):
        owners.append(scene.client.exists("/e").ephemeralOwner)
        scene.server.network.sessions[-1].disconnect(KeeperState.EXPIRED_SESSION)

    monkeypatch.setattr(writing, "warn", expire)
    status, report, warnings = scene.run("create", "-e", "/e")
    assert (status, [int(report["stat"]["ephemeral_owner"], 16)], warnings) == (1, owners, ["/e"])


def test_every_change_asks_first_whether_this_cluster_is_meant(scene, monkeypatch):
    revision = scene.put({"/a": ""})
    monkeypatch.setattr(Connection, "before_write", Mock(side_effect=click.ClickException("/not-meant")))
    planned = "cp /a /b", "mv /a /b", "apply /b -"
    others = "create /b", "set /a 1", "edit /a", "rm /a", "load /b", "find /a --delete", "acl /a world:anyone:r"
    monkeypatch.setenv("VISUAL", "false")
    for command in *planned, *others, f"revert /a -y --to {revision - 1}":
        assert scene.refusal(*command.split(), stdin=dump({"/": ""})) == ["/not-meant"]
    scene.server.is_zookeeper = True
    for command in *(f"{each} -n" for each in planned), "find /a", "acl /a":
        scene.znoded.ok(*command.split(), stdin=dump({}))


class TestAcl:
    def test_it_shows_one_znode_or_what_it_may_read_of_a_subtree(self, scene):
        scene.put({"/a": ("", "ann all:r"), "/a/b": "", "/a/hidden": ("", "bob")})
        top, below = entries("ann all:r"), entries("all")
        assert scene.znoded.ok("acl", "/a", *ANN).split() == top
        assert scene.run("acl", "-r", "/a", *ANN) == (1, {"/a": top, "/a/b": below}, ["/a/hidden"])
        assert scene.znoded("acl", "-r", "/a", *ANN).out.split() == ["/a", top[0], "/a", top[1], "/a/b", *below]

    def test_one_znode_is_changed_only_at_its_version_and_only_once(self, scene):
        new, revision = entries("all:ra"), scene.put({"/a/b": ""})
        for options in ["--version=1", *new], ["--version=0"], ["--version=0", "-r", *new], ["--at", revision, *new]:
            assert scene.refusal("acl", "/a", *options)
        assert scene.run("acl", "/a", "--version=0", *new) == (0, {"changed": 1}, [])
        assert scene.refusal("acl", "/a", "--version=0", *entries("all")) == ["/a 1 0"]
        scene.server.before(Op.SET_ACL, ConnectionDropped)
        assert scene.refusal("acl", "/a", *entries("all")) == ["/a"]
        assert (scene.znoded("acl", "/a", *new), scene.state()) == ((0, b"", ""), {"/a": ("", "all:ra"), "/a/b": ""})

    @pytest.mark.parametrize("own", ["all:r", "all:a"], ids=["refused", "unreadable"])
    def test_a_subtree_is_changed_as_far_as_it_may_be(self, scene, own):
        scene.put(was := {"/a": "", "/a/b": ("", own), "/a/b/c": "", "/a/d": "", "/ab": ""})
        scene.server.before(Op.SET_ACL, ConnectionDropped, containing="/a\0")
        assert scene.run("acl", "-r", "/a", *entries("bob")) == (1, {"changed": 3}, ["/a/b"])
        paths = "/a", "/a/d", "/a/b/c" if own == "all:r" else "/a/b"
        assert scene.state() == was | dict.fromkeys(paths, ("", "bob"))

    def test_the_servers_subtree_is_left_out(self, scene):
        assert Znoded(scene.server.address).json("acl", "-r", "/", *entries("bob")) == {"changed": 2}


class TestEdit:
    @pytest.fixture
    def shown(self):
        return []

    @pytest.fixture
    def run(self, scene, monkeypatch, shown):
        """Returns a function that edits /a on a terminal, with an editor that saves some texts in turn."""

        def run(texts, *options, status=0, stdin=b""):
            def editor(command, **_):
                *_, name, file = shlex.split(command)
                shown.append((name, Path(file).read_bytes()))
                Path(file).write_bytes(texts.pop(0))
                sys.stdin.isatty = sys.stderr.isatty = lambda: bool(stdin)
                return status

            monkeypatch.setattr(edit.subprocess, "call", editor)
            scene.put({"/a": "[1]"})
            done = scene.znoded("edit", "/a", *options, stdin=stdin, terminal=True)
            return done, scene.state()["/a"]

        return run

    def test_it_stores_only_a_change(self, scene, run, shown):
        for visual, editor, text, options, stored, is_changed in [
            ("first", "second", b"[2]\n", [], "[2]", True),
            ("", "second", b"[1]\n", [], "[1]", False),
            ("", "", b"[1]\n", ["--keep-newline"], "[1]\n", True),
        ]:
            scene.znoded.environment |= {"VISUAL": visual, "EDITOR": editor}
            scene.delete("/a")
            done, value = run([text], "--json", *options)
            report = json.loads(done.out)
            assert (value, report["path"], shown.pop()) == (stored, "/a", (visual or editor or "vi", b"[1]"))
            assert report["changed"] == report["stat"]["version"] == is_changed
        assert [facts(run([text])[0].err) for text in (b"[1]", b"[2]")] == [["/a"], []]
        assert not list(scene.server.network.directory.glob("znoded-edit-*"))

    def test_it_keeps_what_it_does_not_write(self, scene, run, monkeypatch):
        monkeypatch.setattr(edit, "MAX_VALUE_BYTES", 3)
        scene.server.before(Op.SET_DATA, lambda: scene.put({"/a": "theirs"}))
        scene.server.before(Op.SET_DATA, KeyboardInterrupt, skip=1)
        for text, status, *expected in (
            (b"[2]", 3, 1, "[1]"),
            (b"[22]", 0, 1, "[1]"),
            (b"[2]", 0, 1, "theirs"),
            (b"[2]", 0, 130, "[1]"),
        ):
            done, value = run([text], status=status)
            assert ([done.status, value], kept(done.err)) == (expected, text)
        assert scene.refusal("edit", "/missing") == ["/missing"]

    def test_only_a_person_who_wants_it_is_asked_about_broken_json(self, run):
        for keys, *expected in (b"Y\n", 0, "[2"), (b"n\n", 1, "[1]"), (b"\n", 0, "[3]"), (b"", 1, "[1]"):
            done, value = run([b"[2", b"[3]"], "--ask", stdin=keys)
            assert ([done.status, value], facts(done.err)[0].split()[:3]) == (expected, ["/a", "1", "3"])
        assert run([b"[2"], stdin=b"y\n")[1] == "[1]"
