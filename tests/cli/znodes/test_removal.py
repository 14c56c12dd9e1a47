"""`znoded rm`: what it deletes and counts, and the undo that it prints."""

import re

import pytest
from kazoo.exceptions import ConnectionDropped

from tests.cli.running import Znoded
from tests.cli.scene import ANN
from znoded.cli.subtree.footprint import parse_footprint
from znoded.jute.ops import Op


def to_restore(scene):
    """Return what each printed undo brings back; None for the whole subtree."""
    footprints = (parse_footprint(words[words.index("--only") + 1]) for words in scene.printed)
    return [None if each.deletes_all else each.deleted for each in footprints]


def test_one_znode_is_deleted_only_at_its_version(scene):
    for _ in range(3):
        scene.put({"/a/b": "", "/a/c": ""})
    for options in ["--version", 1], ["--version", 1, "-f"], ["--version", 2, "-r"]:
        assert scene.refusal("rm", "/a/b", *options)
    for options in [], ["--version", 2]:
        assert scene.run("rm", "/a/b", "-n", *options) == (0, {"would_delete": ["/a/b"]}, [])
    assert scene.run("rm", "/a/b", "-n", "--version", 1) == (0, {"would_delete": []}, ["/a/b 2 1"])
    assert scene.run("rm", "/a", "-f") == (1, {"deleted": 0}, ["/a"])
    assert (scene.run("rm", "/a/b", "--version", 2), scene.printed) == ((0, {"deleted": 1}, []), [])
    assert scene.run("rm", "/gone", "-rf") == (0, {"deleted": 0}, [])
    assert scene.run("rm", "/gone", "-nf") == (0, {"would_delete": []}, [])
    scene.server.before(Op.DELETE, lambda: scene.delete("/a/c"))
    assert (scene.run("rm", "/a/c", "-f").status, scene.state()) == (0, {"/a": ""})


def test_the_root_and_the_servers_subtree_stay(scene):
    assert scene.run("rm", "/", "--everything") == scene.run("rm", "/", "-r") == (1, None, ["/ /"])
    assert (scene.run("rm", "-r", "/", "--everything"), scene.printed) == ((0, {"deleted": 0}, []), [])
    assert "/zookeeper" in Znoded(f"{scene.server.address}/zookeeper").fails("rm", "-r", "/", "--everything")
    scene.znoded, scene.client.chroot = Znoded(scene.server.address), ""
    for path in "/a", "/b":
        scene.client.create(path)
    assert scene.run("rm", "-rn", "/", "--everything").out == {"would_delete": ["/chroot", "/b", "/a"]}
    assert (scene.run("rm", "-r", "/", "--everything"), to_restore(scene)) == ((0, {"deleted": 3}, []), [None])
    assert "quota" in scene.client.get_children("/zookeeper")


def test_acls_keep_some_znodes_and_the_undo_has_the_others(scene):
    kept = {"/a": ("", "all:dr"), "/a/closed": ("", "all:crwa ann"), "/a/closed/x": "", "/a/closed/y": ""}
    scene.put(kept | {"/a/hidden": ("", "ann"), "/a/open": ""})
    assert scene.run("rm", "-rn", "/a").err == ["/a/hidden", "/a/closed"]
    assert scene.run("rm", "-rn", "/a", *ANN).err == []
    assert scene.run("rm", "-n", "/a/hidden") == (0, {"would_delete": ["/a/hidden"]}, ["/a/hidden"])
    assert scene.run("rm", "-r", "/a") == (1, {"deleted": 2}, ["/a/hidden", "/a/closed/y", "/a/closed/x", "", "4"])
    assert (scene.state(), to_restore(scene)) == (kept, [None, ["/a/hidden", "/a/open"]])
    assert all("--skip-denied" in words for words in scene.printed)


def test_many_children_go_in_growing_transactions_after_the_undo_is_printed(scene):
    scene.fill("/a", 12)
    revision, was = scene.put({"/a/001/deep": ""}), scene.state()
    assert (scene.run("rm", "-r", "/a"), scene.state()) == ((0, {"deleted": 14}, []), {})
    assert [body.count(b"/a/") for body in scene.server.sent(Op.MULTI)] == [2, 4, 6]
    assert (to_restore(scene), scene.printed[0][:4]) == ([None], ["revert", "/a", "--to", str(revision + 1)])
    assert "--skip-denied" not in scene.printed[0]
    assert (scene.undo().status, scene.state()) == (0, was)


def test_large_values_make_smaller_transactions(scene):
    for is_zookeeper in False, True:
        scene.server.is_zookeeper = is_zookeeper
        scene.fill("/a", 7, bytes(60_000))
        scene.server.requests.clear()
        assert scene.run("rm", "-r", "/a") == (0, {"deleted": 8}, [])
        assert scene.server.sent(Op.GET_DATA) == []
        assert [body.count(b"/a/") for body in scene.server.sent(Op.MULTI)] == [2, 2, 2]


@pytest.mark.parametrize("when", ["before", "after"])
def test_it_goes_on_after_lost_connections(scene, when):
    scene.fill("/a", 4)
    for op in Op.MULTI, Op.DELETE:
        getattr(scene.server, when)(op, ConnectionDropped)
    assert (scene.run("rm", "-r", "/a").status, scene.state(), to_restore(scene)) == (0, {}, [None])


def test_the_undo_of_an_interrupted_run_has_what_may_be_gone(scene):
    scene.put({"/a/hidden": ("", "ann")})
    scene.fill("/a/q", 4)
    scene.server.after(Op.MULTI, KeyboardInterrupt)
    assert scene.run("rm", "-r", "/a").status == 130
    assert to_restore(scene) == [None, ["/a/q/001", "/a/q/002", "/a/q/003"]]
    assert "--skip-denied" in scene.printed[-1]


@pytest.mark.parametrize("taken", ["/a/z/y/job", "/a/q/002", "/a/z/lock"])
def test_only_a_persistent_znode_that_another_client_deletes_changes_the_undo(scene, taken):
    scene.fill("/a/q", 4)
    scene.put({"/a/z/job": "", "/a/z/y/job": ""})
    scene.client.create("/a/z/lock", ephemeral=True)
    was = scene.state()
    scene.server.before(Op.DELETE, lambda: scene.delete(taken))
    assert scene.run("rm", "-r", "/a")[:2] == (0, {"deleted": len(was) - 1})
    assert to_restore(scene)[1:] == [sorted(was.keys() - {taken})] * (taken != "/a/z/lock")


def test_the_undo_names_its_revision_and_a_dry_run_warns_if_there_would_be_none(scene):
    scene.put({"/a/large": "v" * 30_000, "/small": ""})
    scene.server.rewrite("/znode/revision", lambda answer: answer | {"history_limit_bytes": 160 * 1024})
    assert [len(scene.run("rm", flags, "/a/large").err) for flags in ("-n", "-rn")] == [0, 1]
    heading, command = scene.znoded("rm", "-r", "/small").err.splitlines()
    assert f" {command.split()[4]};" in heading


def test_a_chroot_at_an_ephemeral_has_nothing_to_delete(scene):
    lock = scene.client.create("/lock", ephemeral=True)
    assert Znoded(scene.hosts + lock).json("rm", "-r", "/", "--everything") == {"deleted": 0}


def test_several_paths_have_one_undo_and_children_go_first(scene):
    scene.put({"/a/b/c": "1", "/a/d": "2", "/e/f": "3", "/kept": "4"})
    was = scene.state()
    for words, gone in [
        ("/a/b /a/b/c /e/f /e/f/", ["/a/b", "/a/b/c", "/e/f"]),
        ("-r /e /a/b/c /a/b", ["/a/b", "/a/b/c", "/e", "/e/f"]),
        ("-f /missing /a/d /e/f", ["/a/d", "/e/f"]),
    ]:
        assert scene.run("rm", "-n", *words.split()) == (0, {"would_delete": gone[::-1]}, [])
        assert (scene.run("rm", *words.split()), to_restore(scene)) == ((0, {"deleted": len(gone)}, []), [gone])
        assert (sorted(was.keys() - scene.state()), scene.undo().status, scene.state()) == (gone, 0, was)


def test_several_paths_are_checked_before_the_first_is_deleted(scene):
    scene.put({"/app/old": "", "/other": ""})
    for words in "-r /app /old", "/other /old", "/other app", "-r /other /", "/other /app/old --version 0":
        assert scene.refusal("rm", *words.split())
    assert re.search("/old: .*nothing was changed.*--force", scene.znoded.fails("rm", "/app/old", "/old"))
    assert scene.run("rm", "-n", "/app", "/other") == (0, {"would_delete": ["/other"]}, ["/app"])
    status, report, warnings = scene.run("rm", "/app", "/other")
    assert (status, report, warnings[0], to_restore(scene)[-1]) == (1, {"deleted": 1}, "/app", ["/other"])
    assert scene.znoded("rm").status == 2


def test_an_unreadable_leaf_of_a_wide_parent_is_named_and_the_undo_skips_it(scene):
    scene.fill("/a", 5)
    was = scene.state()
    scene.put({"/a/hidden": ("", "ann")})
    assert scene.run("rm", "-r", "/a") == (0, {"deleted": 7}, ["/a/hidden"])
    assert (scene.undo().status, scene.state()) == (0, was)


def test_on_zookeeper_a_subtree_is_deleted_without_reading_its_values(scene):
    scene.server.is_zookeeper = True
    for deeper in {}, {"/a/003/x": ""}:
        scene.fill("/a", 7)
        scene.put(deeper)
        scene.server.requests.clear()
        assert (scene.run("rm", "-r", "/a"), scene.state()) == ((0, {"deleted": 8 + len(deeper)}, []), {})
        assert scene.server.sent(Op.GET_DATA) == []
