"""A backup is read slowly while the checkpoint is written."""

import io
import os
import shutil
import tempfile
from contextlib import closing
from types import SimpleNamespace

import pytest

from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.replica.checkpoints.archive import ArchiveReader, ArchiveWriter, Header
from znoded.zab_raft.storage import checkpoint
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint

MIB = 1 << 20


def rewrite(store, times, items=100):
    """Each time a megabyte for 100 items."""
    for _ in range(times):
        index = store.index + 1
        store.write({b"table": {b"%d" % key: bytes([index]) * 10_000 for key in range(items)}}, index, 1)


def archive_of(store):
    return closing(ArchiveWriter(store.source(), Header(1, store.index, store.term, "", "", True)))


def rest_of(archive):
    return b"".join(iter(archive.next, b""))


def file_bytes(store):
    return os.path.getsize(os.path.join(store.path, DATA_FILE))


def set_free_bytes(monkeypatch, free_bytes):
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=free_bytes))


@pytest.fixture
def store(quick_path, monkeypatch):
    monkeypatch.setattr(checkpoint, "READER_GROWTH_BYTES", 2 * MIB)
    with closing(Checkpoint(str(quick_path))) as store:
        rewrite(store, 1)
        yield store


@pytest.mark.parametrize("pieces_before", [0, 2])
def test_the_file_stops_growing_and_the_backup_is_of_its_first_moment(store, pieces_before):
    with archive_of(store) as archive:
        expected = rest_of(archive)
    with archive_of(store) as archive:
        head = b"".join(archive.next() for _ in range(pieces_before))
        rewrite(store, 30)
        assert file_bytes(store) < 10 * MIB
        assert head + rest_of(archive) == expected
        assert len(expected) == archive.size_bytes
        assert sorted(os.listdir(store.path)) == [DATA_FILE, "lock.mdb"]


def test_a_backup_outlives_a_larger_map(quick_path, monkeypatch):
    monkeypatch.setattr(checkpoint, "FIRST_MAP_BYTES", 2 * MIB)
    with closing(Checkpoint(str(quick_path))) as store:
        rewrite(store, 1)
        with archive_of(store) as archive:
            rewrite(store, 1, items=300)
            assert file_bytes(store) > 2 * MIB
            assert list(ArchiveReader(io.BytesIO(rest_of(archive)).read).chunks())


def test_a_backup_needs_no_free_space_while_little_is_written(store, monkeypatch):
    set_free_bytes(monkeypatch, 0)
    with archive_of(store) as archive:
        rewrite(store, 1)
        assert len(rest_of(archive)) == archive.size_bytes


def test_without_room_for_a_spool_the_file_may_grow_by_half_of_the_room(store, monkeypatch):
    rewrite(store, 1, items=500)
    set_free_bytes(monkeypatch, 6 * MIB)
    with archive_of(store) as archive:
        rewrite(store, 4)
        assert store.is_being_read
        assert archive.next()
        rewrite(store, 5)
        assert not store.is_being_read
        for _ in range(2):
            with pytest.raises(CheckpointFailed, match="its reader is slow.* are free"):
                archive.next()


def test_a_spool_that_fills_the_disk_fails_the_backup_and_not_the_checkpoint(store, monkeypatch):
    monkeypatch.setattr(tempfile, "TemporaryFile", lambda dir: open("/dev/full", "w+b"))  # noqa: SIM115
    with archive_of(store) as archive:
        rewrite(store, 5)
        with pytest.raises(CheckpointFailed, match="No space left"):
            archive.next()


def test_an_archive_that_was_closed_never_looks_complete(store):
    with archive_of(store) as archive:
        rewrite(store, 5)
    with pytest.raises(CheckpointFailed, match="given up"):
        archive.next()
