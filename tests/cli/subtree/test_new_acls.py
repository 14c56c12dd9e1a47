"""No command makes a znode or a value more open than its source and its surroundings, unless it is asked to."""

from unittest.mock import Mock

import pytest

from tests.admin.harness import SUPER
from tests.cli.running import Znoded, connected
from tests.cli.scene import ANN, BOB, dump, entries, short
from znoded.jute.ops import Op

pytestmark = pytest.mark.tier("ci")


WIDEN, NARROW = "--widen-acls", "--narrow-acls"
#: Each command makes /v/p/new.
CREATORS = ["create -p /v/p/new", "set --create /v/p/new 1", "load /v/p/new", "load /v/p/new --no-acl"]
#: Each command gives /to the value and ACL of /from.
OVERWRITERS = ["cp /from /to --overwrite", "load /to --overwrite", "apply /to -"]


def acls(scene):
    return {path: each[1] if isinstance(each, tuple) else "all" for path, each in scene.state().items()}


@pytest.mark.parametrize("command", [*CREATORS, "apply /v/p/new -"])
def test_new_znodes_get_the_acl_above_or_are_refused_if_it_is_hidden(scene, command):
    words, file = command.split(), dump({"/": "1"})
    for hidden in "bob:c ann", "bob:cr ann":
        scene.put({"/v": ("", hidden)})
        assert "--acl" in scene.znoded.fails(*words, *BOB, stdin=file)
        assert list(scene.state()) == ["/v"]
    for above in "ann bob:r", "all":
        scene.put({"/v": ("", above)})
        assert scene.run(*words, *ANN, stdin=file).err == []
        assert acls(scene) == dict.fromkeys(("/v", "/v/p", "/v/p/new"), above)
        scene.delete("/v")


@pytest.mark.parametrize("command", CREATORS)
@pytest.mark.parametrize("chroot", ["/top", "/top/a", "/top/a/b"])
def test_a_chroot_hides_no_acl(scene, command, chroot):
    scene.put({"/top": ("", "ann")})
    Znoded(scene.hosts + chroot).ok(*command.split(), *ANN, stdin=dump({"/": ""}))
    assert (set(acls(scene).values()), f"{chroot}/v/p/new" in scene.state()) == ({"ann"}, True)


def test_the_acl_of_create_is_for_the_znode_alone(scene):
    scene.put({"/v": ("", "ann bob:c")})
    scene.znoded.ok("create", "-s", "/v/n-", *ANN)
    scene.znoded.ok("create", "-p", "/v/p/given", "--acl", *entries("all"), *ANN)
    assert scene.refusal("create", "/v/own", *BOB) == ["/v/own"]
    assert scene.refusal("create", "-p", "/v/q/own", "--acl", *entries("bob"), *BOB) == ["/chroot/v/q"]
    scene.znoded.ok("create", "-p", "/v/own", "--acl", *entries("bob"), *BOB)
    inherited = dict.fromkeys(("/v", "/v/n-0000000000", "/v/p"), "ann bob:c")
    assert acls(scene) == inherited | {"/v/p/given": "all", "/v/own": "bob"}


@pytest.mark.parametrize("command", [*CREATORS, "apply /v/p/new -"])
@pytest.mark.parametrize(("above", "expected"), [("all:cr", "all:cr bob"), ("bob:cr", "bob:cr bob"), ("all:crw",) * 2])
def test_a_creator_is_added_to_an_acl_that_would_lock_it_out_or_else_refused(scene, command, above, expected):
    words, file = command.split(), dump({"/": "1"})
    scene.put({"/v": ("", above)})
    if above == "all:cr":
        assert "has no login" in scene.znoded.fails(*words, stdin=file)
        assert list(scene.state()) == ["/v"]
    scene.znoded.ok(*words, *BOB, stdin=file)
    assert acls(scene) == {"/v": above, "/v/p": expected, "/v/p/new": expected}


@pytest.mark.parametrize("command", ["load /v/a", "apply /v/a -", "cp -r /from /v/a", "mv /from /v/a"])
@pytest.mark.parametrize(
    ("above", "options", "expected"),
    [
        ("all", [], "all, all, ann all:r, all"),
        ("ann", [], None),
        ("ann", [NARROW], "ann, ann, ann all:r, all"),
        ("ann", [WIDEN], "all, all, ann all:r, all"),
    ],
)
def test_an_open_source_goes_below_a_protected_znode_only_with_a_flag(scene, command, above, options, expected):
    source = {"/": ("", "all"), "/a": ("", "all"), "/b": ("", "ann all:r"), "/b/open": ("", "all")}
    scene.put({"/v": ("", above)} | {f"/from{path}".rstrip("/"): each for path, each in source.items()})
    for dry_run in ["-n"], []:
        done = scene.znoded(*command.split(), *options, *dry_run, *ANN, stdin=dump(source))
        assert (done.status, NARROW in done.err, WIDEN in done.err) == (
            int(not expected),
            not expected,
            not expected or NARROW in options,
        )
    assert [each for path, each in acls(scene).items() if "/v/" in path] == (expected.split(", ") if expected else [])


def test_the_right_to_delete_an_ephemeral_is_enough_to_use_it(scene, monkeypatch):
    scene.put({"/v": ("", "all:cdr")})
    monkeypatch.setattr("znoded.cli.znodes.writing.warn", Mock(side_effect=KeyboardInterrupt))
    assert scene.znoded("create", "-p", "/v/p/new").status == 1
    assert scene.znoded("create", "-p", "-e", "/v/p/new").out == "/v/p/new\n"
    assert acls(scene)["/v/p"] == "all:cdr"


def test_a_narrowed_copy_grants_no_more_than_its_source(scene):
    scene.put({"/v": ("", "ann bob"), "/from": ("", "all:rw")})
    scene.znoded.ok("cp", "/from", "/v/a", NARROW, *ANN)
    assert acls(scene)["/v/a"] == "ann:rw bob:rw"


def test_a_move_onto_a_stricter_znode_locks_nobody_out_unasked(scene):
    scene.put({"/from": ("new", "ann bob"), "/to": ("old", "ann")})
    assert scene.refusal("mv", "/from", "/to", "--overwrite", *ANN) == ["/to"]
    scene.znoded.ok("mv", "/from", "/to", "--overwrite", NARROW, *ANN)
    assert scene.state() == {"/to": ("new", "ann")}


@pytest.mark.parametrize("command", OVERWRITERS)
@pytest.mark.parametrize(("child", "options"), [("ann", []), ("all", [WIDEN])])
def test_an_overwritten_znode_is_not_protected_above_a_child_that_stays_open(scene, command, child, options):
    scene.put({"/from": ("new", "ann"), "/to": "old", "/to/child": ""})
    words, file = [*command.split(), *ANN], dump({"/": ("new", "ann")})
    assert scene.refusal(*words, stdin=file) == ["/to /to/child"]
    scene.put({"/to/child": ("", child)})
    scene.znoded.ok(*words, *options, stdin=file)
    assert acls(scene) == {"/from": "ann", "/to": "ann", "/to/child": child}


def test_only_one_answer_is_taken(scene):
    assert scene.znoded("cp", "/a", "/b", WIDEN, NARROW).status == 2


@pytest.mark.parametrize("option", ["--overwrite", "--skip-existing"])
def test_a_restore_is_exact_where_the_tree_is_as_the_dump_says(scene, option):
    file = dump({"/": ("", "ann bob:r"), "/open": ("", "all")})
    scene.put({"/a": ("", "ann")})
    assert scene.refusal("load", "/a", option, *ANN, stdin=file) == ["/a/open"]
    scene.put({"/a": ("", "ann bob:r")})
    scene.znoded.ok("load", "/a", option, *ANN, stdin=file)
    assert acls(scene) == {"/a": "ann bob:r", "/a/open": "all"}


@pytest.mark.parametrize(("flag", "expected"), [(WIDEN, "all"), (NARROW, "ann")])
def test_a_revert_removes_a_protection_only_with_a_flag(scene, flag, expected):
    then = scene.put({"/a": "old", "/a/gone": "old"})
    scene.delete("/a/gone")
    scene.put({"/a": ("new", "ann")})
    for path in "/a", "/a/gone":
        assert scene.refusal("revert", path, "--to", then, "-y", *ANN) == [path]
    scene.znoded.ok("revert", "/a", "--to", then, "-y", flag, *ANN)
    assert acls(scene) == {"/a": expected, "/a/gone": expected}
    assert scene.znoded.ok("get", "/a", *ANN) == "old"


@pytest.mark.parametrize("options", [[], ["--deleted-only"]])
def test_a_revert_needs_no_flag_where_the_parent_was_protected_already(scene, options):
    then = scene.put(was := {"/a": ("", "ann"), "/a/open": "1"})
    scene.delete("/a/open")
    scene.znoded.ok("revert", "/a/open", "--to", then, "-y", *options, *ANN)
    assert scene.state() == was


def test_a_load_with_the_needed_rights_sets_no_acl(scene):
    scene.put({"/v": ("", "ann")})
    scene.server.before(Op.SET_ACL, AssertionError)
    scene.znoded.ok("load", "/v/a", *ANN, stdin=dump({"/b/c": {"next_sequence": 2}}))
    assert (scene.counter("/v/a/b/c"), scene.server.sent(Op.SET_ACL)) == (2, [])


@pytest.mark.parametrize("command", OVERWRITERS)
@pytest.mark.parametrize(
    ("source", "target", "expected"),
    [
        ("ann", "all", "ann"),
        ("all", "ann", "ann"),
        ("ann bob:w", "ann", "ann"),
        ("ann all:r", "ann bob", "ann bob"),
        ("ann bob:w", "ann all:r", None),
        ("ann bob:r", "ann eve:r", None),
    ],
)
def test_overwriting_exposes_neither_the_znode_nor_the_value(scene, command, source, target, expected):
    scene.put({"/from": ("new", source), "/to": ("old", target)})
    words, file = [*command.split(), *ANN], dump({"/": ("new", source)})
    named = [] if expected == source else ["/to"]
    assert scene.run(*words, "-n", stdin=file).err == named
    done = scene.znoded(*words, stdin=file)
    assert (done.status, WIDEN in done.err) == (int(not expected), bool(named))
    assert scene.state()["/to"] == (("new", expected) if expected else ("old", target))
    scene.znoded.ok(*words, NARROW, stdin=file)
    assert scene.state()["/to"] == ("new", expected or "ann")
    scene.znoded.ok(*words, WIDEN, stdin=file)
    assert scene.state()["/to"] == scene.state()["/from"]


def test_load_takes_an_unreadable_acl_neither_for_closed_nor_for_open(scene):
    scene.put({"/a": ("old", "ann bob:w")})
    assert scene.refusal("load", "/a", "--overwrite", *BOB, stdin=dump({"/": ("secret", "bob")})) == ["/a"]
    scene.znoded.ok("load", "/a", "--overwrite", *BOB, stdin=dump({"/": ("new", "all")}))
    assert scene.state() == {"/a": ("new", "ann bob:w")}


def test_a_tenant_without_roles_is_protected_as_the_root(memory_server):
    znoded = Znoded(memory_server.address)
    znoded.environment["ZNODED_AUTH"] = f"digest:{SUPER}"
    assert znoded("tenant", "set", "early").err == ""
    znoded.ok("acl", "/", *entries("all:r"))
    assert "ACL of /" in znoded("tenant", "set", "limits").err
    znoded.ok("tenant", "set", "roles", "--grant", "writer", "ip:127.0.0.1")
    with connected(memory_server.address) as client:
        assert [short(client.get_acls(each)[0]) for each in ("/early", "/limits", "/roles")] == ["all", "all:r", "all"]
