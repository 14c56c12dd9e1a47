"""Which archive a command reads, and when a download replaces the last backup."""

from contextlib import closing

import click
import pytest

from tests.cli.running import Znoded
from tests.support.naming import Naming
from znoded.cli.backup.source import BackupSource, open_archive
from znoded.cli.backup.znodes import BackupTree
from znoded.member.backup.store import BackupError, Stored
from znoded.member.offline_tree import seed_from_import
from znoded.tree.migration.state import Migration, Phase
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.checkpoints.archive import ArchiveDamaged, ArchiveWriter, Header
from znoded.zab_raft.storage.checkpoint import Checkpoint
from znoded.zab_raft.storage.directory import Origin, read_meta

HEADER = Header(1, 1, 1, "today", "1", True, "ab" * 16)


@pytest.fixture(scope="module")
def archives(tmp_path_factory):
    tree, path, found = Tree(), tmp_path_factory.mktemp("seed"), {}
    tree.zxid = 1
    seed_from_import(str(path), tree)
    with closing(Checkpoint(str(path / "state"))) as store:
        for name in ("current", "stale"):
            with closing(ArchiveWriter(store.source(), HEADER._replace(current=name == "current"))) as archive:
                found[name] = b"".join(iter(archive.next, b""))
    return found | {"damaged": found["current"][:-1] + bytes([found["current"][-1] ^ 1])}


def test_a_download_replaces_the_file_behind_a_link_only_if_whole_and_warns_if_stale(scripted, archives, quick_path):
    def answer(request):
        head = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % len(archives[name])
        return head + archives[name] if b"GET /backup" in request else scripted.answer(request)

    (quick_path / "link").symlink_to("file")
    scripted.server.answer = answer
    for name, status, kept in [("stale", 0, "stale"), ("damaged", 1, "stale"), ("current", 0, "current")]:
        for options in ([], ["--json"]):
            done = scripted.znoded("backup", quick_path / "link", "--allow-stale", *options)
            assert (done.status, "quorum" in done.err) == (status, name == "stale")
            assert (quick_path / "file").read_bytes() == archives[kept]


def test_a_directory_stands_for_its_highest_zxid_and_an_older_backup_is_only_suggested(archives, quick_path):
    def stored(zxid, kind="current", cluster="b" * 8):
        path = quick_path / Stored(cluster, zxid, 1_800_000_000 - zxid, False).name
        path.write_bytes(archives[kind])
        return str(path)

    def read(place):
        try:
            with open_archive(BackupSource(str(place), None, None), "read") as (found, archive):
                list(archive.chunks())
        except (ArchiveDamaged, BackupError) as error:
            return type(error), str(error)
        return found

    newest, older, oldest = stored(0x10), stored(0xF), stored(3, "damaged")
    assert read(quick_path) == newest
    last, before_last = stored(0x12, "damaged"), stored(0x11, "damaged")
    assert read(quick_path) == (ArchiveDamaged, Naming(last, newest, without=[older, before_last]))
    foreign = stored(2, cluster="a" * 8)
    assert read(oldest) == (ArchiveDamaged, Naming(without=[foreign, older, newest]))
    assert read(quick_path) == (BackupError, Naming(last, foreign))


def test_the_znodes_of_a_half_loaded_tree_are_not_offered(monkeypatch):
    tree, source = Tree(), BackupSource("-", None, None)
    monkeypatch.setattr("znoded.cli.backup.znodes.read_backup", lambda *_: ("-", HEADER, tree))
    tree.zxid, tree.migration = 9, Migration(Phase.FOLLOWING, legacy_zxid=7)
    assert BackupTree(None, source).revision == 9
    tree.migration.is_loading = True
    with pytest.raises(click.ClickException, match="ZooKeeper"):
        BackupTree(None, source)


def test_an_archive_becomes_a_seed_whose_zxids_will_jump(archives, quick_path):
    (quick_path / "file").write_bytes(archives["current"])
    Znoded().ok("restore", quick_path / "file", "--data-dir", quick_path / "new")
    assert read_meta(f"{quick_path}/new").seed is Origin.RESTORE
