"""Checkpoints, snapshots and backups on LMDB 0.9 and 1.0, and between them."""

from __future__ import annotations

import io
import itertools
import struct
import subprocess
import sys
from contextlib import closing

import lmdb
import pytest

from tests.zab_raft.replica.faults import refusal
from tests.zab_raft.replica.harness import Cell
from znoded.zab_raft.errors import CheckpointDamaged, CheckpointFailed
from znoded.zab_raft.peers.incoming_state import IncomingState
from znoded.zab_raft.replica.checkpoints.archive import ArchiveReader, ArchiveWriter, Header
from znoded.zab_raft.storage import lmdb_engines
from znoded.zab_raft.storage.checkpoint import DATA_FILE, Checkpoint, digest_as_stored
from znoded.zab_raft.storage.lmdb_engines import engine_of, installed_engines

INSTALLED = installed_engines()
NODES = {b"/a": b"first", b"/" * 600: b"a long key", b"/large": bytes(100_000)}
MAGIC = struct.pack("I", 0xBEEFC0DE)
each_engine = pytest.mark.parametrize("engine", [0, 1])


@pytest.fixture
def install(monkeypatch):
    """A function that leaves py-lmdb only the given engines."""

    def only(*engines):
        if not INSTALLED.keys() >= set(engines):
            pytest.skip("this py-lmdb has one engine")
        monkeypatch.setattr(lmdb_engines, "installed_engines", lambda: {each: INSTALLED[each] for each in engines})

    return only


def opened(path):
    return closing(Checkpoint(str(path), loose_tables=[b"history"]))


def write(path):
    with opened(path) as store:
        store.write({b"nodes": NODES, b"history": {b"block": b"old values"}}, 7, 2)


def assert_is_whole(store):
    assert store.get(b"history", b"block") == b"old values"
    assert store.digest({b"nodes": {b"/a": b"next"}}, 7) == digest_as_stored([*(NODES | {b"/a": b"next"}).items()])
    with store.reading() as read_table:
        assert dict(read_table(b"nodes")) == NODES


def archive_of(source):
    with closing(ArchiveWriter(source, Header(7, 7, 2, "", "", True))) as writer:
        return b"".join(iter(writer.next, b""))


@each_engine
@pytest.mark.parametrize("has_both", [False, True])
def test_checkpoint_and_its_copy_are_whole_after_a_restart(quick_path, install, engine, has_both):
    install(engine)
    write(quick_path)
    if has_both:
        install(0, 1)
    with opened(quick_path) as store:
        assert_is_whole(store)
        store.backup(str(quick_path / "copy"))
    with opened(quick_path / "copy") as copy:
        assert_is_whole(copy)
    assert engine_of(str(quick_path / DATA_FILE)) == engine


@pytest.mark.parametrize(("sender", "receiver", "replaced"), list(itertools.product([0, 1], repeat=3)))
def test_archive_is_the_same_and_replaces_a_checkpoint_on_any_engine(quick_path, install, sender, receiver, replaced):
    install(sender)
    write(quick_path / "sender")
    with opened(quick_path / "sender") as store:
        archive = archive_of(store.source())
    install(receiver)
    ArchiveReader(io.BytesIO(archive).read).unpack(str(quick_path / "incoming"))
    install(replaced)
    with opened(quick_path / "state") as store:
        install(receiver, replaced)
        store.install(str(quick_path / "incoming"))
        assert_is_whole(store)
        assert archive_of(store.source()) == archive


@each_engine
def test_table_names_with_a_nul_from_znoded_0_5_are_taken(quick_path, install, engine):
    install(engine)
    write(quick_path)
    with opened(quick_path) as store:
        source = store.source()
        names = [name + b"\0" for name in source.tables()]
        source.tables = lambda: names
        ArchiveReader(io.BytesIO(archive_of(source)).read).unpack(str(quick_path / "restored"))
    with opened(quick_path / "restored") as store:
        assert_is_whole(store)


@each_engine
def test_partial_snapshot_of_a_missing_engine_starts_again(quick_path, install, engine):
    for each in 1 - engine, engine:
        install(each)
        IncomingState(str(quick_path), 7, 2, bytes(16)).close()
        assert engine_of(str(quick_path / DATA_FILE)) == each


def test_new_checkpoint_has_the_oldest_format_whatever_the_default(quick_path, monkeypatch):
    monkeypatch.setenv("LMDB_DEFAULT_LIB_VERSION", "1")
    program = f"from {Checkpoint.__module__} import Checkpoint; Checkpoint({str(quick_path)!r}).close()"
    subprocess.run([sys.executable, "-c", program], check=True)
    assert engine_of(str(quick_path / DATA_FILE)) == min(INSTALLED) <= lmdb.version()[0]


@pytest.mark.parametrize(("engine", "header", "version"), [(0, "2N8x", "1.0"), (1, "N8x", "0.9")])
def test_file_of_a_missing_engine_is_not_called_damaged(quick_path, install, engine, header, version):
    install(engine)
    (quick_path / DATA_FILE).write_bytes(bytes(struct.calcsize(header)) + MAGIC + bytes(8192))
    with pytest.raises(CheckpointFailed, match=f"written by LMDB {version}, .* pip install") as raised:
        opened(quick_path)
    assert not isinstance(raised.value, CheckpointDamaged)


@each_engine
def test_each_flipped_bit_of_the_magic_number_and_the_format_is_damage(quick_path, install, engine):
    install(engine)
    write(quick_path)
    whole = (quick_path / DATA_FILE).read_bytes()
    for byte, bit in itertools.product(range(8), repeat=2):
        damaged = bytearray(whole)
        damaged[whole.index(MAGIC) + byte] ^= 1 << bit
        (quick_path / DATA_FILE).write_bytes(damaged)
        with pytest.raises(CheckpointDamaged):
            opened(quick_path)


@each_engine
def test_member_keeps_its_files_until_their_engine_is_installed(quick_path, install, engine):
    install(engine)
    cell = Cell(quick_path).start()
    cell.write(1, 5)
    cell.settle()
    cell.checkpoint(2)
    cell[2].kill()
    files = set(cell[2].directory.rglob("*"))
    install(1 - engine)
    for _ in range(2):  # a repair would begin at the second start
        assert "was written by LMDB" in refusal(cell[2])
    assert set(cell[2].directory.rglob("*")) == files
    install(0, 1)
    cell[2].start()
    cell.write(1)
    cell.settle()
    cell.check()
