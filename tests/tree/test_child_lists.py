"""The cache of encoded child lists: it always gives what encoding `Tree.children` gives, within its bound."""

import random
import tracemalloc

import pytest

from tests.tree.tables import Checkpoint
from tests.tree.world import EPHEMERAL, SEQUENTIAL, TreeHarness, check, create, delete
from znoded.jute.primitives import encode_strings
from znoded.tree import child_lists
from znoded.tree.child_lists import BLOCK_NAMES
from znoded.tree.options import TreeOptions


def uncached(tree, parent):
    return encode_strings([path.rpartition(b"/")[2] for path in tree.children.get(parent, ())])


def filled(counts, **options):
    tree = TreeHarness(TreeOptions(**options))
    client = tree.session()
    for parent, count in counts.items():
        client.create(parent)
        client.multi(*(create(b"%s/child-%06d" % (parent, n)) for n in range(count)))
    return tree.raw, client


@pytest.fixture
def encoded_names(monkeypatch):
    """The paths whose names have been encoded."""
    seen, encode = [], child_lists._encode

    def counting(paths, name_at):
        paths = list(paths)
        seen.extend(paths)
        return encode(paths, name_at)

    monkeypatch.setattr(child_lists, "_encode", counting)
    return seen


@pytest.mark.parametrize("limit_bytes", [0, 3000, 12_000, 1 << 20])
@pytest.mark.parametrize("seed", range(3))
def test_a_listing_equals_the_uncached_one_after_any_changes(monkeypatch, seed, limit_bytes):
    monkeypatch.setattr(child_lists, "BLOCK_NAMES", 6)
    chance = random.Random(seed)
    tree = TreeHarness(TreeOptions(child_lists_bytes=limit_bytes))
    raw, lists, client, guest = tree.raw, tree.raw.child_lists, tree.session(), tree.session(2)
    parents = [b"/", b"/a", b"/aa", b"/a/a"]
    checkpoint = Checkpoint()

    def some(parent):  # names that contain one another
        return parent.rstrip(b"/") + b"/" + b"a" * chance.randint(1, 9) + b"b" * chance.randint(0, 5)

    def child(parent):
        paths = list(raw.children.get(parent, ())) or [some(parent)]
        return chance.choice([paths[0], paths[-1], chance.choice(paths)])

    for step in range(1500):
        parent = chance.choice(parents)
        is_growing = step % 750 < 500
        match chance.randrange(10):
            case 0 | 1 | 2 | 3 if is_growing:
                client.create(parent)
                client.create(some(parent), flags=chance.choice([0, SEQUENTIAL]))
            case 4:
                guest.create(some(parent), flags=EPHEMERAL)
            case 5:
                again = child(parent)
                client.multi(delete(again), create(again), create(some(parent)), check(chance.choice([b"/", b"/no"])))
            case 6 if step % 10 == 0:
                tree.expire(guest)
                guest = tree.session(3 + step)
            case 7 if step % 20 == 0:
                checkpoint.write(raw.take_changes())
                raw.load(lambda table: sorted(checkpoint.read(table)))  # which changes the order of children
            case _:
                client.delete(child(parent))
        if chance.random() < 0.6:
            listed = chance.choice(parents)
            assert lists.encoded(listed) == uncached(raw, listed)
        assert lists.size_bytes == sum(kept.size_bytes for kept in lists.cached.values()) <= limit_bytes


@pytest.mark.parametrize("place", [0, 2500, -1])
def test_a_change_costs_a_block_and_a_repeated_listing_nothing(encoded_names, place):
    tree, client = filled({b"/q": 5000})
    lists = tree.child_lists
    for step in range(80):
        encoded_names.clear()
        client.delete(list(tree.children[b"/q"])[place])
        client.create(b"/q/new-%d" % step)
        assert not encoded_names
        expected = round(lists.share_to_encode(b"/q") * 5000)
        listed = lists.encoded(b"/q")
        assert len(encoded_names) <= expected <= (5000 if step < 2 else BLOCK_NAMES + 1)
        assert lists.share_to_encode(b"/q") == 0
        assert lists.encoded(b"/q") is listed
    assert listed == uncached(tree, b"/q")


def test_a_list_that_changes_without_being_listed_is_dropped():
    tree, client = filled({b"/q": 100})
    tree.child_lists.encoded(b"/q")
    for path in list(tree.children[b"/q"])[:51]:
        assert b"/q" in tree.child_lists.cached
        client.delete(path)
    assert (tree.child_lists.cached, tree.child_lists.size_bytes) == ({}, 0)


def test_a_list_that_has_been_thinned_out_is_divided_again(encoded_names):
    tree, client = filled({b"/q": 20 * BLOCK_NAMES})
    whole = 0
    for path in [path for n, path in enumerate(tree.children[b"/q"]) if n % 8]:
        client.delete(path)
        encoded_names.clear()
        assert tree.child_lists.encoded(b"/q") == uncached(tree, b"/q")
        whole += len(encoded_names) > BLOCK_NAMES
    assert whole == 3  # at the first listing, at the first change, and once for that


def test_many_changes_at_once_call_the_pulse():
    tree, client = filled({b"/q": 5000})
    for doomed in ([], [b"/q/child-000001"], list(tree.children[b"/q"])[::BLOCK_NAMES]):
        client.multi(*map(delete, doomed))
        calls = []
        tree.pulse = lambda calls=calls: calls.append(1)
        assert tree.child_lists.encoded(b"/q") == uncached(tree, b"/q")
        assert calls


def test_the_least_recently_listed_is_dropped_and_one_above_the_bound_drops_nothing():
    tree, _ = filled({b"/a": 10, b"/b": 10, b"/c": 10, b"/large": 200}, child_lists_bytes=2000)
    for parent in (b"/a", b"/b", b"/a", b"/c", b"/large"):
        assert tree.child_lists.encoded(parent) == uncached(tree, parent)
    assert list(tree.child_lists.cached) == [b"/a", b"/c"]


@pytest.mark.parametrize(("parents", "count"), [(100, 5), (20, 45), (1, 1366), (1, 2731)])
def test_the_estimate_of_memory_is_on_the_high_side(parents, count):
    tree, client = filled({b"/p%d" % n: count for n in range(parents)})
    paths = list(tree.children)
    tracemalloc.start()
    try:
        for _ in range(2):
            for parent in paths:
                client.create(parent + b"/more", flags=SEQUENTIAL)
                tree.child_lists.encoded(parent)
        snapshot = tracemalloc.take_snapshot().filter_traces([tracemalloc.Filter(True, child_lists.__file__)])
    finally:
        tracemalloc.stop()
    assert 0 < sum(trace.size for trace in snapshot.traces) <= tree.child_lists.size_bytes
