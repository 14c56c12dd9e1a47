"""The retention ends without further writes."""

import pytest

from tests.tree.past import kept, store
from znoded.tree.history.history import Compacted
from znoded.tree.history.log import TAIL
from znoded.tree.history.segment import BLOCKS

RETENTION_MS = 10_000


def overwritten():
    tree, client, checkpoint = kept(retention_ms=RETENTION_MS)
    client.create(b"/a", b"secret")
    client.set(b"/a", b"other")
    store(tree, checkpoint)
    assert has_secret(checkpoint)
    return tree, client, checkpoint


def has_secret(checkpoint):
    return any(b"secret" in value for table in (TAIL, BLOCKS) for _, value in checkpoint.read(table))


def test_a_quiet_tree_forgets_old_values_and_keeps_the_revision_of_its_last_change():
    tree, client, checkpoint = overwritten()
    raw, last = tree.raw, tree.raw.zxid
    client.close()
    store(tree, checkpoint)
    raw.history.expire(tree.now_ms, raw.zxid)
    assert not raw.dirty_bytes
    raw.history.expire(tree.now_ms + RETENTION_MS, raw.zxid)
    assert raw.history.changes(last, raw.zxid, 1) == raw.history.since(last) == []
    with pytest.raises(Compacted):
        raw.history.node_at(b"/a", last - 1)
    assert raw.dirty_bytes
    raw.restore_changes(raw.take_changes())
    assert raw.dirty_bytes, "a checkpoint that failed is tried again"
    store(tree, checkpoint)
    assert not has_secret(checkpoint)


def test_with_few_writes_a_value_is_hidden_after_the_retention_and_deleted_after_twice_that():
    tree, client, checkpoint = overwritten()
    raw, revision = tree.raw, tree.raw.zxid
    for second in range(1, 21):
        tree.now_ms += 1_000
        client.set(b"/a")
        raw.history.expire(tree.now_ms, raw.zxid)
        store(tree, checkpoint)
        assert raw.history.oldest == (revision + second - 10 if second >= 10 else 0)
    assert raw.history.oldest_time_ms() == tree.now_ms - 10_010
    assert not has_secret(checkpoint)


def test_no_change_follows_the_last_one():
    tree, _, _ = overwritten()
    history, last = tree.raw.history, tree.raw.zxid
    assert (history.next_change_ms(last - 1), history.next_change_ms(last)) == (tree.now_ms, None)


def test_a_checkpoint_that_has_expired_changes_does_not_bring_them_back():
    tree, client, checkpoint = overwritten()
    client.close()
    log = tree.raw.history.log
    log.load(checkpoint.read, tree.raw.zxid)
    assert (log.oldest, log.size_bytes) == (tree.raw.zxid, 0)


def test_while_nothing_is_due_no_block_is_read_again():
    tree, client, checkpoint = kept(retention_ms=RETENTION_MS)
    client.create(b"/a", bytes(1_000_000))
    for _ in range(3):
        tree.now_ms += 1_000
        client.set(b"/a", bytes(1_000_000))
    store(tree, checkpoint)
    history, reads = tree.raw.history, []
    history.expire(tree.now_ms, tree.raw.zxid)
    history.log.read_stored = lambda *where: reads.append(where) or checkpoint.read_stored(*where)
    history.expire(tree.now_ms + 1_000, tree.raw.zxid)
    assert not reads
    history.expire(tree.now_ms + RETENTION_MS, tree.raw.zxid)
    assert history.oldest == tree.raw.zxid - 1
