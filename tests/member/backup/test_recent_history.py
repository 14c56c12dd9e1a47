"""A backup archive has the last hour of the history, and is a whole checkpoint without the rest."""

import io
from contextlib import closing

import pytest

from tests.support.inline_reactor import result_of
from tests.tree.past import MIB, value_at
from tests.tree.tables import state
from tests.tree.world import TreeHarness
from znoded.common.feature_level import Level
from znoded.member.backup import backups
from znoded.member.backup.recent_history import ARCHIVED_HISTORY_MS
from znoded.tree.history.segment import LOOSE_TABLES, find_damage
from znoded.tree.options import TreeOptions
from znoded.tree.tree import Tree
from znoded.zab_raft.replica.checkpoints.archive import ArchiveReader
from znoded.zab_raft.storage.checkpoint import READER_GROWTH_BYTES, Checkpoint

MINUTE_MS = 60_000


@pytest.fixture(params=[Level.HEALING - 1, Level.HEALING], ids=["without times", "with times"])
def written(request, member):
    """The member's checkpoint has a write of each of the last 600 minutes. Returns the tree, and revisions by time."""
    member.checkpoint.close()
    member.checkpoint = Checkpoint(str(member.path / "full"), loose_tables=LOOSE_TABLES)
    tree, revisions = TreeHarness(TreeOptions(history_bytes=MIB)), {}
    tree.raw.level = Level(request.param)
    tree.raw.history.log.read_stored = member.checkpoint.get
    tree.raw.history.log.block_changes, tree.raw.history.log.segment_bytes = 7, 4_000
    client = tree.session()
    client.create(b"/a", b"leaked")
    for number in range(600):
        tree.now_ms += MINUTE_MS
        client.set(b"/a", b"%100d" % number)
        revisions[tree.now_ms] = tree.raw.zxid
    member.checkpoint.write(tree.raw.take_changes(), tree.raw.zxid, 1)
    return tree, revisions


def archived(member, monkeypatch, now_ms, meanwhile=lambda: None):
    monkeypatch.setattr(backups, "wall_ms", lambda: now_ms)
    with closing(result_of(member.backups.to_archive())) as archive:
        meanwhile()
        content = b"".join(iter(archive.next, b""))
    assert len(content) == archive.size_bytes
    return content


def restored(content, path):
    """Unpack and verify an archive. Returns its tree, and the checkpoint to close."""
    path.mkdir()
    ArchiveReader(io.BytesIO(content).read).unpack(str(path))
    store, tree = Checkpoint(str(path), loose_tables=LOOSE_TABLES, check_loose=find_damage), Tree()
    store.source().close()
    tree.history.log.read_stored = store.get
    with store.reading() as read_table:
        tree.load(read_table)
    return tree, store


@pytest.mark.parametrize("quiet_ms", [0, 30 * MINUTE_MS, 100 * ARCHIVED_HISTORY_MS])
def test_it_has_the_tree_and_the_last_hour(member, written, monkeypatch, tmp_path, quiet_ms):
    tree, revisions = written
    now_ms = tree.now_ms + quiet_ms
    content = archived(member, monkeypatch, now_ms)
    assert b"leaked" not in content
    copy, store = restored(content, tmp_path / "restored")
    with closing(store):
        oldest = copy.history.oldest
        hour_ago = max(revision for time_ms, revision in revisions.items() if time_ms <= now_ms - ARCHIVED_HISTORY_MS)
        assert hour_ago - 20 < oldest <= hour_ago
        assert state(copy) == state(tree.raw, oldest)
        assert value_at(copy.history, b"/a", hour_ago) == value_at(tree.raw.history, b"/a", hour_ago)
        assert revisions[copy.history.oldest_time_ms()] == oldest + (copy.level < Level.HEALING)


def test_a_young_history_is_archived_whole(member, written, monkeypatch, tmp_path):
    tree, revisions = written
    copy, store = restored(archived(member, monkeypatch, min(revisions)), tmp_path / "restored")
    with closing(store):
        assert state(copy) == state(tree.raw)


def test_a_slow_reader_gets_the_same_archive(member, written, monkeypatch):
    tree, _ = written

    def grow():
        for number in (1, 2):
            member.checkpoint.write({b"more": {b"%d" % number: bytes(READER_GROWTH_BYTES + MIB)}}, 1000 + number, 1)
        assert not member.checkpoint.is_being_read

    expected = archived(member, monkeypatch, tree.now_ms)
    chunks = (
        list(ArchiveReader(io.BytesIO(content).read).chunks())
        for content in (expected, archived(member, monkeypatch, tree.now_ms, grow))
    )
    assert next(chunks) == next(chunks)
