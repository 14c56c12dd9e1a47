"""The options of `znoded import` and of `znoded export` without a server, and what they leave alone."""

import pytest

from tests.cli.running import Znoded
from tests.migrate.checks.states import state_after
from tests.migrate.files.data_dirs import load, log_of, written
from tests.migrate.files.histories import body_of, digest_section, opened, sealed
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.moves import state as moves
from znoded.tree.tree import Tree
from znoded.zab_raft.storage.directory import DataDirectory, Origin, read_meta

znoded = Znoded()


@pytest.fixture
def stopped_tree(monkeypatch):
    tree = Tree()
    monkeypatch.setattr("znoded.cli.migrate.export.read_stopped", lambda _path: tree)
    return tree


def test_only_an_import_that_succeeds_replaces_an_unused_directory(quick_path):
    old = written(quick_path / "old", {"snapshot.5": sealed(body_of(state_after()), digest_section(5, 7))})
    DataDirectory(new := f"{quick_path}/new", 1).close()
    before, command = read_meta(new), ("import", old, "--data-dir", new, "--member", 0)
    waivers = "--snapshot-only", "--ignore-digest"
    for given, missing in (waivers, waivers[::-1]):
        assert missing in znoded.fails(*command, given)
        assert missing in znoded.fails(*command, given, "--dry-run")
    znoded.ok(*command, *waivers, "--dry-run")
    assert read_meta(new) == before
    znoded.ok(*command, *waivers)
    assert (read_meta(new).seed, (quick_path / "new/myid").read_text()) == (Origin.IMPORT, "0\n")
    assert new in znoded.fails(*command, *waivers, "--dry-run")


def test_nothing_is_imported_into_zookeepers_log_directory(quick_path):
    data, logs = written(quick_path / "data", {}), written(quick_path / "logs", log_of(1, opened(5)))
    assert "--data-dir" in znoded.fails("import", data, "--log-dir", logs, "--data-dir", logs / "new")
    assert not (logs / "new").exists()


def test_the_export_of_a_stopped_member_begins_the_next_epoch(stopped_tree, quick_path):
    for stopped_tree.zxid in (0x1F00000000, 0x1F00000007):
        out = quick_path / hex(stopped_tree.zxid)
        assert znoded.json("export", out, "--data-dir", quick_path)["zxid"] == stopped_tree.zxid
        loaded = load(out)
        assert (loaded.state.zxid, loaded.is_digest_verified) == (0x2000000000, True)


def test_a_partial_tree_or_an_unfinished_move_is_not_exported(stopped_tree, quick_path):
    command = "export", quick_path / "out", "--data-dir", quick_path
    for state in ({}, {"legacy_zxid": 7, "is_loading": True}):
        stopped_tree.migration = Migration(Phase.FOLLOWING, **state)
        assert "ZooKeeper" in znoded.fails(*command)
    stopped_tree.migration.is_loading = False
    stopped_tree.moves.put(b"shop", moves.Placement(moves.Phase.FROZEN))
    assert ("'shop'" in znoded.fails(*command), list(quick_path.iterdir())) == (True, [])
    stopped_tree.moves.put(b"shop", moves.Placement(moves.Phase.SETTLED))
    znoded.ok(*command)
