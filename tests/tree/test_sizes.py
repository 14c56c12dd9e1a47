"""The sums of `znoded du`, against a plain count."""

import random

import pytest

from znoded.tree import sizes as module
from znoded.tree.sizes import ORDERS, Sizes


def walk(source, path=b"", level=0):
    yield level, path or b"/", source.choice((0, 0, 7, 100)), source.random() < 0.2
    for name in source.sample((b"a", b"a-", b"b", "é".encode(), b"c"), source.randint(level == 0, 5 - level)):
        yield from walk(source, path + b"/" + name, level + 1)


@pytest.mark.parametrize("order", ORDERS)
@pytest.mark.parametrize(("depth", "limit"), [(0, 5), (1, 1), (1, 100), (3, 4), (9, 1000)])
def test_the_largest_subtrees_and_the_total(order, depth, limit):
    def sums(top):
        below = [each for each in znodes if (each[1] + b"/").startswith(top.rstrip(b"/") + b"/")]
        size_bytes, ephemerals = (sum(each[place] for each in below) for place in (2, 3))
        return {"path": top.decode(), "znodes": len(below), "bytes": size_bytes, "ephemerals": ephemerals}

    for seed in range(5):
        znodes, sizes = list(walk(random.Random(seed))), Sizes(b"/", depth, limit, order)
        for znode in znodes:
            sizes.add(*znode)
            assert len(sizes._rows) < 2 * limit
        rows = [sums(path) for level, path, _, _ in znodes if 0 < level <= depth]
        rows.sort(key=lambda row: (*(-row[key] for key in (order, *ORDERS)), row["path"]))
        rest = {"omitted": len(rows[limit:]), "denied": [], "denied_count": 0}
        assert sizes.report() == {**sums(b"/"), "children": rows[:limit], **rest}


def test_a_report_is_bounded_and_counts_what_it_does_not_name(monkeypatch):
    monkeypatch.setattr(module, "MAX_DENIED", 1)
    monkeypatch.setattr(module, "MAX_PATHS_BYTES", 5)
    sizes = Sizes(b"/", 1, 10, "bytes")
    for path in b"/a", b"/b", b"/c":
        sizes.add(1, path, 1, False)
        sizes.deny(path + b"/x")
    report = sizes.report()
    assert ([row["path"] for row in report["children"]], report["omitted"], report["bytes"]) == (["/a", "/b"], 1, 3)
    assert (report["denied"], report["denied_count"]) == (["/a/x"], 3)
