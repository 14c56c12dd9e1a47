"""Directories of real servers give the state those servers had; damage that ZooKeeper overlooks is refused."""

import base64
from contextlib import nullcontext
from zlib import adler32

import pytest

from tests.migrate import zookeeper_files as files
from tests.migrate.files.data_dirs import load, newest, offsets, overwrite
from znoded.config import data_warnings, parse
from znoded.migrate.errors import MigrationError
from znoded.migrate.files.convert import to_snapshot, to_tree
from znoded.migrate.files.data_dir import ZooKeeperDirectory
from znoded.migrate.files.importer import Import, Source
from znoded.tree.acl import OPEN_ACL
from znoded.tree.tree import Tree
from znoded.tree.znode import STAT_BYTES, parsed_stat

CONFIG = b"/zookeeper/config"


def checkpointed(tree):
    tables = tree.take_changes()
    loaded = Tree()
    loaded.load(lambda name: sorted((key, value) for key, value in tables.get(name, {}).items() if value is not None))
    return loaded


def assert_is(tree, truth):
    assert {path.decode() for path in tree.nodes if path != CONFIG} == truth["nodes"].keys()
    for name, wanted in truth["nodes"].items():
        path = name.encode()
        node = tree.nodes[path]
        stat = list(parsed_stat(node))
        if path == b"/zookeeper":
            stat[5], stat[9] = stat[5] + 1, stat[9] - 1
        assert stat == wanted["stat"], name
        assert (None if node[0] == 0xFF else base64.b64encode(node[4:-STAT_BYTES]).decode()) == wanted["data"], name
        acl = [[perms, scheme.decode(), id.decode()] for perms, scheme, id in tree.acls.get(path, OPEN_ACL)]
        assert acl == wanted["acl"], name
        assert tree.created.get(path, 0) == wanted.get("next", tree.created.get(path, 0)), name
    assert {
        each.id: (each.password.hex(), each.timeout_ms, sorted(path.decode() for path in each.ephemerals or ()))
        for each in tree.sessions.values()
    } == {each["id"]: (each["password"], each["timeout_ms"], sorted(each["ephemerals"])) for each in truth["sessions"]}
    assert {path.encode() for path in truth["sweep"]["goes"]} <= tree.kinds.keys()
    assert not tree.kept


@pytest.mark.tier("ci")
@pytest.mark.parametrize("name", files.NAMES)
def test_a_real_directory_gives_what_its_server_had_and_survives_an_export(name, tmp_path):
    data, logs, truth = files.unpack(name, tmp_path)
    loaded = load(data, logs)
    assert loaded.state.zxid == truth["last_zxid"] == ZooKeeperDirectory(str(data), str(logs)).last_zxid()
    assert loaded.rank >= truth["last_zxid_seen"]
    assert loaded.is_digest_verified == ("3.4" not in name and "no-digest" not in name)
    tree = checkpointed(to_tree(loaded.state))
    assert_is(tree, truth)
    assert tree.nodes[CONFIG][:-STAT_BYTES] == bytes(4)

    (tmp_path / "export").mkdir()
    (tmp_path / "export" / f"snapshot.{tree.zxid:x}").write_bytes(b"".join(to_snapshot(tree, tree.zxid)))
    again = load(tmp_path / "export")
    assert again.is_digest_verified
    assert_is(checkpointed(to_tree(again.state)), truth)


@pytest.mark.parametrize(
    ("at", "content"),
    [(-1, b"\0"), (-30, b"\xff\x00\xff"), (0, bytes(300)), (8, b"\0\x10\0\0")],
    ids=["end mark", "payload", "zeroed block", "length"],
)
def test_a_broken_record_in_the_middle_is_refused_with_file_and_offset(tmp_path, at, content):
    data, logs, _ = files.unpack("3.9.5-plain", tmp_path)
    log = newest(logs, "log")
    starts = offsets(log)
    overwrite(log, starts[-20] + at, content)
    with pytest.raises(MigrationError, match=f"{log} is corrupt at offset {starts[-21 if at < 0 else -20]}: "):
        load(data, logs)


def test_a_log_directory_that_was_not_named_is_noticed(tmp_path):
    data, _, _ = files.unpack("3.8.0-gz-torn-log", tmp_path)
    with pytest.raises(MigrationError, match="--log-dir"):
        load(data)


def test_a_lone_snapshot_is_taken_only_on_request(tmp_path):
    with_digest = b"".join(to_snapshot(Tree(), 5))
    bare = with_digest[:8] + bytes(8) + with_digest[16:-46]
    (tmp_path / "snapshot.5").write_bytes(bare + adler32(bare).to_bytes(8) + b"\0\0\0\1/")
    with pytest.raises(MigrationError, match="--log-dir.*--snapshot-only.*--accept-partial"):
        load(tmp_path)
    assert load(tmp_path, accept_partial=True).is_partial
    assert load(tmp_path, snapshot_only=True).state.zxid == 5


def test_a_server_starts_from_a_snapshot_that_a_tool_wrote_but_not_from_one_whose_logs_are_gone(tmp_path):
    with_digest = b"".join(to_snapshot(Tree(), 5))
    bare = with_digest[:8] + bytes(8) + with_digest[16:-46]
    (tmp_path / "snapshot.5").write_bytes(bare + adler32(bare).to_bytes(8) + b"\0\0\0\1/")
    assert load(tmp_path, is_in_place=True).state.zxid == 5
    (tmp_path / "currentEpoch").write_text("1")
    with pytest.raises(MigrationError, match="--log-dir"):
        load(tmp_path, is_in_place=True)


def test_a_fuzzy_snapshot_is_refused_without_its_logs_although_no_later_writes_are_claimed(tmp_path):
    data, _, _ = files.unpack("3.9.5-snappy-fuzzy", tmp_path)
    with pytest.raises(MigrationError, match="a log is missing"):
        load(data, snapshot_only=True)


def test_a_hole_between_logs_is_refused(tmp_path):
    (tmp_path / "log.1").write_bytes(files.log([files.txn(1, *files.create(b"/a"))]))
    (tmp_path / "log.3").write_bytes(files.log([files.txn(3, *files.create(b"/c"))]))
    with pytest.raises(MigrationError, match="log.3 has zxid 0x3 at offset 16, but the last one before it is 0x1"):
        load(tmp_path)


def test_logs_whose_snapshot_is_gone_are_refused(tmp_path):
    (tmp_path / "log.500000001").write_bytes(files.log([files.txn(0x500000001, *files.create(b"/a"))]))
    with pytest.raises(MigrationError, match="there is no snapshot"):
        load(tmp_path)


def test_an_older_snapshot_is_no_substitute_if_its_logs_end_early(tmp_path):
    (tmp_path / "log.1").write_bytes(files.log([files.txn(1, *files.create(b"/a"))]))
    (tmp_path / "snapshot.9").write_bytes(b"ZKSN")
    with pytest.raises(MigrationError, match="snapshot.9 was written at zxid 0x9, but the logs .* end at 0x1"):
        load(tmp_path)


def test_a_tree_that_differs_from_the_logged_digest_is_refused_unless_the_operator_accepts_it(tmp_path):
    (tmp_path / "log.1").write_bytes(files.log([files.txn(1, *files.create(b"/a")) + b"\0\0\0\2" + bytes(8)]))
    with pytest.raises(MigrationError, match="does not have the digest"):
        load(tmp_path)
    loaded = load(tmp_path, check_digest=False)
    assert b"/a" in loaded.state.nodes
    assert not loaded.is_digest_verified


def test_a_directory_without_data_is_refused(tmp_path):
    with pytest.raises(MigrationError, match="no snapshot and no transaction log"):
        load(tmp_path)
    with pytest.raises(MigrationError, match="nowhere is not a directory"):
        load(tmp_path / "nowhere")


@pytest.mark.parametrize("changes", [files.set_data, lambda path, name, count: files.create(path + name, b"", count)])
def test_a_hole_that_ends_at_an_election_is_found_without_digests(tmp_path, changes):
    first = [files.txn(0x100000001, *files.create(b"/a")), files.txn(0x100000002, *changes(b"/a", b"/1", 1))]
    (tmp_path / "log.100000001").write_bytes(files.log(first))
    (tmp_path / "log.300000001").write_bytes(files.log([files.txn(0x300000001, *changes(b"/a", b"/3", 3))]))
    with pytest.raises(MigrationError, match="log.300000001 .* offset 16, .* '/a' .* a log is missing"):
        load(tmp_path)
    assert load(tmp_path, check_digest=False).transactions == 3
    (tmp_path / "log.200000001").write_bytes(files.log([files.txn(0x200000001, *changes(b"/a", b"/2", 2))]))
    assert load(tmp_path).transactions == 4


@pytest.mark.parametrize("zxid", ["0", "100000000"])
def test_an_unused_server_needs_no_log_if_its_log_directory_is_there(tmp_path, zxid):
    data, logs = tmp_path / "data", tmp_path / "unmounted"
    (data / "version-2").mkdir(parents=True)
    logs.mkdir()
    exported = b"".join(to_snapshot(Tree(), 0))
    bare = exported[:8] + bytes(8) + exported[16:-46]
    (data / "version-2" / "currentEpoch").write_text("2")
    (data / "version-2" / f"snapshot.{zxid}").write_bytes(bare + adler32(bare).to_bytes(8) + b"\0\0\0\1/")
    with pytest.raises(MigrationError, match="has no transaction log"):
        load(data, logs)
    (logs / "version-2").mkdir()
    assert "so the tree is empty" in load(data, logs).notes[0]


def test_check_config_does_not_promise_an_import_beside_a_live_migration(tmp_path):
    data, _, _ = files.unpack("3.9.5-plain", tmp_path)
    (tmp_path / "zoo.cfg").write_text("clientPort=2181\nserver.1=a:1:2\nserver.2=b:1:2\n")
    config = parse({"member": 101, "data_dir": str(data), "migrate": {"zoo_cfg": str(tmp_path / "zoo.cfg")}})
    assert data_warnings(config)[0].startswith("the start is refused: [migrate] needs new directories")


def test_the_logs_of_another_cluster_are_noticed(tmp_path):
    data, _, _ = files.unpack("3.9.5-no-digest", tmp_path / "own")
    own = tmp_path / "logs"
    own.mkdir()
    for log in list(tmp_path.glob("own/**/log.*")):
        log.rename(own / log.name)
    assert not load(data, own).notes
    _, other, _ = files.unpack("3.4.6-log-only", tmp_path / "other")
    with pytest.raises(MigrationError, match="are of different clusters.*--ignore-digest"):
        load(data, other)
    assert load(data, other, check_digest=False).transactions
    _, of_a_later_epoch, _ = files.unpack("3.4.6-ensemble", tmp_path / "later")
    assert "nothing shows that" in "".join(load(data, of_a_later_epoch).notes)


def test_an_import_is_refused_if_zookeeper_writes_during_it(tmp_path):
    def write_a_new_log(*_progress):
        (tmp_path / "log.2").write_bytes(files.log([files.txn(2, *files.create(b"/b"))]))

    (tmp_path / "log.1").write_bytes(files.log([files.txn(1, *files.create(b"/a"))]))
    with pytest.raises(MigrationError, match=f"still writing to {tmp_path}"):
        Import(Source(str(tmp_path)), progress=lambda *_: nullcontext(write_a_new_log))
    assert b"/b" in Import(Source(str(tmp_path))).tree.nodes
