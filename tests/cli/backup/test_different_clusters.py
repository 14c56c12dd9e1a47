"""Commands that join two files say when those are of different clusters."""

from contextlib import closing
from types import SimpleNamespace

import pytest

from tests.cli.running import Znoded
from znoded.cli.backup.source import BackupSource
from znoded.cli.backup.znodes import BackupTree
from znoded.member.offline_tree import seed_from_import
from znoded.tree.tree import Tree
from znoded.zab_raft.peers.identity import new_cluster_id
from znoded.zab_raft.replica.checkpoints.archive import ArchiveWriter, Header
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory
from znoded.zab_raft.storage.seed import copy_checkpoint

pytestmark = pytest.mark.tier("ci")


znoded = Znoded()
FORMS = ("data", "copy", "archive", "old-archive")


def write_forms(folder, secret, zxid=1):
    """Write the state of a new cluster in each of the `FORMS`, and return its id."""
    tree, cluster_id = Tree(), new_cluster_id()
    tree.cell_secret, tree.zxid = secret, zxid
    seed_from_import(str(folder / "data"), tree)
    header = Header(1, 1, 1, "today", "1", True, cluster_id.hex())
    old_header = SimpleNamespace(_asdict=lambda: dict(list(header._asdict().items())[:6]))
    with closing(DataDirectory.existing(str(folder / "data"))) as data, closing(Checkpoint(data.state_path)) as store:
        data.enter_cluster(cluster_id, 1)
        copy_checkpoint(data, store, str(folder / "copy"))
        for name, each in (("archive", header), ("old-archive", old_header)):
            with closing(ArchiveWriter(store.source(), each)) as archive:
                (folder / name).write_bytes(b"".join(iter(archive.next, b"")))
    return cluster_id.hex()


@pytest.mark.tier("servers")
@pytest.mark.parametrize("form", FORMS)
def test_compare_warns_only_of_another_cluster(tmp_path, form):
    for name, secret, is_same in (("own", b"1", True), ("other", b"2", False), ("imported", b"", None)):
        write_forms(tmp_path / name, secret)
        compare = ("alarms", "compare", tmp_path / "own" / form, tmp_path / name / "archive")
        assert ("different clusters" in znoded(*compare).err) == (is_same is False)
        assert znoded.json(*compare) == {"zxids": [1, 1], "same_cluster": is_same, "differences": []}


@pytest.mark.parametrize(("secret", "status"), [(b"1", 0), (b"2", 1)])
def test_compare_does_not_call_another_cluster_at_another_zxid_equal(tmp_path, secret, status):
    write_forms(tmp_path / "one", b"1")
    write_forms(tmp_path / "other", secret, zxid=2)
    assert znoded("alarms", "compare", tmp_path / "one/archive", tmp_path / "other/archive").status == status


def test_a_backup_has_the_id_of_its_cluster(tmp_path):
    cluster_id = write_forms(tmp_path, b"1")
    found = [BackupTree(None, BackupSource(str(tmp_path / form), None, None)).cluster_id for form in FORMS]
    assert found == [cluster_id, cluster_id, cluster_id, ""]
    assert znoded.json("backup", "--verify", tmp_path / "archive")["cluster_id"] == cluster_id


def test_revert_takes_a_backup_of_another_cluster_only_on_request(scene, memory_network, tmp_path):
    cluster_id = write_forms(tmp_path, b"1")
    for form in FORMS[:3]:
        scene.put({"/a": "new"})
        command = "revert", "/a", "--from-backup", tmp_path / form
        for option in "-n", "-y":
            assert cluster_id in scene.znoded.fails(*command, option)
        assert scene.state() == {"/a": "new"}
        assert (scene.run(*command, "-y", "--allow-other-cluster").status, scene.state()) == (0, {})
    own = memory_network.start()
    own.api.replica.cluster_id = cluster_id
    assert Znoded(own.address)(*command, "-y").status == 0


def test_restore_says_whose_log_it_was_given(tmp_path):
    for name in ("own", "other"):
        write_forms(tmp_path / name, name.encode())
        DataDirectory(str(tmp_path / name / "data"), 1, log_dir=str(tmp_path / name / "logs")).close()
    restore = ("restore", tmp_path / "own/data", "--data-dir", tmp_path / "new", "--log-dir")
    assert f"another member or cluster ({tmp_path / 'other/data'})" in znoded.fails(*restore, tmp_path / "other/logs")
    assert "restored" in znoded.ok(*restore, tmp_path / "own/logs")
