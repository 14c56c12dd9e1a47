"""Containers and TTL nodes that go by themselves (protocol.md 5.2)."""

from __future__ import annotations

from tests.jute.factory import string
from tests.tree.world import CHILDREN, DELETED, Client, TreeHarness, only
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op, Perm
from znoded.tree.sweep import sweep_candidates


def candidates(tree: TreeHarness, now_ms: int) -> list[tuple[bytes, int, int]]:
    return sweep_candidates(tree.raw, tree.raw.nodes, lambda _mzxid, mtime, ttl_ms: now_ms - mtime > ttl_ms)


def due(tree: TreeHarness, now_ms: int | None = None) -> list[bytes]:
    return [path for path, _, _ in candidates(tree, now_ms or tree.now_ms)]


def test_a_container_is_due_once_it_was_used_and_emptied(tree: TreeHarness, client: Client) -> None:
    client.create_container(b"/c")
    client.create(b"/plain")
    assert due(tree) == []
    for path in (b"/c", b"/plain"):
        client.create(path + b"/x")
        assert due(tree) == []
    for path in (b"/c", b"/plain"):
        client.delete(path + b"/x")
    assert due(tree) == [b"/c"]


def test_a_container_stays_while_it_has_an_acl_that_was_set_later(tree: TreeHarness, client: Client) -> None:
    acl = only(b"world", b"anyone", Perm.ALL & ~Perm.WRITE)
    client.create(b"/services")
    client.create_container(b"/services/billing")
    client.create(b"/services/billing/x")
    client.set_acl(b"/services/billing", acl)
    client.delete(b"/services/billing/x")
    assert due(tree) == []
    client.set_acl(b"/services", acl)
    assert due(tree) == [b"/services/billing"]


def test_a_ttl_node_is_due_when_it_was_childless_and_not_set_for_longer_than_its_time(
    tree: TreeHarness, client: Client
) -> None:
    client.create_ttl(b"/t", 1000)
    made_ms = tree.now_ms
    assert due(tree, made_ms + 1000) == []
    assert due(tree, made_ms + 1001) == [b"/t"]
    client.set(b"/t")
    assert due(tree, made_ms + 1001) == []
    client.create(b"/t/x")
    assert due(tree, made_ms + 10_000) == []
    client.delete(b"/t/x")
    assert due(tree, made_ms + 10_000) == [b"/t"]


def test_a_sweep_deletes_with_the_ordinary_events(tree: TreeHarness, client: Client) -> None:
    client.create_ttl(b"/t", 1)
    tree.events()
    [(path, mzxid, pzxid)] = candidates(tree, tree.now_ms + 2)
    assert tree.sweep(path, mzxid, pzxid) == 0
    assert tree.events() == [(DELETED, b"/t"), (CHILDREN, b"/")]
    assert tree.raw.kinds == {}


def test_a_sweep_is_refused_when_the_node_has_changed_since(tree: TreeHarness, client: Client) -> None:
    client.create_ttl(b"/t", 1)
    [before] = candidates(tree, tree.now_ms + 2)
    client.create(b"/t/x")
    assert tree.sweep(*before) == ErrorCode.NOT_EMPTY
    client.delete(b"/t/x")
    assert tree.sweep(*before) == ErrorCode.BAD_VERSION
    [before] = candidates(tree, tree.now_ms + 2)
    client.set(b"/t")
    assert tree.sweep(*before) == ErrorCode.BAD_VERSION
    client.delete(b"/t")
    client.create(b"/t")
    assert tree.sweep(*before) == ErrorCode.NO_NODE, "no TTL node any more"


def test_a_sweep_needs_a_path_and_a_whole_record(tree: TreeHarness) -> None:
    assert tree.command(Op.DELETE_CONTAINER, string(None) + bytes(16)) == ErrorCode.NO_NODE
    assert tree.command(Op.DELETE_CONTAINER, string(b"/t")) == ErrorCode.MARSHALLING_ERROR
