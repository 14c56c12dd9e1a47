"""`znoded cp` and `mv`: what they report and refuse, and sequence counters."""

from unittest.mock import ANY

import pytest

from tests.cli.in_memory import WRITES
from tests.cli.running import Znoded
from tests.cli.scene import ANN, BOB, facts
from znoded.cli.znodes import copying
from znoded.jute.ops import Op

SOURCE = {"/a": "1", "/a/b": "2", "/a/b/c": "3", "/a/d": "4", "/a/e": "5"}
COPY = {"/to" + path[2:]: value for path, value in SOURCE.items()}


def test_cp_counts_each_znode_once(scene):
    scene.put(SOURCE | {"/to": "old", "/to/b": ("old", "ann"), "/to/d": ("4", "ann"), "/to/other": ("", "bob")})
    scene.client.create("/a/lock", ephemeral=True)
    was, command = scene.state(), ("cp", "-r", "/a", "/to", "--overwrite", "--widen-acls", *ANN)
    report, warned = {"created": 2, "overwritten": 3, "atomic": False, "skipped_ephemeral": 1}, ["1"]
    assert (scene.run(*command, "-n"), scene.state()) == ((0, report | {"undo": None, "dry_run": True}, warned), was)
    assert (scene.run(*command), scene.state()) == ((0, report | {"undo": ANY, "dry_run": False}, warned), was | COPY)
    assert (scene.undo(*ANN).status, scene.state()) == (0, was)
    scene.run("cp", "/a/e", "/new")
    assert (scene.printed, scene.state()["/new"]) == ([], "5")


def test_mv_counts_each_znode_once(scene):
    scene.put(was := SOURCE | {"/to": "old", "/to/d": "4"})
    command, report = ("mv", "/a", "/to", "--overwrite"), {"created": 3, "overwritten": 1, "deleted": 5, "atomic": True}
    assert (scene.run(*command, "-n"), scene.state()) == ((0, report | {"undo": None, "dry_run": True}, []), was)
    assert (scene.run(*command), scene.state()) == ((0, report | {"undo": ANY, "dry_run": False}, []), COPY)
    assert scene.printed[0][5].startswith("1."), "the checksums of open values need no private file"


def test_a_single_znode_may_be_copied_within_its_subtree(scene):
    scene.put(was := SOURCE | {"/a/hidden": ("", "bob")})
    assert scene.refusal("cp", "/a", "/a/new") == ["/a"]
    assert scene.znoded("cp", "/a", "/new", "-r", "--no-children").status == 2
    done = scene.znoded("cp", "/a", "/a/new", "--no-children")
    assert (done.out, facts(done.err), scene.counter("/a/new")) == ("", [], 0)
    scene.znoded.ok("cp", "/a/d", "/a", "--overwrite")
    assert scene.state() == was | {"/a/new": "1", "/a": "4"}


@pytest.mark.parametrize("command", [("cp", "-r"), ("mv",)])
def test_a_refusal_names_its_znodes(scene, command):
    scene.server.is_zookeeper = True
    scene.put(SOURCE | {"/hidden/b": ("", "bob"), "/hidden/d": ("", "bob"), "/closed": ("", "all:r")})
    scene.client.create("/lock/b", ephemeral=True, makepath=True)
    for source, target, expected in [
        ("/a/b", "/a", ["/a/b /a"]),
        ("/a", "/a/b", ["/a /a/b"]),
        ("/closde", "/to", ["/closde /closed"]),
        ("/hidden", "/to", ["/hidden/b", "/hidden/d", "2"]),
        ("/a", "/hidden", ["/hidden/b"]),
        ("/a", "/hidden/d", ["/hidden/d"]),
        ("/lock/b", "/to", ["/lock/b"]),
        ("/a", "/lock", ["/lock/b"]),
        ("/a", "/lock/b/x/y", ["/lock/b"]),
    ]:
        assert scene.run(*command, source, target, "--overwrite", "-n") == (1, None, expected)
    done = scene.run(*command, "/a", "/closed/x", "--widen-acls", "-n")
    assert (done.status, done.err) == (command[0] == "cp", ["/closed"])
    assert scene.refusal(command[0], "/a", "/a", "--overwrite") == ["/a /a"]


def test_a_dry_run_of_mv_succeeds_where_the_server_ignores_acls(memory_network):
    znoded = Znoded(memory_network.start(**{"auth.skip_acl": True}).address)
    znoded.ok("create", "/closed", "--acl", "world:anyone:r")
    znoded.ok("create", "/closed/a")
    for flags in ["-n"], []:
        assert znoded.json("mv", "/closed/a", "/closed/b", *flags)["deleted"] == 1


def test_counters_are_kept_up_to_a_limit_or_given_up_when_asked(scene, monkeypatch):
    scene.server.is_zookeeper = True
    scene.advance("/a/near", 3)
    scene.advance("/a", 4)
    assert scene.refusal("cp", "-r", "/a", "/b", "--max-sequence-steps", 3) == ["/b 4 4"]
    assert scene.run("cp", "-r", "/a", "/b", "--max-sequence-steps", 3, "--allow-sequence-reuse").err == ["/b 4"]
    scene.run("cp", "/a/near", "/leaf")
    assert [scene.counter(path) for path in ("/b", "/b/near", "/leaf")] == [1, 3, 3]
    monkeypatch.setattr(copying, "MAX_SEQUENCE_STEPS", 3)
    assert scene.refusal("mv", "/a", "/c") == ["/a 7"]
    scene.run("mv", "/a", "/c", "--allow-sequence-reuse")
    scene.run("mv", "/b", "/d")
    assert [scene.counter(path) for path in ("/c", "/c/near", "/d/near")] == [1, 0, 3]
    scene.undo()
    assert scene.counter("/b/near") == 3


def test_mv_sets_no_acl_and_brings_back_no_vanished_container(scene):
    scene.container("/a")
    scene.put({"/b": ("", "all bob")})
    assert scene.refusal("mv", "/a", "/b", "--overwrite") == ["/b"]
    scene.server.before(Op.MULTI, lambda: scene.delete("/a"))
    assert (scene.run("mv", "/a", "/c").status, list(scene.state())) == (1, ["/b"])


def test_no_parent_is_created_below_an_acl_that_is_hidden(scene):
    scene.put({"/a": ("1", "bob"), "/p": ("", "ann bob:c")})
    assert scene.refusal("cp", "/a", "/p/x/y/a", *BOB) == ["/p/x"]


def test_a_new_copy_that_stops_prints_no_undo(scene):
    scene.put({"/a": ("", "all:r"), "/a/b": ""})
    scene.server.before(Op.SET_ACL, KeyboardInterrupt)
    assert (scene.run("cp", "-r", "/a", "/x/to", *ANN), scene.printed) == ((130, None, ["3 0 0 0", "1 /x/to", ""]), [])
    scene.server.before(WRITES, lambda: scene.put({"/taken": ""}))
    assert scene.run("cp", "/a/b", "/taken") == (1, None, ["/taken"])


def test_password_hashes_come_from_the_port_that_shows_them(scene):
    scene.put({"/own": ("", "ann:r"), "/added": ("", "bob all:r")})
    scene.znoded.ok("cp", "/own", "/a", *ANN)
    scene.run("mv", "/added", "/b", "--add-auth", BOB[1])
    assert [scene.state()[path] for path in ("/a", "/b")] == [("", "ann:r"), ("", "bob all:r")]
    assert scene.printed[0][0] == "apply", "a revert could not read that ACL"


def test_a_copy_is_of_one_revision_or_else_of_the_present(scene):
    scene.put({"/a": "old"})
    scene.server.before("/znode", lambda: scene.put({"/a": "new"}))
    scene.znoded.ok("cp", "/a", "/b")
    scene.server.refuse("/znode", 500, times=1)
    scene.run("mv", "/a", "/c")
    assert (scene.state(), scene.printed[0][0]) == ({"/b": "old", "/c": "new"}, "apply")


def test_an_acl_that_no_password_matches_is_not_passed_on(scene):
    scene.put({"/a": ("1", "bob"), "/p": ("", "ann?")})
    assert scene.refusal("cp", "/a", "/p/new/a", "--data-dir", scene.server.data_dir) == ["/p/new"]
