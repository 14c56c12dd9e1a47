"""The history: what is recorded, how long it is kept, and what it takes. Whether it is right is the model's to say."""

from __future__ import annotations

import tracemalloc
from itertools import pairwise

import pytest

from tests.tree.past import MIB, kept, store, value_at
from tests.tree.tables import Checkpoint, use_everything
from tests.tree.world import (
    CHANGED,
    CHILDREN,
    CREATED,
    DELETED,
    EPHEMERAL,
    EPHEMERAL_SEQUENTIAL,
    START_MS,
    Client,
    TreeHarness,
    create,
    only,
    set_data,
    world,
)
from znoded.jute.ops import Perm
from znoded.jute.records import Acl
from znoded.tree.acl import SUPER
from znoded.tree.history.block import MAX_ACL_BYTES, NOBODY, Block, ChangeKind
from znoded.tree.history.log import BLOCK_BYTES, BLOCK_CHANGES
from znoded.tree.history.segment import (
    ABSENT,
    OF_CHILDREN,
    Segment,
    Touch,
    decode_segment,
    first_revision,
    make_directory,
    mark,
    tops_of,
    with_checksum,
)
from znoded.tree.options import TreeOptions
from znoded.tree.reconfig import _publish
from znoded.tree.tree import Tree


def bytes_in(checkpoint: Checkpoint) -> int:
    """What the tables of the history hold."""
    tables = [table for name, table in checkpoint.tables.items() if name.startswith(b"history")]
    return sum(len(value) for table in tables for value in table.values())


# ---- what is recorded


def test_every_change_is_recorded_with_those_of_the_parents_children(tree: TreeHarness, client: Client) -> None:
    begin = tree.raw.zxid
    client.create(b"/a")
    client.set(b"/a")
    client.set_acl(b"/a", world(Perm.ALL))
    client.create(b"/a/e", flags=EPHEMERAL)
    client.close()
    assert tree.raw.history.since(begin, [b"/", b"/a"]) == [
        (begin + 1, CREATED, b"/a", True),
        (begin + 1, CHILDREN, b"/", True),
        (begin + 2, CHANGED, b"/a", True),
        (begin + 4, CREATED, b"/a/e", True),
        (begin + 4, CHILDREN, b"/a", True),
        (begin + 5, DELETED, b"/a/e", True),
        (begin + 5, CHILDREN, b"/a", True),
    ]
    assert tree.raw.history.since(begin + 5) == []


@pytest.mark.parametrize("block_changes", [1, BLOCK_CHANGES])
def test_who_might_read_is_judged_by_the_acl_that_the_znode_or_the_parent_had(
    tree: TreeHarness, client: Client, block_changes: int
) -> None:
    tree.raw.history.log.block_changes = block_changes
    closed, ann = only(b"digest", b"ann:x"), tree.session(0x200, (b"digest", b"ann:x"))
    client.create(b"/p")
    begin = tree.raw.zxid
    ann.create(b"/p/k", acl=closed)
    ann.set_acl(b"/p", closed)
    ann.delete(b"/p/k")
    ann.create(b"/p/open")
    ann.delete(b"/p/open")
    ann.delete(b"/p")
    client.create(b"/p")
    expected = [
        (begin + 1, CREATED, b"/p/k", False),
        (begin + 1, CHILDREN, b"/p", True),
        (begin + 3, DELETED, b"/p/k", False),
        (begin + 3, CHILDREN, b"/p", False),
        (begin + 4, CREATED, b"/p/open", True),
        (begin + 4, CHILDREN, b"/p", False),
        (begin + 5, DELETED, b"/p/open", True),
        (begin + 5, CHILDREN, b"/p", False),
        (begin + 6, DELETED, b"/p", False),
        (begin + 7, CREATED, b"/p", True),
    ]
    assert tree.raw.history.since(begin, [b"/p"], client.identities) == expected
    for_ann = tree.raw.history.since(begin, [b"/p"], ann.identities)
    assert for_ann == [(*change[:3], True) for change in expected]


def test_a_change_has_both_znodes_its_time_and_the_acl(tree: TreeHarness, client: Client) -> None:
    acl = only(b"ip", b"127.0.0.1")
    client.create(b"/a", b"1", acl=acl)
    begin = tree.raw.zxid
    first = tree.raw.nodes[b"/a"]
    client.set(b"/a", b"2")
    second = tree.raw.nodes[b"/a"]
    client.set_acl(b"/a", world(Perm.ALL))
    third = tree.raw.nodes[b"/a"]
    client.delete(b"/a")
    changes = tree.raw.history.changes(begin, tree.raw.zxid, 100)
    assert [change[:5] for change in changes] == [
        (begin + 1, ChangeKind.DATA_CHANGED, b"/a", first, second),
        (begin + 2, ChangeKind.ACL_CHANGED, b"/a", second, third),
        (begin + 3, ChangeKind.DELETED, b"/a", third, None),
    ]
    assert [change.acl for change in changes] == [acl, acl, None]
    assert [change.time_ms for change in changes] == [tree.now_ms - 2, tree.now_ms - 1, tree.now_ms]
    assert tree.now_ms > START_MS


def test_a_multi_is_one_revision_and_one_that_fails_none(tree: TreeHarness, client: Client) -> None:
    begin = tree.raw.zxid
    client.multi(create(b"/a"), create(b"/a/b"), set_data(b"/a", b"x"))
    client.multi(create(b"/c"), set_data(b"/absent", b"x"))
    changes = tree.raw.history.changes(begin, tree.raw.zxid, 1)
    assert [(change.revision, change.path) for change in changes] == [
        (begin + 1, path) for path in (b"/a", b"/a/b", b"/a")
    ]
    assert tree.raw.history.changes(begin + 1, tree.raw.zxid, 1) == []


def test_usage_that_a_quota_counts_is_no_change(tree: TreeHarness, client: Client) -> None:
    for path in (b"/q", b"/zookeeper/quota/q", b"/zookeeper/quota/q/zookeeper_limits"):
        client.create(path, b"count=-1,bytes=-1")
    client.create(b"/zookeeper/quota/q/zookeeper_stats")
    begin = tree.raw.zxid
    client.set(b"/q", b"longer")
    assert [change.path for change in tree.raw.history.changes(begin, tree.raw.zxid, 9)] == [b"/q"]


def test_what_a_change_of_the_usage_made_is_the_same_in_every_form_of_the_history(
    tree: TreeHarness, client: Client
) -> None:
    """Members pack their history at different times."""
    stats = b"/zookeeper/quota/q/zookeeper_stats"
    begin = tree.raw.zxid
    for path in (b"/q", b"/zookeeper/quota/q", b"/zookeeper/quota/q/zookeeper_limits"):
        client.create(path, b"count=-1,bytes=-1")
    client.create(stats, b"count=0,bytes=0")
    client.set(b"/q", b"longer")
    client.set(stats, b"count=7,bytes=7")
    client.set(b"/q", b"")
    client.delete(stats)
    changes = tree.raw.history.changes(begin, tree.raw.zxid, 99)
    tree.raw.history.log._close_newest()
    assert tree.raw.history.changes(begin, tree.raw.zxid, 99) == changes


def test_an_acl_that_is_too_long_to_keep_lets_nobody_read_the_past(tree: TreeHarness, client: Client) -> None:
    long = (Acl(31, b"world", b"anyone"), Acl(31, b"digest", b"u:" + b"h" * MAX_ACL_BYTES))
    client.create(b"/a", acl=long)
    begin = tree.raw.zxid
    client.set(b"/a")
    for _ in range(BLOCK_CHANGES):
        client.set(b"/")
    past = tree.raw.history.node_at(b"/a", begin)
    assert past is not None
    assert past.acl == NOBODY
    for identities, might_read in ((client.identities, None), ((SUPER,), True)):
        assert tree.raw.history.since(begin, [b"/a"], identities)[0] == (begin + 1, CHANGED, b"/a", might_read)


def test_a_lock_that_is_kept_under_another_name_after_its_session_expired_is_two_changes(tree: TreeHarness) -> None:
    client = tree.session(0x500)
    for path, data in ((b"/zookeeper/lock_delay", b""), (b"/zookeeper/lock_delay/l", b"5000"), (b"/l", b"")):
        client.create(path, data)
    client.create(b"/l/lock-", flags=EPHEMERAL_SEQUENTIAL)
    before = tree.raw.zxid
    held = tree.raw.nodes[b"/l/lock-0000000000"]
    tree.expire(client)
    gone, kept = tree.raw.history.changes(before, tree.raw.zxid, 10)
    assert (gone.path, gone.previous, gone.current) == (b"/l/lock-0000000000", held, None)
    assert (kept.path, kept.previous, kept.current) == (
        b"/l/kept-lock-0000000000",
        None,
        tree.raw.nodes[b"/l/kept-lock-0000000000"],
    )


# ---- how much is kept


def test_the_oldest_changes_go_when_there_are_too_many() -> None:
    tree, client, checkpoint = kept(MIB)
    client.create(b"/a")
    revisions = {}
    for number in range(20_000):
        client.set(b"/a", b"%d" % number)
        revisions[tree.raw.zxid] = tree.raw.nodes[b"/a"]
        if number % 3_000 == 0:
            checkpoint.write(tree.raw.take_changes())
    store(tree, checkpoint)
    history = tree.raw.history
    assert history.log.size_bytes <= MIB
    assert bytes_in(checkpoint) < 1.3 * MIB
    assert history.log.size_bytes > 0.7 * MIB, "no more goes than has to"
    assert min(revisions) < history.oldest < max(revisions)
    for revision in list(revisions)[::500]:
        if revision >= history.oldest:
            assert value_at(history, b"/a", revision) == revisions[revision]
    loaded = Tree(tree.raw.options)
    loaded.history.log.read_stored = checkpoint.read_stored
    loaded.load(checkpoint.read)
    assert loaded.history.oldest == history.oldest
    assert value_at(loaded.history, b"/a", history.oldest) == revisions[history.oldest]


def test_what_was_dropped_while_a_checkpoint_failed_leaves_the_tables_with_the_next() -> None:
    tree, client, checkpoint = kept(MIB)
    client.create(b"/a")
    for _ in range(5):
        for _ in range(2_000):
            client.set(b"/a", b"x" * 100)
        store(tree, checkpoint)
        for _ in range(2_000):
            client.set(b"/a", b"x" * 100)
        tree.raw.restore_changes(tree.raw.take_changes())
    store(tree, checkpoint)
    tables = checkpoint.tables
    segments = [decode_segment(value) for value in tables[b"history_segments"].values()]
    assert set(tables[b"history"]) == set(tables[b"history_paths"]) == {segment.key for segment in segments}
    assert sorted(segment.last_revision for segment in segments)[0] > tree.raw.history.oldest
    assert min(map(first_revision, tables[b"history_tail"])) >= max(segment.last_revision for segment in segments)


def test_changes_older_than_the_retention_go_with_the_next_checkpoint() -> None:
    tree, client, checkpoint = kept(2 * MIB, retention_ms=10_000)
    client.create(b"/a")
    for _ in range(5_000):
        client.set(b"/a")
    store(tree, checkpoint)
    old = tree.raw.zxid
    assert tree.raw.history.oldest == 0
    tree.now_ms += 11_000
    for _ in range(5_000):
        client.set(b"/a")
    tree.raw.history.expire(tree.now_ms, tree.raw.zxid)
    store(tree, checkpoint)
    assert tree.raw.history.oldest == old
    assert value_at(tree.raw.history, b"/a", tree.raw.history.oldest) is not None


def test_a_clock_that_is_set_back_drops_nothing() -> None:
    tree, client, checkpoint = kept(retention_ms=10_000)
    client.create(b"/a")
    oldest = tree.raw.history.oldest
    tree.now_ms -= 1_000_000
    client.set(b"/a")
    tree.raw.history.expire(tree.now_ms, tree.raw.zxid)
    store(tree, checkpoint)
    assert tree.raw.history.oldest == oldest


# ---- what it takes


@pytest.mark.tier("ci")
def test_only_what_is_not_in_the_checkpoint_stays_in_memory() -> None:
    tree, client, checkpoint = kept(64 * MIB)
    raw = tree.raw
    for number in range(100):
        client.create(b"/%d" % number)
    tracemalloc.start()
    try:
        before, _ = tracemalloc.get_traced_memory()
        for number in range(20_000):
            client.set(b"/%d" % (number % 100), b"x" * 100)
            tree.log.clear()
            raw.events.clear()
            if number % 4_000 == 0:
                checkpoint.tables = {}
                raw.take_changes()
        raw.take_changes()
        raw.take_changes()
        taken_bytes = tracemalloc.get_traced_memory()[0] - before
    finally:
        tracemalloc.stop()
    assert raw.history.log.size_bytes > 3 * MIB
    assert taken_bytes < 2.5 * MIB


def test_a_stuck_checkpoint_does_not_let_memory_grow_without_a_limit() -> None:
    tree, client, _ = kept(2 * MIB)
    client.create(b"/a")
    for _ in range(30):
        client.set(b"/a", b"x" * 300_000)
        tree.raw.restore_changes(tree.raw.take_changes())
    assert tree.raw.history.log.size_bytes <= 2 * MIB
    assert tree.raw.history.log.unstored_bytes > MIB, "a checkpoint is due by what it would write"


def test_a_revision_of_many_large_changes_makes_many_blocks() -> None:
    tree, client, checkpoint = kept(64 * MIB)
    for number in range(40):
        client.create(b"/%d" % number, b"x" * 100_000, flags=EPHEMERAL)
    before = tree.raw.zxid
    client.close()
    tree.session(0x200)
    for _ in range(2):
        tree.raw.history.log.add((tree.raw.zxid, 0, ChangeKind.DATA_CHANGED, b"/", b"", b"", None, b"", b"", None), 1)
        tree.raw.zxid += 1
    store(tree, checkpoint)
    segments = [decode_segment(value) for value in checkpoint.tables[b"history_segments"].values()]
    sizes = [end - start for segment in segments for start, end in pairwise((0, *segment.block_ends))]
    assert max(sizes) < BLOCK_BYTES + 110_000
    for number in range(40):
        assert value_at(tree.raw.history, b"/%d" % number, before) is not None
        assert value_at(tree.raw.history, b"/%d" % number, before + 1) is None


@pytest.mark.tier("units")
@pytest.mark.no_cover
def test_a_revision_of_very_many_changes_with_an_acl_each_is_stored() -> None:
    """More than a block can number, in one checkpoint before they are packed, and in the next one after it."""
    tree, client, checkpoint = kept(64 * MIB)
    many = (1 << 16) + 100
    for number in range(many):
        acl = (Acl(31, b"digest", b"u:%d" % number), Acl(31, b"world", b"anyone"))
        client.create(b"/%d" % number, acl=acl, flags=EPHEMERAL)
    before = tree.raw.zxid
    client.close()
    history = tree.raw.history
    for session_id in (0x200, 0x300):
        store(tree, checkpoint)
        for number in (0, 1, many // 2, many - 1):
            past = history.node_at(b"/%d" % number, before)
            assert past is not None
            assert past.acl[0].id == b"u:%d" % number
            assert value_at(history, b"/%d" % number, tree.raw.zxid) is None
        tree.session(session_id).set(b"/")
    store(tree, checkpoint)
    again = checkpoint.load()
    assert again.history.since(before) == history.since(before)


def test_long_acls_count_towards_the_size_of_a_block() -> None:
    tree, client, _ = kept(64 * MIB)
    for number in range(100):
        client.create(b"/%d" % number, acl=(Acl(31, b"digest", b"u:%05000d" % number),), flags=EPHEMERAL)
    before = tree.raw.zxid
    client.close()
    tree.raw.history.log.pack_ahead()
    _, blocks = tree.raw.history.log.kept()
    sizes_bytes = [block.size_bytes for block in blocks if block.last_revision > before]
    assert max(sizes_bytes) < 2 * BLOCK_BYTES < sum(sizes_bytes)


def test_only_what_changed_is_stored_again() -> None:
    tree, client, checkpoint = kept()
    for _ in range(2 * BLOCK_CHANGES + 1):
        client.set(b"/")
    store(tree, checkpoint)
    assert tree.raw.take_changes()[b"history_tail"] == {}
    client.set(b"/")
    assert len(tree.raw.take_changes()[b"history_tail"]) == 1


def test_a_block_ends_by_the_bytes_of_its_changes_too() -> None:
    tree, client, checkpoint = kept()
    client.create(b"/a")
    for _ in range(30):
        client.set(b"/a", b"x" * 10_000)
    store(tree, checkpoint)
    sizes = [len(value) for value in checkpoint.tables[b"history_tail"].values()]
    assert max(sizes) < 2 * BLOCK_BYTES
    assert len(sizes) > 3


@pytest.mark.parametrize(
    ("changes", "size_bytes", "is_packed"),
    [(10, 1, False), (BLOCK_CHANGES * 3 // 4, 1, True), (1, BLOCK_BYTES * 3 // 4, True)],
)
def test_most_of_a_block_is_packed_ahead_and_a_few_changes_are_not(
    changes: int, size_bytes: int, is_packed: bool
) -> None:
    tree, client, _ = kept()
    history, begin = tree.raw.history, tree.raw.zxid
    for _ in range(changes):
        client.set(b"/", b"x" * size_bytes)
    before = history.changes(begin, tree.raw.zxid, changes)
    assert history.log.size_bytes == 0
    history.log.pack_ahead()
    assert (history.log.size_bytes > 0) == is_packed
    assert history.changes(begin, tree.raw.zxid, changes) == before


def test_what_was_taken_back_does_not_fill_a_block() -> None:
    tree, client, _ = kept()
    for _ in range(10):
        client.multi(create(b"/" + b"n" * BLOCK_BYTES), set_data(b"/absent", b""))
    client.set(b"/")
    client.set(b"/")
    assert len(tree.raw.take_changes()[b"history_tail"]) == 1


def test_a_tree_without_a_checkpoint_has_nothing_stored(tree: TreeHarness) -> None:
    assert tree.raw.history.log.read_stored(b"history", b"key", slice(None)) is None


def test_what_no_segment_has_yet_goes_when_it_is_older_than_the_retention() -> None:
    tree, client, _ = kept(retention_ms=10_000)
    client.create(b"/a")
    for _ in range(BLOCK_CHANGES):
        client.set(b"/a")
    begin = tree.raw.history.oldest
    tree.now_ms += 20_000
    client.set(b"/a")
    tree.raw.history.expire(tree.now_ms, tree.raw.zxid)
    assert tree.raw.history.oldest > begin


def test_memory_is_bounded_although_more_may_be_kept() -> None:
    tree, client, _ = kept(256 * MIB)
    tree.raw.history.log.memory_bytes = 64 * MIB
    client.create(b"/a")
    for _ in range(100):
        client.set(b"/a", b"x" * MIB)
    assert tree.raw.history.oldest > 0
    assert tree.raw.history.log.size_bytes <= 64 * MIB


def test_each_kind_of_write_counts_the_size_of_its_change_towards_a_block(tree: TreeHarness) -> None:
    use_everything(tree).set_acl(b"/q", world(Perm.READ))
    _publish(tree.raw, START_MS, b"membership", b"text")
    log = tree.raw.history.log
    (block,) = log.blocks_after(0)
    sizes = [len(path + block.before(index) + block.after(index)) for index, path in enumerate(block.paths)]
    assert (set(block.kinds), log._newest_bytes) == (set(ChangeKind), sum(sizes))


def test_a_block_of_creations_touches_the_parents_that_it_did_not_create() -> None:
    paths = [b"/a", b"/a/b", b"/c/d", b"/c/e"]
    block = Block([(1, 1, ChangeKind.CREATED, path, b"", b"node", None, bytes(32), b"", None) for path in paths])
    assert [sorted(each) for each in block.touched()] == [paths, [], [b"/", b"/c"]]


def test_a_directory_tells_a_range_of_paths_to_its_end() -> None:
    marks: dict[bytes, bytes] = {}
    mark(marks, [b"/c", b"/b"], 0, ABSENT)
    mark(marks, [b"/b", b"/a"], 1, OF_CHILDREN)
    [page] = make_directory(marks)
    stored = with_checksum(page)
    segment = Segment([b"first", b"second"], [], 0, 0, 0, tops_of([page]), [len(stored)])
    touches = segment.touches(b"/b", b"/c", lambda table, key, part: stored[part])
    assert list(touches) == [Touch(b"/b", b"first", ABSENT), Touch(b"/b", b"second", OF_CHILDREN)]


def test_what_a_slow_checkpoint_holds_counts_as_memory_after_it_is_dropped() -> None:
    tree = TreeHarness(TreeOptions(history_memory_bytes=MIB, capacity_bytes=6 * MIB))
    client, raw = tree.session(), tree.raw
    for _ in range(10):
        client.set(b"/", bytes(300_000))
    assert (raw.history.oldest, raw.unstored_bytes // MIB) == (0, 5)
    raw.take_changes()
    assert raw.unstored_bytes == 0
    for _ in range(20):
        client.set(b"/", bytes(300_000))
    assert raw.unstored_bytes < 3 * MIB


def test_the_end_of_a_session_beyond_the_size_limit_can_be_read_until_the_checkpoint() -> None:
    tree, client, _ = kept(MIB)
    for number in range(20):
        client.create(b"/%d" % number, bytes(100_000), flags=1)
    raw, before = tree.raw, tree.raw.zxid
    client.close()
    assert len(raw.history.changes(before, raw.zxid, 100)) == 20
    raw.take_changes()
    assert (raw.history.oldest, raw.history.log.size_bytes) == (raw.zxid, 0)
