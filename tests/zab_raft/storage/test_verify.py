"""A damaged checkpoint is found before it spreads, is rewritten from memory, and a sparse one shrinks."""

from __future__ import annotations

import os
import random
import re
from contextlib import closing
from pathlib import Path

import pytest

from tests.zab_raft.damage import flip_stored_value, flip_text
from znoded.jute.primitives import JuteError
from znoded.zab_raft.errors import CheckpointDamaged, CheckpointFailed
from znoded.zab_raft.peers.incoming_state import IncomingState
from znoded.zab_raft.peers.snapshot_send import ChunkReader
from znoded.zab_raft.storage import checkpointer as rebuild
from znoded.zab_raft.storage import crash_probe
from znoded.zab_raft.storage.checkpoint import Checkpoint, CheckpointSource
from znoded.zab_raft.storage.checkpointer import compact_if_sparse, rewrite
from znoded.zab_raft.storage.crash_probe import watching_for_a_crash

NODES = {b"/node-%04d" % number: b"value %d" % number for number in range(1500)}


@pytest.fixture
def store(quick_path: Path) -> Checkpoint:
    made = Checkpoint(str(quick_path))
    made.write({b"nodes": NODES | {b"/" * 600: b"a long key"}}, 7, 2)
    return made


def nodes(store: Checkpoint) -> dict[bytes, bytes]:
    with store.reading() as read_table:
        return dict(read_table(b"nodes"))


@pytest.mark.skipif(not os.path.exists("/proc/self/smaps"), reason="needs Linux")
def test_a_verification_leaves_the_file_out_of_resident_memory(store: Checkpoint, quick_path: Path) -> None:
    store.write({b"large": {b"key": bytes(8 << 20)}}, 8, 2)
    store.source().close()
    mapped = re.escape(str((quick_path / "data.mdb").resolve()))
    (resident_kb,) = re.findall(rf"{mapped}\n.*?^Rss: +(\d+)", Path("/proc/self/smaps").read_text(), re.S | re.M)
    assert int(resident_kb) < 1024
    assert store.get(b"large", b"key") == bytes(8 << 20)


@pytest.mark.parametrize("table", [b"nodes", b"long keys of nodes", b"digests", b"position"])
def test_flipped_bit_reaches_no_snapshot_and_no_backup(store: Checkpoint, tmp_path: Path, table: bytes) -> None:
    store.source().close()
    assert flip_stored_value(store, random.Random(1), table)
    with pytest.raises(CheckpointDamaged, match=r"data\.mdb is damaged"):
        store.source()
    with pytest.raises(CheckpointDamaged):
        store.backup(str(tmp_path / "backup"))
    assert store.damage
    assert not (tmp_path / "backup").exists()


def test_damaged_inner_key_is_found_although_a_scan_reads_every_item(store: Checkpoint, quick_path: Path) -> None:
    path = quick_path / "data.mdb"
    content = path.read_bytes()
    (*_, inner) = re.finditer(rb"/node-\d{4}(?!value)", content)  # in a leaf, the value follows its key
    with path.open("r+b") as file:
        file.seek(inner.end() - 1)
        file.write(b"z")
    assert nodes(store).items() >= NODES.items()
    with pytest.raises(CheckpointDamaged, match="out of order"):
        store.source()


def test_what_the_machine_finds_in_loose_tables_is_damage(quick_path: Path) -> None:
    store = Checkpoint(str(quick_path), check_loose=lambda _table, _part: "a block is wrong")
    with pytest.raises(CheckpointDamaged, match="a block is wrong"):
        store.source()


def test_receiver_discards_the_snapshot_of_a_sender_that_verifies_nothing(store: Checkpoint, tmp_path: Path) -> None:
    flip_stored_value(store, random.Random(1))
    incoming = IncomingState(str(tmp_path / "incoming"), 7, 2, bytes(16))
    with closing(CheckpointSource(store._environment)) as source:
        incoming.write([chunk[4:] for chunk in iter(ChunkReader(source).next, None)])
    with pytest.raises(JuteError, match="is damaged and was discarded"):
        incoming.finish()
    assert os.listdir(tmp_path / "incoming") == []


def test_rewrite_replaces_a_damaged_checkpoint(store: Checkpoint, quick_path: Path) -> None:
    flip_text(quick_path / "data.mdb", b"value 1234")
    with pytest.raises(CheckpointDamaged):
        store.source()
    rewrite(store, {b"nodes": NODES}, 9, 2, ())
    assert (store.damage, store.index, nodes(store)) == (None, 9, NODES)
    assert sorted(os.listdir(quick_path)) == ["data.mdb", "lock.mdb"]


@pytest.fixture
def sparse(store: Checkpoint, monkeypatch: pytest.MonkeyPatch) -> Checkpoint:
    monkeypatch.setattr(rebuild, "SLACK_BYTES", 1 << 18)
    large = {b"/large-%d" % number: bytes(50_000) for number in range(30)}
    store.write({b"nodes": large}, 8, 2)
    assert compact_if_sparse(store) == 0
    store.write({b"nodes": dict.fromkeys(large)}, 9, 2)
    return store


def test_sparse_checkpoint_shrinks_but_not_under_a_reader(sparse: Checkpoint, quick_path: Path) -> None:
    before = nodes(sparse)
    with closing(sparse.source()):
        assert compact_if_sparse(sparse) == 0
    assert compact_if_sparse(sparse) > 1_000_000
    assert (quick_path / "data.mdb").stat().st_size < 200_000
    assert (sparse.index, nodes(sparse)) == (9, before)
    sparse.write({b"nodes": {b"/later": b"1"}}, 10, 2)
    sparse.source().close()


def test_copy_that_the_disk_damaged_replaces_nothing(sparse: Checkpoint, monkeypatch: pytest.MonkeyPatch) -> None:
    before, backup = nodes(sparse), sparse.backup

    def damaged_backup(path: str) -> None:
        backup(path)
        flip_text(Path(path) / "data.mdb", b"value 1234")

    monkeypatch.setattr(sparse, "backup", damaged_backup)
    with pytest.raises(CheckpointFailed):
        compact_if_sparse(sparse)
    assert (sparse.damage, nodes(sparse)) == (None, before)


def test_file_that_kills_its_reader_is_reported_by_the_next_start(store: Checkpoint, quick_path: Path) -> None:
    store.close()
    (quick_path / crash_probe.MARKER).touch()
    with watching_for_a_crash(str(quick_path)):
        pass  # an ordinary kill during the start
    assert not (quick_path / crash_probe.MARKER).exists()
    os.truncate(quick_path / "data.mdb", 3 * os.sysconf("SC_PAGESIZE"))
    (quick_path / crash_probe.MARKER).touch()
    with pytest.raises(CheckpointDamaged), watching_for_a_crash(str(quick_path)):
        Checkpoint(str(quick_path)).source()
