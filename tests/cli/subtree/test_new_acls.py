"""No command makes a znode or a value more open than its source and its surroundings, unless it is asked to."""

import pytest

from tests.admin.harness import SUPER
from tests.cli.running import Znoded, connected
from tests.cli.scene import ANN, BOB, dump, entries, short
from znoded.cli.connection.zk_client import Connection
from znoded.cli.lock.lock_acl import lock_acl
from znoded.cli.subtree.refusal import Refusal
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.jute.ops import Op

WIDEN = "--widen-acls"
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


@pytest.mark.parametrize("command", ["load /v/a", "apply /v/a -"])
@pytest.mark.parametrize(
    ("above", "options", "expected", "named"),
    [
        ("all", [], "all, ann all:r, all, ann all:r", []),
        ("ann", [], "ann, ann all:r, ann all:r, ann all:r", ["/v/a /v/a/b/open"]),
        ("ann", [WIDEN], "all, ann all:r, all, ann all:r", ["/v/a /v/a/b/open"]),
    ],
)
def test_the_open_acl_of_a_dump_yields_to_a_protected_znode_above(scene, command, above, options, expected, named):
    scene.put({"/v": ("", above)})
    file = dump({"/": ("", "all"), "/b": ("", "ann all:r"), "/b/open": ("", "all"), "/b/plain": ""})
    for dry_run in ["-n"], []:
        assert scene.run(*command.split(), *options, *dry_run, *ANN, stdin=file).err == named
    assert list(acls(scene).values()) == [above, *expected.split(", ")]


@pytest.mark.parametrize("option", ["--overwrite", "--skip-existing"])
@pytest.mark.parametrize(("present", "expected"), [("ann bob:r", "all"), ("ann", "ann")])
def test_a_restore_is_exact_where_the_tree_is_as_the_dump_says(scene, option, present, expected):
    scene.put({"/a": ("", present)})
    scene.znoded.ok("load", "/a", option, *ANN, stdin=dump({"/": ("", "ann bob:r"), "/open": ("", "all")}))
    assert acls(scene) == {"/a": present, "/a/open": expected}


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
    for options in [], [WIDEN]:
        assert scene.run(*words, *options, "-n", stdin=file).err == named
    done = scene.znoded(*words, stdin=file)
    assert (done.status, WIDEN in done.err) == (int(not expected), bool(named))
    assert scene.state()["/to"] == (("new", expected) if expected else ("old", target))
    scene.znoded.ok(*words, WIDEN, stdin=file)
    assert scene.state()["/to"] == scene.state()["/from"]


def test_load_takes_an_unreadable_acl_neither_for_closed_nor_for_open(scene):
    scene.put({"/a": ("old", "ann bob:w")})
    assert scene.refusal("load", "/a", "--overwrite", *BOB, stdin=dump({"/": ("secret", "bob")})) == ["/a"]
    scene.znoded.ok("load", "/a", "--overwrite", *BOB, stdin=dump({"/": ("new", "all")}))
    assert scene.state() == {"/a": ("new", "ann bob:w")}


@pytest.mark.parametrize(
    ("above", "path", "expected"),
    [
        ("all", "/v/p/lock", "all"),
        ("ann bob", "/v/p/lock", "ann bob"),
        ("ann bob", "/v", "ann bob"),
        ("ann bob:cdr", "/v", "all:r bob"),
        ("ann bob:cdr", "/v/lock", None),
        ("all:cr", "/v/lock", None),
    ],
)
def test_a_lock_is_protected_as_the_znode_above(scene, above, path, expected):
    scene.put({"/v": ("", above)})
    connection = Connection(scene.hosts, BOB[1])
    with connection.open() as client:
        if expected:
            assert short(lock_acl(LiveTree(connection, client), path)) == expected
        else:
            with pytest.raises(Refusal, match="create it first"):
                lock_acl(LiveTree(connection, client), path)


def test_a_tenant_without_roles_is_protected_as_the_root(memory_server):
    znoded = Znoded(memory_server.address)
    znoded.environment["ZNODED_AUTH"] = f"digest:{SUPER}"
    assert znoded("tenant", "set", "early").err == ""
    znoded.ok("acl", "/", *entries("all:r"))
    assert "ACL of /" in znoded("tenant", "set", "limits").err
    znoded.ok("tenant", "set", "roles", "--grant", "writer", "ip:127.0.0.1")
    with connected(memory_server.address) as client:
        assert [short(client.get_acls(each)[0]) for each in ("/early", "/limits", "/roles")] == ["all", "all:r", "all"]
