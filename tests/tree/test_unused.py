"""A tree is unused until a client writes, or it begins from other data."""

from __future__ import annotations

import pytest

from tests.tree.world import TreeHarness
from znoded.tree.acl import OPEN_ACL, SUPER
from znoded.tree.reconfig import CONFIG


@pytest.mark.parametrize("path", [b"/", b"/zookeeper", b"/zookeeper/quota", CONFIG])
@pytest.mark.parametrize("write", ["set", "set_acl", "create and delete"])
def test_a_tree_is_unused_until_any_write(path: bytes, write: str) -> None:
    world = TreeHarness()
    client, child = world.session(1 << 56 | 0x100, SUPER), path.rstrip(b"/") + b"/a"
    client.delete(b"/missing")
    assert world.raw.is_unused
    if write == "set":
        client.set(path, b"")
    elif write == "set_acl":
        client.set_acl(path, OPEN_ACL)
    else:
        client.create(child)
        client.delete(child)
    assert not world.raw.is_unused


def test_a_tree_whose_zxids_have_jumped_is_used():
    tree = TreeHarness().raw
    tree.base = 1 << 32
    assert not tree.is_unused


def test_a_migration_counts_as_a_write():
    tree = TreeHarness().raw
    assert not tree.has_writes
    tree.migration = object()
    assert tree.has_writes
