"""The retention ends without further writes."""

import pytest

from tests.tree.past import kept, store
from znoded.tree.history.history import Compacted
from znoded.tree.history.log import TAIL
from znoded.tree.history.segment import BLOCKS

RETENTION_MS = 10_000


def overwritten():
    house, client, checkpoint = kept(retention_ms=RETENTION_MS)
    client.create(b"/a", b"secret")
    client.set(b"/a", b"other")
    store(house, checkpoint)
    assert has_secret(checkpoint)
    return house, client, checkpoint


def has_secret(checkpoint):
    return any(b"secret" in value for table in (TAIL, BLOCKS) for _, value in checkpoint.read(table))


def test_a_quiet_tree_forgets_old_values_and_keeps_the_revision_of_its_last_change():
    house, client, checkpoint = overwritten()
    tree, last = house.tree, house.tree.zxid
    client.close()
    store(house, checkpoint)
    tree.history.expire(house.now_ms, tree.zxid)
    assert not tree.dirty_bytes
    tree.history.expire(house.now_ms + RETENTION_MS, tree.zxid)
    assert tree.history.changes(last, tree.zxid, 1) == tree.history.since(last) == []
    with pytest.raises(Compacted):
        tree.history.node_at(b"/a", last - 1)
    assert tree.dirty_bytes
    tree.restore_changes(tree.take_changes())
    assert tree.dirty_bytes, "a checkpoint that failed is tried again"
    store(house, checkpoint)
    assert not has_secret(checkpoint)


def test_with_few_writes_a_value_is_hidden_after_the_retention_and_deleted_after_twice_that():
    house, client, checkpoint = overwritten()
    tree, revision = house.tree, house.tree.zxid
    for second in range(1, 21):
        house.now_ms += 1_000
        client.set(b"/a")
        tree.history.expire(house.now_ms, tree.zxid)
        store(house, checkpoint)
        assert tree.history.oldest == (revision + second - 10 if second >= 10 else 0)
    assert tree.history.oldest_time_ms() == house.now_ms - 10_010
    assert not has_secret(checkpoint)


def test_no_change_follows_the_last_one():
    house, _, _ = overwritten()
    history, last = house.tree.history, house.tree.zxid
    assert (history.next_change_ms(last - 1), history.next_change_ms(last)) == (house.now_ms, None)


def test_a_checkpoint_that_has_expired_changes_does_not_bring_them_back():
    house, client, checkpoint = overwritten()
    client.close()
    log = house.tree.history.log
    log.load(checkpoint.read, house.tree.zxid)
    assert (log.oldest, log.size_bytes) == (house.tree.zxid, 0)
