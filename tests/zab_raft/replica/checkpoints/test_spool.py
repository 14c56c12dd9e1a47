"""A spooled view holds what the checkpoint held, from wherever it is read."""

from __future__ import annotations

import tempfile
from contextlib import closing

import pytest

from tests.zab_raft.checkpoints import filled
from znoded.zab_raft.errors import CheckpointFailed
from znoded.zab_raft.peers.snapshot_send import ChunkReader
from znoded.zab_raft.replica.checkpoints.spool import SpoolingSource


def chunks(source, position):
    reader = ChunkReader(source)
    reader.seek(*position)
    return list(iter(reader.next, None))


def test_the_chunks_are_the_same_from_any_position(quick_path):
    positions = (b"", b""), (b"nodes", b""), (b"nodes", b"/n0001234"), (b"nodes", b"/n00012345"), (b"nodes", b"/z")
    with closing(filled(quick_path / "state", 8_000)) as store, closing(SpoolingSource(store.source())) as source:
        expected = [chunks(source, position) for position in positions]
        store._grow()
        assert not store.is_being_read
        assert [chunks(source, position) for position in positions] == expected


def test_a_damaged_spool_is_not_sent(quick_path, monkeypatch):
    with open(quick_path / "spool", "w+b") as file, closing(filled(quick_path / "state", 10)) as store:
        monkeypatch.setattr(tempfile, "TemporaryFile", lambda dir: file)
        source = SpoolingSource(store.source())
        store._grow()
        file.seek(1000)
        file.write(b"damage")
        with pytest.raises(CheckpointFailed, match="checksum"):
            chunks(source, (b"", b""))
