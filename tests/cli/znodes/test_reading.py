"""`znoded ls`, `tree`, `get`, `stat`, `du` and `dump`."""

import json
import os

import pytest
from kazoo.exceptions import NoAuthError

from tests.cli.running import Znoded
from tests.cli.scene import facts
from tests.cli.znodes.tree_commands import TreeCommands
from znoded.cli.subtree import tree_reader
from znoded.jute.ops import Op
from znoded.jute.stat import Stat


@pytest.fixture
def hosts(memory_server):
    return memory_server.address


@pytest.mark.tier("servers", only=["test_rm_of_many_children_of_which_one_has_its_own"])
class TestOnZnoded(TreeCommands):
    pass


@pytest.fixture
def stat(scene):
    """Makes /a, whose counts all differ, beside an ephemeral and a hidden znode. Returns its Stat."""
    scene.fill("/a", 2)
    scene.advance("/a", 2)
    scene.clock.sleep(60)
    for _ in range(3):
        scene.put({"/a": "value"})
    scene.client.create("/e", None, ephemeral=True)
    scene.put({"/h": ("secret", "bob")})
    return scene.client.exists("/a")


def test_each_field_of_a_stat_is_in_its_place(scene, stat):
    fields = dict(zip(Stat._fields, stat, strict=True)) | {"ephemeral_owner": None}
    assert scene.znoded.json("stat", "/a") == fields
    assert scene.znoded.json("get", "/a") == {"path": "/a", "value": "value", "stat": fields}
    assert scene.znoded.json("ls", "-l")[::2] == [{"name": "a", "stat": fields}, {"name": "h", "stat": None}]
    texts = {"ctime": "2026-03-01T13:00:00Z", "mtime": "2026-03-01T13:01:00Z", "ephemeral_owner": "-"}
    assert scene.znoded.ok("stat", "/a") == "".join(f"{name}\t{each}\n" for name, each in (fields | texts).items())
    assert [line.split() for line in scene.znoded.ok("ls", "-l").splitlines()] == [
        ["a", "5", "2", "3", texts["mtime"], "-"],
        ["e", "0", "0", "0", texts["mtime"], hex(scene.client.client_id[0])],
        ["h", *"-----"],
    ]


def test_a_tree_shows_values_only_when_asked(scene, stat):
    assert scene.znoded("tree", "-v", "-d1").out == "/\t\n/a\tvalue\n/e\t(null)\n/h\t-\n"
    for options, values in (["-v"], ["", "value", None, ...]), (["--at", scene.revision], [...] * 4):
        assert [each.get("value", ...) for each in scene.run("tree", "-d1", *options).out] == values
    scene.put({"/z/last": ""})
    assert scene.znoded("tree", "-v", terminal=True).out.splitlines() == [
        *("/", "├── a = value", "│   ├── 000", "│   └── 001"),
        *("├── e  (ephemeral)", "├── h  (permission denied)", "└── z", "    └── last"),
    ]


def test_a_terminal_gets_text_a_hex_dump_or_a_remark(scene):
    hex_dump = f"00000000  {'00 1f 20 7e 7f ' + '41 ' * 11} .. ~.{'A' * 11}\n00000010  {'42':48} B\n"
    for value, *expected in [
        (None, "", "(null)\n"),
        (b"", "", "(empty)\n"),
        (b"a\tb\nc\n", "a\tb\nc\n", ""),
        (b"\0\x1f ~\x7f" + b"A" * 11 + b"B", hex_dump, ""),
    ]:
        scene.client.set("/", value)
        done = scene.znoded("get", "/", terminal=True)
        assert ([done.out, done.err], scene.znoded("get", "/").raw) == (expected, value or b"")


def test_a_dump_replaces_a_file_only_when_it_is_complete(scene, tmp_path):
    scene.put({"/a/b": ("1", "bob all:r"), "/h": ("", "bob")})
    (link := tmp_path / "link").symlink_to(file := tmp_path / "file")
    file.write_text("older")
    assert (scene.run("dump", "/a", "-o", link).err, file.read_text()) == (["/a/b"], "older")
    assert scene.run("dump", "/h", "--skip-denied") == (1, None, ["/h"])
    assert "missing/file" in scene.znoded.fails("dump", "/a", "-o", tmp_path / "missing/file")
    done = Znoded(scene.server.address)("dump", "/", "--no-acl", "--skip-denied", "-o", link)
    assert (facts(done.err), file.stat().st_mode & 0o777) == (["/chroot/h"], 0o600)
    assert json.loads(file.read_text())["znodes"][3] == {"path": "/chroot/a/b", "value": "1"}
    os.mkfifo(pipe := tmp_path / "pipe")
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)) as reader:
        scene.znoded.ok("dump", "/a", "--no-acl", "-o", pipe)
        assert json.load(reader)["root"] == "/a"


def test_a_walk_passes_a_znode_that_vanishes_or_is_closed_before_its_listing(scene):
    scene.put(dict.fromkeys(("/closed/x", "/gone/x", "/kept/x"), ""))
    scene.server.before(Op.GET_CHILDREN2, NoAuthError, containing="closed")
    scene.server.before(Op.GET_CHILDREN2, lambda: scene.delete("/gone"), containing="gone")
    done = scene.znoded("tree")
    assert (done.status, done.out.split(), facts(done.err)) == (1, ["/", "/closed", "/kept", "/kept/x"], ["/closed"])


def test_a_hint_has_limits_and_names_only_a_readable_znode(scene, monkeypatch):
    monkeypatch.setattr(tree_reader, "MAX_TYPOS", 2)
    monkeypatch.setattr(tree_reader, "PAGE_CHILDREN", 2)
    scene.put({"/one/two/three": "", "/hidden": ("", "bob")})
    for typed, hint in ("/One/two/Three", " /one/two/three"), ("/One/Two/Three", ""), ("/Hidden", ""):
        assert scene.run("get", typed).err == [typed + hint]
    scene.put({"/third": ""})
    assert scene.run("get", "/One").err == ["/One"]
