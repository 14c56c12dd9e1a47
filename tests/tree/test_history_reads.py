"""Looking into the history: znodes, ranges and changes of the past, wherever they are kept."""

from __future__ import annotations

from itertools import chain

import pytest

from tests.support.effort import no_more_work_than
from tests.tree.past import MIB, kept, range_at, store, value_at
from tests.tree.world import (
    Client,
    TreeHarness,
    create,
    world,
)
from znoded.jute.ops import Perm
from znoded.tree.history.history import CHANGES_BYTES, EXTRA_CHANGES, MAX_SORTED_CHILDREN, Compacted, LargeRevision
from znoded.tree.history.log import BLOCK_CHANGES
from znoded.tree.history.segment import Unreadable
from znoded.tree.znode import data_of, parsed_stat


def test_a_revision_of_very_many_changes_is_told_and_looked_into_quickly() -> None:
    """Everybody waits: it took some seconds when each change looked through all behind it."""
    tree, client, _ = kept()
    client.create(b"/a")
    before = tree.raw.zxid
    client.multi(*[create(b"/a/%05d" % number) for number in range(10_000)])
    history = tree.raw.history
    with no_more_work_than(steps=20_000_000):
        changes = list(chain.from_iterable(history.changes_of(tree.raw.zxid, b"/a", bool)))
        found = history.range_slice(b"/a", before, b"", 200, {b"/a": sorted(tree.raw.children[b"/a"])}).nodes
    assert len(changes) == 10_000
    assert all(change.current == tree.raw.nodes[change.path] for change in changes)
    assert [past.path for past in found] == [b"/a"]


def test_a_large_revision_is_read_in_steps_while_the_history_goes_on() -> None:
    tree, client, _ = kept(64 * MIB)
    begin, history = tree.raw.zxid, tree.raw.history
    client.create(b"/a")
    paths = [b"/a/%d" % number for number in range(EXTRA_CHANGES + 11)]
    client.multi(*map(create, paths))
    assert [change.path for change in history.changes(begin, begin + 2, 10)] == [b"/a"]
    with pytest.raises(LargeRevision):
        history.changes(begin + 1, begin + 2, 10)
    for _ in ("not packed", "packed"):
        found = []
        for step in history.changes_of(begin + 2, b"/a", bool):
            found += [change.path for change in step]
            client.set(b"/a", bytes(100_000))
        assert found == paths[::-1]
    assert not any(history.changes_of(begin + 2, b"/other", bool))


@pytest.mark.parametrize("error", [Compacted, Unreadable])
def test_steps_end_with_an_error_if_the_history_is_dropped_or_replaced(error: type[Exception]) -> None:
    tree, client, _ = kept()
    client.create(b"/a")
    steps = tree.raw.history.changes_of(tree.raw.zxid, b"/", bool)
    next(steps)
    if error is Compacted:
        tree.raw.history.log.drop_all(tree.raw.zxid)
    else:
        tree.raw.nodes = dict(tree.raw.nodes)
    with pytest.raises(error):
        list(steps)


def test_changes_come_in_portions_of_a_bounded_size() -> None:
    tree, client, _ = kept(64 * MIB)
    client.create(b"/a", b"x" * 500_000)
    begin = tree.raw.zxid
    for _ in range(40):
        client.set(b"/a", b"x" * 500_000)
    portion = tree.raw.history.changes(begin, tree.raw.zxid, 1_000)
    size_bytes = sum(len(change.previous or b"") + len(change.current or b"") for change in portion)
    assert CHANGES_BYTES <= size_bytes < CHANGES_BYTES + 1_100_000


def test_a_slice_of_a_range_ends_although_nothing_was_found() -> None:
    tree, client, _ = kept()
    begin = tree.raw.zxid
    for number in range(1_500):
        client.create(b"/%04d" % number)
    found = tree.raw.history.range_slice(b"/", begin, b"/zookeeper", 10, {})
    assert [node.path for node in found.nodes] == [b"/zookeeper/config", b"/zookeeper/quota"]
    assert found.resume_after is None
    found = tree.raw.history.range_slice(b"/", begin, b"/", 10, {})
    assert (found.nodes, found.resume_after) == ([], b"/0238")
    assert len(range_at(tree.raw.history, b"/", begin, b"", 10)) == 4


def test_a_range_lacks_what_a_stored_segment_knows_to_be_created_later() -> None:
    tree, client, checkpoint = kept()
    history = tree.raw.history
    history.log.block_changes = history.log.segment_bytes = 1
    client.create(b"/a")
    begin = tree.raw.zxid
    client.create(b"/a/later")
    client.set(b"/a")
    store(tree, checkpoint)
    assert [path for path, _ in range_at(history, b"/a", begin, b"", 10)] == [b"/a"]


def test_a_range_asks_for_very_many_children_sorted_and_goes_on_below_any_of_them() -> None:
    tree, client, _ = kept()
    client.multi(*[create(b"/%04d" % number) for number in range(MAX_SORTED_CHILDREN)])
    for path in (b"/a", b"/a/x", b"/a/y", b"/a-b", b"/b"):
        client.create(path)
    history, revision = tree.raw.history, tree.raw.zxid
    assert history.range_slice(b"/", revision, b"/a/x", 2, {}) == ([], b"/a/x", b"/")
    assert [path for path, _ in range_at(history, b"/", revision, b"/a/x", 2)] == [b"/a/y", b"/b"]


def test_a_range_goes_on_after_the_last_child_of_a_parent() -> None:
    tree, client, _ = kept()
    for path in (b"/t", b"/t/a", b"/t/a/x", b"/t/b"):
        client.create(path)
    assert [path for path, _ in range_at(tree.raw.history, b"/t", tree.raw.zxid, b"/t/a/y", 10)] == [b"/t/b"]


def test_a_slice_of_a_range_ends_earlier_where_each_path_was_touched_often() -> None:
    tree, client, _ = kept()
    history = tree.raw.history
    history.log.block_changes = 20
    paths = [b"/a/%02d" % number for number in range(20)]
    for path in (b"/a", *paths):
        client.create(path)
    begin = tree.raw.zxid
    for _ in range(300):
        for path in paths:
            client.set(path)
    found = history.range_slice(b"/a", begin, b"/a", 1000, {})
    assert 10 < len(found.nodes) < 20
    assert [path for path, _ in range_at(history, b"/a", begin, b"/a", 1000)] == paths


def test_watches_that_missed_too_much_of_what_is_stored_are_told_so(monkeypatch: pytest.MonkeyPatch) -> None:
    tree, client, checkpoint = kept(MIB)
    begin = tree.raw.zxid
    client.create(b"/a")
    for _ in range(2_000):
        client.set(b"/a", b"x" * 100)
    store(tree, checkpoint)
    assert tree.raw.history.since(begin) is not None
    monkeypatch.setattr("znoded.tree.history.history.CATCH_UP_BYTES", 1)
    assert tree.raw.history.since(begin) is None


def test_stored_changes_are_told_in_order_also_the_second_time() -> None:
    tree, client, checkpoint = kept()
    history, begin = tree.raw.history, tree.raw.zxid
    history.log.block_changes = history.log.segment_bytes = 1
    paths = [b"/a", b"/b", b"/c"]
    for path in paths:
        client.create(path)
    store(tree, checkpoint)
    for _ in range(2):
        assert [change.path for change in history.changes(begin, tree.raw.zxid, 10)] == paths


def test_the_deletions_of_a_znodes_children_are_told_the_last_one_first(monkeypatch: pytest.MonkeyPatch) -> None:
    tree, client, _ = kept()
    history, begin = tree.raw.history, tree.raw.zxid
    history.log.block_changes = 1
    paths = [b"/other", b"/p", b"/p/a", b"/p/b", b"/p/b/below"]
    for path in paths:
        client.create(path)
    for path in reversed(paths):
        client.delete(path)
    assert [deletion.path for deletion in history.deletions_below(b"/p", begin) or ()] == [b"/p/a", b"/p/b"]
    monkeypatch.setattr("znoded.tree.history.history.DELETION_SCAN_BYTES", 1)
    assert history.deletions_below(b"/p", begin) is None


def test_a_znode_is_taken_back_over_several_blocks_of_its_children() -> None:
    tree, client, checkpoint = kept()
    history = tree.raw.history
    history.log.block_changes = history.log.segment_bytes = 1
    client.create(b"/p", b"old")
    revision, old = tree.raw.zxid, tree.raw.nodes[b"/p"]
    for path in (b"/p/a", b"/p/b"):
        client.create(path)
    client.set(b"/p", b"new")
    store(tree, checkpoint)
    assert value_at(history, b"/p", revision) == old


def test_a_znode_and_a_range_are_taken_back_when_every_change_is_packed() -> None:
    tree, client, _ = kept()
    history = tree.raw.history
    history.log.block_changes = 1
    client.create(b"/p")
    revision, old = tree.raw.zxid, tree.raw.nodes[b"/p"]
    client.create(b"/p/c")
    client.create(b"/other")
    client.set_acl(b"/other", world(Perm.READ))
    history.log.pack_ahead()
    assert value_at(history, b"/p", revision) == old
    assert range_at(history, b"/p", revision, b"", 10) == [(b"/p", old)]


def test_a_path_is_found_among_those_of_many_pages() -> None:
    tree, client, checkpoint = kept(2 * MIB)
    begin = tree.raw.zxid
    paths = [b"/a-znode-with-a-long-name-%04d" % number for number in range(600)]
    for path in paths:
        client.create(path, b"old")
    revision = tree.raw.zxid
    for path in paths * 3:
        client.set(path, b"x" * 100)
    store(tree, checkpoint)
    missed = tree.raw.history.since(begin)
    assert missed is not None
    assert {path for _, _, path, _ in missed} == {b"/", *paths}
    for path in paths[:2] + paths[-2:]:
        old = value_at(tree.raw.history, path, revision)
        assert old is not None
        assert old[4:7] == b"old"
    found = range_at(tree.raw.history, b"/", revision, paths[9], 3)
    assert [(path, old[4:7]) for path, old in found] == [(path, b"old") for path in paths[10:13]]


@pytest.mark.parametrize("more", [0, BLOCK_CHANGES])
def test_a_change_has_the_znode_as_it_was_before_a_childs_and_its_own(
    tree: TreeHarness, client: Client, more: int
) -> None:
    begin = tree.raw.zxid
    client.create(b"/p", b"1")
    client.create(b"/p/c")
    client.set(b"/p", b"2")
    for _ in range(more):
        client.set(b"/p/c")
    made = tree.raw.history.changes(begin, tree.raw.zxid, 100)[0]
    assert made.current is not None
    assert (data_of(made.current), parsed_stat(made.current).num_children) == (b"1", 0)


def test_the_past_is_found_over_many_blocks() -> None:
    tree, client, _ = kept()
    history = tree.raw.history
    names = [b"/a", b"/b", b"/c", b"/d"]

    def close_block() -> None:
        for _ in range(BLOCK_CHANGES):
            client.set(b"/d")

    for name in names:
        client.create(name, b"old")
    close_block()
    client.create(b"/b/early")
    revision = tree.raw.zxid
    close_block()
    close_block()
    client.create(b"/a/x")
    close_block()
    client.create(b"/a/y")
    client.set(b"/a", b"new")
    close_block()
    of_a = value_at(history, b"/a", revision)
    assert of_a is not None
    assert parsed_stat(of_a).num_children == 0
    assert [path for path, _ in range_at(history, b"/a", revision, b"", 10)] == [b"/a"]
    found = [path for path, _ in range_at(history, b"/", revision, b"", 100) if not path.startswith(b"/zookeeper")]
    assert found == [b"/", b"/a", b"/b", b"/b/early", b"/c", b"/d"]
    assert [change.path for change in history.changes(revision - 1, revision, 10)] == [b"/b/early"]


def test_a_past_range_has_the_deleted_znodes_that_sort_after_all_present_ones() -> None:
    tree, client, _ = kept()
    paths = [b"/a", b"/a/b", b"/a/y", b"/a/z"]
    for path in paths:
        client.create(path)
    before = tree.raw.zxid
    for path in paths[2:]:
        client.delete(path)
    assert [past.path for past in tree.raw.history.range_slice(b"/a", before, b"", 10, {}).nodes] == paths
