"""`znoded find`: its tests, and a search or a deletion that meets refusals, lost connections and other clients."""

import re

import pytest
from kazoo.exceptions import ConnectionDropped

from tests.cli.in_memory import WRITES
from tests.cli.running import Znoded
from tests.cli.scene import dump
from znoded.cli.connection.repeats import MAX_REPEATS
from znoded.jute.ops import Op


def test_each_test_alone_lets_it_delete_in_the_root(scene):
    scene.server.is_zookeeper = True
    scene.put({"/old": "1"})
    scene.clock.sleep(90)
    scene.put(
        {"/zookeeper": "1", "/zookeeper-2": "1", "/a-zookeeper": "1", "/text": "x" * 600 + "needle", "/empty": ""}
    )
    scene.client.create("/null", None)
    scene.client.create("/lock", b"needle", ephemeral=True)
    for test, deleted in [
        (["--older-than", "1m"], ["/old"]),
        (["--name", "zoo*r"], ["/zookeeper"]),
        (["--value", "ne+dle"], ["/text"]),
        (["--empty"], ["/empty", "/null"]),
        (["--ephemeral"], ["/lock"]),
        (["--value", ""], ["/a-zookeeper", "/zookeeper-2"]),
        (["--empty"], []),
    ]:
        assert set(scene.run("find", *test).out["paths"]) >= set(deleted)
        assert scene.run("find", "--delete", *test).out["deleted"] == deleted
    assert scene.client.get_children("/") == []


def test_the_report_tells_deleted_refused_denied_and_kept_znodes_apart(scene):
    scene.put({"/a/closed": ("", "all:r"), "/a/closed/x": "", "/a/h1": ("", "bob"), "/a/h2": ("", "bob")})
    scene.fill("/a/q", 4)
    was, deleted, denied = scene.state(), [f"/a/q/00{each}" for each in range(4)], ["/a/h1", "/a/h2"]
    report = {"paths": sorted(was.keys() - denied), "read": 8, "denied": denied}
    assert scene.run("find", "/a") == (1, report, [*denied, "2"])
    report |= {"deleted": deleted, "refused": ["/a/closed/x"]}
    assert scene.run("find", "/a", "--delete") == (1, report, ["", *denied, "/a/closed/x", "3", "2"])
    assert (scene.undo().status, scene.state()) == (0, was)


def test_what_changes_after_the_last_check_is_neither_deleted_nor_undone(scene):
    scene.fill("/q", 4)
    scene.server.before(Op.DELETE, lambda: (scene.put({"/q/000": "theirs", "/q/001/x": ""}), scene.delete("/q/002")))
    status, report, warnings = scene.run("find", "/q", "--empty", "--delete")
    assert (status, report["deleted"], report["refused"], warnings[-1]) == (0, ["/q/003"], [], "2")
    scene.undo()
    assert sorted(scene.client.get_children("/q")) == ["000", "001", "003"]


def test_there_is_an_undo_unless_only_ephemerals_are_deleted(scene):
    scene.client.create("/lock", ephemeral=True)
    assert (scene.run("find", "--ephemeral", "--delete").err, scene.printed, scene.state()) == ([], [], {})


def test_a_deletion_is_repeated_a_few_times_and_a_stop_prints_what_is_gone(scene):
    scene.server.is_zookeeper = True
    scene.fill("/q", 3)
    scene.server.before(WRITES, ConnectionDropped, containing="001", times=MAX_REPEATS - 1)
    scene.server.after(WRITES, ConnectionDropped, containing="001")
    assert sorted(scene.znoded.ok("find", "/q", "--delete").split()) == ["/q/000", "/q/001", "/q/002"]
    assert len(scene.server.sent(Op.SYNC)) == 2 + MAX_REPEATS, "each attempt may be at a follower that is behind"
    scene.fill("/q", 2)
    scene.server.before(WRITES, ConnectionDropped, containing="001", times=MAX_REPEATS + 1)
    assert scene.znoded("find", "/q", "--delete")[:2] == (1, b"/q/000\n")


def test_a_znode_that_another_client_deletes_first_is_not_listed(scene):
    for op in Op.SYNC, Op.MULTI:
        scene.fill("/q", 3)
        scene.server.before(op, lambda: scene.delete("/q/001"))
        done = scene.znoded("find", "/q", "--name", "0*", "--delete")
        assert (done.status, done.out, "kept" in done.err) == (0, "/q/000\n/q/002\n", False)


def test_after_an_interrupt_it_lists_the_deletions_whose_answers_were_on_their_way(scene):
    scene.fill("/q", 9)
    scene.server.after(Op.MULTI, KeyboardInterrupt)
    done = scene.znoded("find", "/q", "--empty", "--delete")
    assert (done.status, done.out.split(), len(scene.state())) == (130, ["/q/000", "/q/001", "/q/002"], 7)


def test_a_search_keeps_within_a_low_frame_limit(memory_network):
    znoded = Znoded(memory_network.start(**{"limits.frame_bytes": 1024}).address)
    znoded.ok("load", "/", stdin=dump({f"/q/{number:0400}": "" for number in range(30)}))
    assert len(znoded.json("find", "/q", "--empty", "--delete")["deleted"]) == 30


def test_a_search_passes_vanished_znodes(scene):
    scene.put({"/a/gone": "x", "/a/hidden": ("x", "bob"), "/a/in/deep": "x"})
    scene.server.before(Op.GET_DATA, lambda: scene.delete("/a/gone"), containing="gone")
    assert scene.run("find", "/a", "--value", "x").out == {"paths": ["/a/in/deep"], "read": 3, "denied": ["/a/hidden"]}


def test_only_the_values_of_znodes_with_the_right_name_are_read(scene):
    scene.fill("/q", 20, bytes(300))
    assert scene.run("find", "/q", "--empty").out["read"] == 21
    assert scene.run("find", "/q", "--value", "x", "--name", "007").out["read"] == 21
    assert len(scene.server.sent(Op.GET_DATA)) == 1


def test_a_search_by_name_reads_no_values(scene):
    scene.put({"/a": "v", "/b": "v"})
    assert (scene.run("find", "--name", "a").out["paths"], scene.server.sent(Op.GET_DATA)) == (["/a"], [])


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    "pattern",
    [
        "^a.*b+$",
        r"\Aa+b*$",
        r"(?<=-)a+b*\b",
        r"(a+)b*\1|z",
        "(?i)(?s)A+.*B",
        "(?x) (?i) A+ B+ # note",
        "(?#note)(?i)A+B+",
        r"(?<=b)a*-*\Z",
    ],
)
def test_a_long_search_finds_what_a_short_one_does(scene, pattern):
    endings = ["", "ab", "\nab\n", "a\nb", "aba", "\u00e9ab-"]
    values = {f"/{size}-{n}": "-" * size + each for size in range(540, 580) for n, each in enumerate(endings)}
    scene.put(values | {"/a": "a" * 600})
    matches = [path for path, value in (values | {"/a": "a" * 600}).items() if re.search(pattern, value, re.MULTILINE)]
    assert 0 < len(matches) < len(values)
    assert sorted(scene.run("find", "--value", pattern).out["paths"]) == sorted(matches)
