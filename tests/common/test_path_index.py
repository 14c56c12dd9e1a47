"""The path index against a plain set."""

from __future__ import annotations

import random

import pytest

from znoded.common.path_index import PathIndex

NAMES = b"a", b"a", b"ab", b"b", b""


def size(node):
    return 1 + sum(map(size, (node.children or {}).values()))


@pytest.mark.parametrize("seed", range(10))
def test_it_finds_the_ancestors_and_stays_small(seed):
    rng = random.Random(seed)
    paths = [b"".join(b"/" + rng.choice(NAMES) for _ in range(rng.randint(1, 6))) for _ in range(25)]
    index, model = PathIndex(), set()
    for _ in range(300):
        path, method = rng.choice([*paths, b"/", b"", b"a", b"xa/b"]), rng.choice(("add", "discard"))
        getattr(index, method)(path)
        getattr(model, method)(path)
        query = rng.choice(paths) + rng.choice((b"", b"/a", b"b"))
        above = [top for top in model if top == b"/" or (top and (query + b"/").startswith(top + b"/"))]
        assert index.at_or_above(query) == sorted(above, key=len)
        assert size(index._root) <= 1 + 2 * len(model)
    for path in model:
        index.discard(path)
    assert size(index._root) == 1


def test_a_deep_path_takes_one_node():
    deep = b"/a" * 500_000
    index = PathIndex([deep, deep[:-2]])
    assert index.at_or_above(deep + b"/b") == [deep[:-2], deep]
    assert size(index._root) == 3
