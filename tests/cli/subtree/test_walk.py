"""The walk over a subtree: its order, and how many round trips it takes."""

import json
import random
import tracemalloc
from unittest.mock import patch

import pytest

from znoded.cli.connection import repeats
from znoded.cli.connection.bursts import Burst
from znoded.cli.connection.zk_client import Connection
from znoded.cli.subtree import walk
from znoded.cli.subtree.paths import is_within, parent_path, tree_order
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.cli.subtree.walk import Walk
from znoded.jute.ops import Op

pytestmark = pytest.mark.tier("ci")


def create(scene, paths):
    with scene.client.transaction() as transaction:
        for path in paths:
            transaction.create(path, path.encode())
    return LiveTree(Connection(scene.hosts), scene.client)


@pytest.mark.parametrize("seed", range(20))
def test_any_shape_comes_in_tree_order_however_far_it_reads_ahead(scene, monkeypatch, seed):
    chance, paths = random.Random(seed), ["/t"]
    for number in range(60):
        paths.append(
            f"{chance.choice(paths[-chance.choice([3, 60]) :])}/{chance.choice(['a', 'a-', 'a.', 'é'])}{number}"
        )
    tree, skipped, depth = create(scene, paths), chance.choice(paths[1:]), chance.choice([None, None, 0, 1, 3])
    monkeypatch.setattr(LiveTree, "batch_size", chance.choice([1, 2, 7, 128]))
    monkeypatch.setattr(repeats, "REPLY_BYTES", chance.choice([1, 300, 1 << 20]))
    monkeypatch.setattr(walk, "MAX_AHEAD_BYTES", chance.choice([0, 100, 1 << 20]))
    monkeypatch.setattr(walk, "MIN_LEVEL_BYTES", chance.choice([0, 30]))
    monkeypatch.setattr(walk, "MAX_LISTED_AHEAD", chance.choice([1, 5, 1000]))
    found = Walk(tree, "/t", full=True, depth=depth, skips=skipped.__eq__)
    assert [(znode.path, znode.value, names) for znode, names in found] == [
        (
            path,
            path.encode(),
            sorted(each.rpartition("/")[2] for each in paths if parent_path(each) == path and is_above),
        )
        for path in sorted(paths, key=tree_order)
        for is_above in [depth is None or path.count("/") <= depth]
        if not is_within(path, skipped) and (depth is None or path.count("/") <= depth + 1)
    ]


@pytest.mark.parametrize("widths", [[1000], [2] * 9, [300, 1, 1], [10, 10, 10]])
def test_narrow_and_wide_trees_take_few_round_trips(scene, widths):
    paths = level = ["/t"]
    for width in widths:
        level = [f"{parent}/{number}" for parent in level for number in range(width)]
        paths = paths + level
    with patch.object(repeats, "Burst", wraps=Burst) as bursts:
        assert sum(1 for _ in Walk(create(scene, paths), "/t")) == len(paths)
    assert bursts.call_count < 30


def test_znodes_that_vanish_while_it_reads_ahead_do_not_shift_the_others(scene):
    scene.put(dict.fromkeys(("/t/a/1", "/t/a/2", "/t/b/1", "/t/c/1", "/t/c/2"), ""))
    scene.server.before(Op.GET_CHILDREN2, lambda: scene.delete("/t/b"), containing="/t/b")
    scene.server.before(Op.EXISTS, lambda: scene.delete("/t/a/2", "/t/c/1"), containing="/t/a/1")
    assert scene.znoded.ok("tree", "/t").split() == ["/t", "/t/a", "/t/a/1", "/t/c", "/t/c/2"]


@pytest.mark.parametrize("shape", ["wide", "deep"])
def test_few_large_values_are_held_even_after_many_small_ones(scene, monkeypatch, shape):
    value = bytes(100_000)
    monkeypatch.setattr(repeats, "REPLY_BYTES", 2 * len(value))
    monkeypatch.setattr(walk, "MAX_AHEAD_BYTES", 8 * len(value))
    scene.fill("/t", 300)
    for number in range(120):
        parent = "/t" if shape == "wide" else "/t" + "/a" * (number // 3)
        scene.client.create(f"{parent}/large-{number}", value, makepath=True)
    tree, held_bytes, count = LiveTree(Connection(scene.hosts), scene.client), 0, 0
    tracemalloc.start()
    try:
        for znode, _ in Walk(tree, "/t", full=True):
            count += znode.value == value
            held_bytes = max(held_bytes, tracemalloc.get_traced_memory()[0])
    finally:
        tracemalloc.stop()
    assert (count, held_bytes < 30 * len(value)) == (120, True), held_bytes


def test_a_streamed_list_is_printed_like_any_other(scene):
    scene.put({"/t/a": "two\nlines"})
    for command in ["tree", "/t", "--values"], ["get", "/t", "/t/a"], ["get", "/x", "/y"]:
        out = scene.znoded(*command, "--json").out
        assert out == json.dumps(json.loads(out), indent=2) + "\n"
