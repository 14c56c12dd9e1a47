"""Long loops call the pulse, and a long path finds the same quota."""

import pytest

from znoded.tree import quota
from znoded.tree.pulse import STEPS_PER_PULSE, paced
from znoded.tree.tree import Tree


@pytest.mark.parametrize(("count", "pulses"), [(STEPS_PER_PULSE, 0), (2 * STEPS_PER_PULSE + 1, 3)])
def test_paced_gives_every_item(count, pulses):
    calls = []
    assert list(paced(range(count), lambda: calls.append(1))) == list(range(count))
    assert len(calls) == pulses


@pytest.mark.parametrize("depth", [3, 300])
def test_the_deepest_quota_does_not_depend_on_the_length_of_the_path(depth):
    tree = Tree()
    tail = b"/d" * depth
    for top in b"/a", b"/a/b", b"/zookeeper", b"/e" + tail:
        quota.put(tree, top, quota.HardLimits())
    found = [quota._deepest_quota(tree, top + tail) for top in (b"/a/b", b"/a/bc", b"/ab", b"/zookeeper", b"/e")]
    assert found == [b"/a/b", b"/a", None, None, b"/e" + tail]
