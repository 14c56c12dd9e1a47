"""What a new server has (protocol.md 4 and 5.4)."""

from __future__ import annotations

from tests.tree.world import OPEN, TreeHarness, world
from znoded.jute.ops import Perm


def test_the_reserved_nodes_are_there(tree: TreeHarness) -> None:
    assert tree.children(b"/") == [b"/zookeeper"]
    assert tree.children(b"/zookeeper") == [b"/zookeeper/config", b"/zookeeper/quota"]
    assert len(tree.raw.nodes) == 4
    assert all(tree.data(path) == b"" for path in tree.raw.nodes)


def test_their_stats_are_those_of_a_new_zookeeper(tree: TreeHarness) -> None:
    assert tree.stat(b"/") == (0, 0, 0, 0, 0, -1, 0, 0, 0, 1, 0)
    assert tree.stat(b"/zookeeper") == (0, 0, 0, 0, 0, -2, 0, 0, 0, 2, 0)
    assert tree.stat(b"/zookeeper/quota") == (0,) * 11
    assert tree.stat(b"/zookeeper/config") == (0, 0, 0, 0, 0, 0, -1, 0, 0, 0, 0)


def test_only_config_is_not_open(tree: TreeHarness) -> None:
    assert tree.acl(b"/zookeeper/config") == world(Perm.READ)
    assert [tree.acl(path) for path in (b"/", b"/zookeeper", b"/zookeeper/quota")] == [OPEN] * 3
