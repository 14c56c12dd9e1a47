"""The size of the whole tree, and limits.keyspace_bytes."""

from __future__ import annotations

import pytest

from tests.tree.tables import loaded, use_everything
from tests.tree.world import EPHEMERAL, OPEN, Client, TreeHarness, only, set_limit
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.jute.records import CreateRequest, DeleteRequest
from znoded.tree import keyspace, memory
from znoded.tree.options import TreeOptions
from znoded.tree.tree import Tree

FULL = ErrorCode.QUOTA_EXCEEDED
NODE_BYTES = 72


def test_the_count_is_right_after_every_kind_of_command(tree: TreeHarness) -> None:
    use_everything(tree)
    holder = tree.session(1 << 56 | 0x9000)
    for path, data in ((b"/zookeeper/lock_delay", b""), (b"/zookeeper/lock_delay/k", b"1000"), (b"/k", b"")):
        holder.create(path, data)
    holder.create(b"/k/c0000000001", b"x", acl=only(b"ip", b"10.0.0.1"), flags=EPHEMERAL)
    tree.expire(holder)
    assert b"/k/kept-c0000000001" in tree.raw.kept
    raw = Tree()
    for index, command in enumerate(tree.log, 1):
        list(raw.apply_batch(index, [command]))
        assert raw.keyspace_bytes == keyspace.measure(raw)
        assert raw.overhead_bytes == memory.measure_overhead(raw)


def test_growth_past_the_limit_is_refused_and_everything_else_works(tree: TreeHarness, client: Client) -> None:
    set_limit(tree, tree.raw.keyspace_bytes + len(b"/a") + NODE_BYTES + 10)
    assert client.create(b"/a", bytes(11)) == FULL
    assert client.create(b"/a", bytes(10)) == b"/a"
    assert client.create(b"/b") == client.set(b"/a", bytes(11)) == FULL
    assert client.set_acl(b"/a", only(b"ip", b"10.0.0.1")) == FULL
    assert tree.raw.keyspace_refusals == 4
    client.set(b"/a", b"0123456789")
    assert tree.data(b"/a") == b"0123456789"
    other = tree.session(1 << 56 | 0x200)
    other.delete(b"/a")
    assert other.create(b"/b") == b"/b"


def test_above_a_lowered_limit_writes_that_do_not_grow_the_tree_work(tree: TreeHarness, client: Client) -> None:
    client.create(b"/a", bytes(100))
    set_limit(tree, 1)
    client.set(b"/a", bytes(50))
    before_bytes = tree.raw.keyspace_bytes
    for size_bytes, survivor in ((51, b"/a"), (50, b"/b")):
        create = CreateRequest(b"/b", bytes(size_bytes), OPEN, 0)
        client.multi((Op.DELETE, DeleteRequest(b"/a", -1)), (Op.CREATE, create))
        assert (tree.data(survivor), tree.raw.keyspace_bytes) == (bytes(50), before_bytes)


def test_there_is_no_limit_at_level_1_or_with_0() -> None:
    tree = TreeHarness(TreeOptions(keyspace_bytes=1))
    assert tree.session().create(b"/a") == b"/a"
    set_limit(tree, 0)
    assert tree.raw.keyspace_limit_bytes == keyspace.NO_LIMIT


@pytest.mark.parametrize(("size_bytes", "limit_bytes"), [(1 << 30, 2 << 30), (3 << 29, 3 << 30)])
def test_the_default_is_fixed_when_the_level_rises(tree: TreeHarness, size_bytes: int, limit_bytes: int) -> None:
    tree.raw.keyspace_bytes = size_bytes
    set_limit(tree, None)
    assert tree.raw.keyspace_limit_bytes == limit_bytes
    set_limit(tree, 5000)
    tree.raw = loaded(tree.raw.take_changes())
    assert tree.raw.keyspace_limit_bytes == 5000
    tree.raw.keyspace_bytes = limit_bytes
    set_limit(tree, None)
    assert tree.raw.keyspace_limit_bytes == limit_bytes
