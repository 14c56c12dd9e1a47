"""Containers and TTL znodes keep their kind, or the command refuses."""

import json

import pytest
from kazoo.exceptions import UnimplementedError

from tests.cli.in_memory import ALWAYS
from tests.cli.running import Znoded
from tests.cli.scene import ANN, CHROOT, dump
from znoded.cli.subtree.dump_format import BadDump, parse_dump
from znoded.jute.ops import Op

KINDS = {"/box": 0, "/box/permit": 60_000}


@pytest.fixture
def source(scene):
    scene.put({"/a/plain": "1"})
    scene.container("/a/box")
    scene.znoded.ok("create", "/a/box/permit", "granted", "--ttl", "1m")
    scene.advance("/a/box", 2)
    return scene.znoded("dump", "/a").raw


def kinds(scene, root):
    prefix = CHROOT + root
    found = {path.decode(): kind for path, kind in scene.server.tree.kinds.items()}
    return {path.removeprefix(prefix): kind for path, kind in found.items() if path.startswith(f"{prefix}/")}


@pytest.mark.parametrize("is_zookeeper", [False, True])
@pytest.mark.parametrize("command", [("load", "/b", "--overwrite"), ("apply", "/b", "-")])
def test_a_dump_restores_them_and_can_be_repeated(scene, source, command, is_zookeeper):
    scene.server.is_zookeeper = is_zookeeper
    for _ in range(2):
        scene.znoded.ok(*command, stdin=source)
        assert (kinds(scene, "/b"), scene.counter("/b/box")) == (KINDS, 3)


def test_a_dump_of_the_past_has_them(scene, source):
    revision = scene.revision
    scene.delete("/a")
    assert scene.znoded("dump", "/a", "--at", revision).raw == source


@pytest.mark.parametrize("cause", ["compacted", "hidden"])
def test_they_are_kept_also_if_the_history_cannot_be_used(scene, source, cause):
    scene.put({"/a/box/permit": ("1", "ann")} if cause == "hidden" else {})
    if cause == "compacted":
        scene.server.refuse("/znode", 410, "compacted", containing="revision=")
    login = "--add-auth", ANN[1]
    for target, options in ("/b", ()), ("/c", ("--allow-inconsistent",)):
        scene.znoded.ok("load", target, *login, stdin=scene.znoded("dump", "/a", *login, *options).raw)
    scene.znoded.ok("cp", "-r", "/a", "/d", *login)
    scene.znoded.ok("cp", "/a/box/permit", "/e/one", *login)
    assert [kinds(scene, each) for each in ("/b", "/c", "/d", "/e")] == [KINDS] * 3 + [{"/one": 60_000}]


@pytest.mark.parametrize("command", [("load", "/b"), ("apply", "/b", "-"), ("load", "/b", "-n")])
def test_a_target_without_that_kind_is_refused(scene, source, memory_network, command):
    other = memory_network.start(**{"tree.ttl_nodes": False})
    assert "tree.ttl_nodes" in Znoded(other.address).fails(*command, stdin=source)
    assert b"/b" not in other.tree.nodes
    scene.server.is_zookeeper = True
    scene.server.before(Op.CREATE_CONTAINER, UnimplementedError, times=ALWAYS)
    assert scene.refusal(*command, stdin=source) == ["/b/box"]


@pytest.mark.parametrize("has_history", [True, False])
def test_a_znode_of_another_kind_is_not_overwritten(scene, source, has_history):
    if not has_history:
        scene.server.refuse("/znode", 410, "compacted", containing="revision=")
    scene.put({"/b/box/permit": "for good"})
    for command in ("load", "/b", "--overwrite"), ("apply", "/b", "-"), ("cp", "-r", "/a", "/b", "--overwrite"):
        assert scene.refusal(*command, stdin=source) == ["/b/box"]
    assert scene.refusal("mv", "/a/plain", "/a/box/permit", "--overwrite") == ["/a/box/permit 60000"]
    scene.znoded.ok("load", "/b", "--skip-existing", stdin=source)
    for command in ("load", "/a", "--overwrite"), ("apply", "/a", "-"):
        scene.znoded.ok(*command, stdin=dump({"/box/permit": command[0]}))
    assert kinds(scene, "/a") == KINDS


def test_neither_a_revert_nor_an_undo_makes_an_expiring_value_permanent(scene, source):
    revision = scene.revision
    scene.run("rm", "-r", "/a/box/permit")
    scene.put({"/a/box/permit": ""})
    assert [each["path"] for each in scene.undo().out["leave"]] == ["/a/box/permit"]
    assert scene.refusal("revert", "/a", "--to", revision, "-y") == ["/a/box/permit 60000"]


@pytest.mark.parametrize("command", [("mv", "/a", "/b"), ("apply", "/a", "-", "--delete", "/a/box/permit")])
def test_an_undo_from_a_file_restores_them(scene, source, command):
    scene.server.rewrite("/znode/revision", lambda reply: reply | {"history_limit_bytes": 1})
    scene.run(*command, stdin=dump({"/": ""}))
    if command[0] == "apply":
        scene.delete("/a/box")  # as the server does with an emptied container
    assert (scene.printed[-1][0], scene.undo().status, kinds(scene, "/a")) == ("apply", 0, KINDS)


def test_files_cannot_keep_them(scene, source, tmp_path):
    command = "dump", "/a", "--directory", (top := tmp_path / "top")
    assert (scene.refusal(*command), top.exists()) == (["/a/box"], False)
    assert scene.run(*command, "--exclude", "box").status == 0
    assert scene.run(*command, "--allow-loss").err == ["/a/box", "/a/box/permit 60000"]


def test_apply_does_not_keep_recreating_the_parents_of_a_released_lock(scene):
    used = {"container": True, "next_sequence": 5}
    file = dump({"/locks": used, "/locks/a": used, "/locks/a/holder": {"ephemeral": True}, "/q": used, "/q/job": "1"})
    scene.znoded.ok("apply", "/b", "-", stdin=file)
    assert kinds(scene, "/b") == {"/q": 0}
    scene.znoded.ok("apply", "/b", "-", "--dry-run", "--exit-code", stdin=file)


def test_the_counter_of_an_empty_container_does_not_stop_a_load(scene):
    scene.znoded.ok("load", "/", stdin=dump({"/lock": {"container": True, "next_sequence": 10**9}}))
    assert kinds(scene, "") == {"/lock": 0}


@pytest.mark.parametrize(
    "fields",
    [
        *({"ttl_ms": each} for each in (0, -1, 1 << 40, "5", 1.5, True, None)),
        {"container": 1},
        {"container": True, "ttl_ms": 5},
        {"ephemeral": True, "ttl_ms": 5},
    ],
    ids=json.dumps,
)
def test_a_wrong_kind_is_a_bad_dump(fields):
    with pytest.raises(BadDump):
        parse_dump(dump({"/a": fields}))
