"""The copy of a tree that a proxy starts from."""

from tests.tree.past import MIB, kept, store, value_at
from tests.tree.tables import Checkpoint, state
from tests.tree.world import EPHEMERAL, SEQUENTIAL, TreeHarness, world
from znoded.jute.ops import Op, Perm
from znoded.tree import reads
from znoded.tree.reconfig import CONFIG
from znoded.tree.rows import copy_rows
from znoded.tree.sessions import attach_mark, next_attach
from znoded.tree.tables import take_everything


def loaded(rows):
    checkpoint = Checkpoint()
    for table, key, value in rows:
        checkpoint.write({table: {key: value}})
    return checkpoint.load()


def busy(sets=600):
    """A tree with something in each table, and history in the checkpoint, in blocks and unpacked."""
    tree, client, checkpoint = kept(MIB)
    client.create(b"/a", acl=world(Perm.ALL & ~Perm.ADMIN))
    client.create(b"/a/e", flags=EPHEMERAL)
    client.create(b"/a/s", flags=SEQUENTIAL)
    client.create_container(b"/c")
    for number in range(sets):
        client.set(b"/a", b"%500d" % number)
        if number == sets * 2 // 3:
            store(tree, checkpoint)
    return tree, client, checkpoint


def test_the_copy_is_the_tree_as_it_was_when_it_was_taken():
    tree, client, _ = busy()
    expected = state(loaded(copy_rows(tree.raw, MIB)))
    assert expected == state(tree.raw)
    rows = copy_rows(tree.raw, MIB)
    client.set(b"/a", b"later")
    client.create(b"/a/later", flags=SEQUENTIAL)
    client.close()
    assert state(loaded(rows)) == expected


def test_it_has_every_table_of_a_checkpoint():
    tree, _, _ = busy()
    assert {table for table, _, _ in copy_rows(tree.raw, MIB)} == set(take_everything(tree.raw))


def test_history_beyond_the_proxys_limit_is_left_out():
    tree, _, _ = busy()
    raw = tree.raw
    copy = loaded(copy_rows(raw, 0))
    assert raw.history.oldest < copy.history.oldest < raw.zxid
    assert state(copy) == state(raw, copy.history.oldest)


def test_history_from_before_the_proxys_retention_is_left_out():
    raw = busy(1500)[0].raw
    for age_ms in range(0, 1000, 100):
        copy = loaded(copy_rows(raw, MIB, raw.time_ms - age_ms))
        assert raw.time_ms - age_ms - 300 < copy.history.oldest_time_ms() <= raw.time_ms - age_ms
        assert state(copy) == state(raw, copy.history.oldest)


def test_history_that_is_dropped_meanwhile_is_left_out():
    tree, _, checkpoint = busy()
    rows = copy_rows(tree.raw, MIB)
    expected = value_at(tree.raw.history, b"/a", tree.raw.zxid - 1)
    checkpoint.tables.clear()
    copy = loaded(rows)
    assert copy.history.oldest > tree.raw.history.oldest
    assert value_at(copy.history, b"/a", copy.zxid - 1) == expected


def test_a_tree_without_history_is_copied():
    tree = TreeHarness().raw
    assert state(loaded(copy_rows(tree, MIB))) == state(tree)


def test_a_tree_without_a_checkpoint_stores_its_history_alone():
    tree, client, checkpoint = kept(MIB)
    client.create(b"/a", b"first")
    revision = tree.raw.zxid
    for number in range(600):
        client.set(b"/a", b"%500d" % number)
        checkpoint.write(tree.raw.take_history())
    assert (tree.raw.dirty.nodes, tree.raw.dirty_bytes) == ({}, 0)
    assert b"first" in value_at(tree.raw.history, b"/a", revision)


def test_a_proxy_shows_another_config_than_it_has():
    tree = TreeHarness().raw
    tree.shown_config = tree.nodes[b"/"]
    assert reads.read(tree, Op.GET_DATA, CONFIG, ()) == (0, tree.nodes[b"/"], b"")


def test_an_attach_tells_the_mark_of_its_process():
    assert attach_mark(next_attach(next_attach(0, 3, 7), 255, 0xABCDEF)) == 0xABCDEF
