"""The estimate of the tree's memory, and the limit that the voters' memory sets."""

from __future__ import annotations

import tracemalloc

import pytest

from tests.tree.tables import loaded
from tests.tree.world import EPHEMERAL, OPEN, SECRET, TreeHarness, only
from znoded.common.feature_level import Level
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op, Perm
from znoded.jute.records import Acl, CreateRequest, DeleteRequest
from znoded.tree import memory, tables
from znoded.tree.proposals import new_term
from znoded.tree.tree import Tree

FULL = ErrorCode.QUOTA_EXCEEDED


def at_level(level=Level.HEALING):
    tree = TreeHarness()
    assert tree.apply(new_term(1, 1, SECRET, tree.raw.options, level)) == (0, b"")
    return tree


def leave_free(tree, free_bytes):
    limit_bytes = memory.estimate(tree.raw) + free_bytes
    assert tree.apply(memory.command(1, 1, {1: 1 << 40, 2: limit_bytes})) == (0, b"")


def test_growth_past_the_smallest_voter_is_refused_until_something_is_deleted():
    tree = at_level()
    client = tree.session()
    leave_free(tree, len(b"/a") * 2 + 72 + memory.ZNODE_BYTES + 10)
    assert client.create(b"/a", bytes(11)) == FULL
    assert client.create(b"/a", bytes(10)) == b"/a"
    assert client.create(b"/b") == client.set(b"/a", bytes(11)) == FULL
    assert client.set_acl(b"/a", only(b"ip", b"10.0.0.1")) == FULL
    assert (tree.raw.refusals["memory_bytes"], tree.raw.keyspace_refusals) == (4, 0)
    client.set(b"/a", b"0123456789")
    assert tree.data(b"/a") == b"0123456789"
    other = tree.session(1 << 56 | 0x200)
    other.delete(b"/a")
    assert other.create(b"/b") == b"/b"


def test_above_a_lowered_limit_a_multi_may_use_what_it_frees():
    tree = at_level()
    client = tree.session()
    client.create(b"/a", bytes(50))
    leave_free(tree, -1000)
    before_bytes = memory.estimate(tree.raw)
    for size_bytes, survivor in ((51, b"/a"), (50, b"/b")):
        client.multi(
            (Op.DELETE, DeleteRequest(b"/a", -1)), (Op.CREATE, CreateRequest(b"/b", bytes(size_bytes), OPEN, 0))
        )
        assert (tree.data(survivor), memory.estimate(tree.raw)) == (bytes(50), before_bytes)


@pytest.mark.parametrize("free_bytes", [481, 482, 485, 486, 487, 585, 586, 1382, 1383, 1384, 1482, 1483])
def test_a_write_is_refused_exactly_if_it_would_pass_the_limit(free_bytes):
    tree, free = at_level(), at_level()
    client, unlimited = tree.session(), free.session()
    leave_free(tree, free_bytes)
    for write in (
        lambda c: c.create(b"/parent"),
        lambda c: c.create(b"/parent/a"),
        lambda c: c.set(b"/parent", bytes(100)),
    ):
        write(unlimited)
        fits = memory.estimate(free.raw) <= tree.raw.memory_limit_bytes
        assert (write(client) != FULL) == fits
        if not fits:
            break


def test_the_limit_outlives_a_term_and_a_checkpoint_and_ends_with_its_voter():
    tree = at_level()
    client = tree.session()
    leave_free(tree, 0)
    tree.apply(new_term(1, 2, SECRET, tree.raw.options, Level.HEALING))
    tree.raw = loaded(tree.raw.take_changes())
    tree.apply(memory.command(1, 1, {}))  # a late one of the former leader
    assert client.create(b"/a") == FULL
    assert memory.smallest_voter(tree.raw) == 2
    tree.apply(memory.command(1, 2, {}))
    assert memory.smallest_voter(tree.raw) == -1
    assert client.create(b"/a") == b"/a"
    assert tables.meta_of(tree.raw)[b"voter_memory"] is None


def test_the_command_needs_level_5_and_whole_pairs():
    assert at_level(Level.SAFETY).apply(memory.command(1, 1, {1: 1}))[0] == ErrorCode.UNIMPLEMENTED
    assert at_level().apply(memory.command(1, 1, {1: 1})[:-1])[0] == ErrorCode.MARSHALLING_ERROR


def own_acl(n, entries):
    return (*OPEN, *(Acl(Perm.READ, b"digest", b"%d:%d" % (n, each)) for each in range(entries)))


def test_at_the_limit_a_znode_may_change_its_acl_unless_that_adds_one_to_the_tree():
    tree = at_level()
    client = tree.session()
    for path, n in (b"/a", 1), (b"/b", 1), (b"/c", 2):
        client.create(path, acl=own_acl(n, 1))
    leave_free(tree, 0)
    assert client.set_acl(b"/a", own_acl(3, 1)) == FULL
    assert client.set_acl(b"/a", own_acl(2, 1)).aversion == 1
    assert client.set_acl(b"/b", own_acl(3, 1)).aversion == 1
    assert tree.raw.overhead_bytes == memory.measure_overhead(tree.raw)


def copy(data):
    return bytes(bytearray(data))


def emptied_parent(client, path, **options):
    client.create(path, **options)
    client.create(path + b"/c")
    client.delete(path + b"/c")


LONG = b"/" + b"x" * 2000
SHAPES = {
    "tiny": lambda client, n: client.create(b"/%d" % n),
    "ephemeral": lambda client, n: client.create(b"/%d" % n, flags=EPHEMERAL),
    "only children": lambda client, n: (client.create(b"/%d" % n), client.create(b"/%d/c" % n, flags=EPHEMERAL)),
    "long paths": lambda client, n: emptied_parent(client, LONG + b"%d" % n, acl=own_acl(0, 1)),
    "long parents": lambda client, n: (client.create(LONG + b"%d" % n), client.create(LONG + b"%d/c" % n)),
    "short ACLs": lambda client, n: emptied_parent(client, b"/%d" % n, acl=own_acl(n, 1)),
    "long ACLs": lambda client, n: client.create(b"/%d" % n, acl=own_acl(n, 10)),
    "one long ACL": lambda client, n: client.create(b"/%d" % n, acl=own_acl(0, 4)),
    "ACLs in pairs": lambda client, n: client.create(b"/%d" % n, acl=own_acl(n % 683, 1)),
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.no_cover
def test_the_estimate_covers_what_a_tree_allocates(shape):
    """With so many znodes that the hash tables have just grown."""
    tree = at_level()
    client = tree.session()
    for n in range(1366):
        SHAPES[shape](client, n)
    stored = {table: dict(rows) for table, rows in tables.take_everything(tree.raw).items()}
    raw = Tree()
    tracemalloc.start()
    raw.load(lambda table: ((copy(k), copy(v)) for k, v in stored[table].items() if v is not None))
    allocated_bytes, _ = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert len(raw.nodes) > 1366
    assert memory.estimate(raw) / 3 < allocated_bytes < memory.estimate(raw)
