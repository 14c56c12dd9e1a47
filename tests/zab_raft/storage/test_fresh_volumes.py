"""The data directory, its log and its state may each be the root of a new volume."""

import errno
import os
from contextlib import closing

import pytest

from tests.support.server_process import ServerProcess
from tests.support.socket_client import RawClient
from znoded.command import main
from znoded.config.znoded_data import holds_its_log
from znoded.migrate.files.exporter import check_target
from znoded.zab_raft.errors import DirectoryError, FileDamaged
from znoded.zab_raft.replica.checkpoints.archive import ArchiveWriter, Header
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint
from znoded.zab_raft.storage.directory import DataDirectory, Origin, read_meta
from znoded.zab_raft.storage.files import Files
from znoded.zab_raft.storage.seed import check_unused, new_seed

FOLDERS = ("", "log", "state")
NAMES = ("lost+found", ".snapshot", "System Volume Information")


@pytest.fixture
def data(quick_path):
    for folder in FOLDERS:
        for name in NAMES:
            (quick_path / "data" / folder / name).mkdir(parents=True)
    yield quick_path / "data"
    assert all((quick_path / "data" / folder / name).is_dir() for folder in FOLDERS for name in NAMES)


@pytest.mark.tier("servers")
def test_a_server_starts_and_restarts(data):
    with ServerProcess(data.parent) as server:
        with closing(RawClient(server.port, 10_000)) as client:
            client.create(b"/kept")
        server.stop()
        server.start()
        with closing(RawClient(server.port, 10_000)) as client:
            assert b"kept" in client.children(b"/")


@pytest.mark.parametrize("name", ["log/0000000000000001.log", "state/data.mdb"])
def test_data_without_its_meta_file_is_still_refused(data, name):
    (data / name).touch()
    with pytest.raises(DirectoryError, match="is not empty"):
        check_unused(str(data))
    with pytest.raises(FileDamaged, match=f"meta is missing.* it has {os.path.basename(name)}"):
        DataDirectory(str(data), 1)


def test_log_dir_is_used(data, quick_path):
    assert not holds_its_log(str(data))
    with closing(DataDirectory(str(data), 1, log_dir=str(quick_path / "disk"))) as directory:
        assert directory.log_path == str(quick_path / "disk/znoded/log")


def test_a_restore_succeeds_after_one_that_failed(data, quick_path):
    with pytest.raises(OSError, match="no room"), new_seed(str(data), Origin.RESTORE):
        raise OSError("no room")
    with closing(Checkpoint(str(quick_path))) as store:
        store.write({b"table": {b"key": b"value"}}, 1, 1)
        with closing(ArchiveWriter(store.source(), Header(1, 1, 1, "", "", True))) as archive:
            (quick_path / "backup").write_bytes(b"".join(iter(archive.next, b"")))
    assert main(["restore", str(quick_path / "backup"), "--data-dir", str(data)]) == 0
    assert not read_meta(str(data)).initialised
    with closing(Checkpoint(str(data / "state"))) as store:
        assert store.get(b"table", b"key") == b"value"


def test_an_export_takes_it(data):
    check_target(str(data / "log"))


def test_a_snapshot_is_installed_from_another_volume(data):
    class Volumes(Files):
        def rename(self, source, target):
            if ("/state/" in source) != ("/state/" in target):
                raise OSError(errno.EXDEV, os.strerror(errno.EXDEV))
            super().rename(source, target)

    (data / "incoming").mkdir()
    with closing(Checkpoint(str(data / "incoming"))) as incoming:
        incoming.write({b"table": {b"key": b"value"}}, 7, 1)
    with closing(Checkpoint(str(data / "state"), Volumes())) as store:
        store.install(str(data / "incoming"))
        assert (store.index, store.get(b"table", b"key")) == (7, b"value")
    assert not (data / "incoming" / DATA_FILE).exists()
