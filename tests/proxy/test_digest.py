"""A proxy compares the digest of its copy with the cluster's."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.server.harness import close, create, get_data
from znoded.common.feature_level import Level
from znoded.proxy import copy
from znoded.proxy.copy import CopyDigest
from znoded.proxy.feed.wire import index_of
from znoded.tree import tables
from znoded.tree.rows import copy_rows

A = "a:2889"


def whole_digest(tree):
    whole = CopyDigest()
    for table, key, value in copy_rows(tree, 0):
        if table in tables.COMPARED:
            whole.change(table, {key: value})
    return copy.state_digest(whole._sum, tables.compared_meta(tree))


def compare(net, server, between=lambda: None):
    member = server.member
    index, value = index_of(member.tree), whole_digest(member.tree)
    member.backend.application.digests.digest_begun(index)
    net.settle()
    between()
    member.backend.application.digests.digest_settled(index, value)
    net.settle()
    return index, value


def corrupt(tree):
    tree.replace(b"/a", tree.nodes[b"/a"].replace(b"right", b"wrong"))


def test_the_digest_is_of_the_requested_index_whatever_is_written_later(net):
    server, proxy = net.server(A), net.proxy(A)
    client, leaving = proxy.client(), proxy.client()
    proxy.ask(client, create(1, b"/a"), create(2, b"/" + b"long" * 200))
    proxy.ask(leaving, create(1, b"/b", flags=1))
    net.wait_pinging(1.5, client, leaving)
    proxy.ask(leaving, create(2, b"/d", flags=1), close(3))
    expected = compare(net, server, lambda: proxy.ask(client, create(7, b"/later")))
    assert (proxy.member.backend.latest_digest, client.is_closed) == (expected, False)


def test_a_copy_with_equal_counts_and_other_data_is_replaced_and_its_clients_are_disconnected(net):
    server, proxy = net.server(A), net.proxy(A)
    client = proxy.client()
    proxy.ask(client, create(1, b"/a", b"right"))
    corrupt(proxy.member.tree)
    with capturedLogs() as events:
        net.listening.clear()
        index, _ = compare(net, server)
        assert client.is_closed
        assert proxy.member.availability.rejects_clients
        assert "differs from the cluster's" in proxy.proxy.health.fault
        net.listening[A] = server.parts
        net.wait(3)
    assert any("znode /a: data checksum" in formatEvent(event) for event in events)
    assert proxy.member.tree.nodes == server.member.tree.nodes
    assert [(alarm.subject[:6], alarm.log_index) for alarm in server.member.tree.alarms.values()] == [
        (b"proxy ", index)
    ]
    client = proxy.client()
    compare(net, server)
    assert len(proxy.ask(client, get_data(1, b"/a"))) == 1
    assert (proxy.member.backend.snapshots, proxy.member.backend.outstanding) == (2, 0)


def test_the_digest_of_a_replaced_copy_is_forgotten(net):
    server, proxy = net.server(A), net.proxy(A)
    proxy.ask(proxy.client(), create(1, b"/a", b"right"))
    corrupt(proxy.member.tree)
    index, value = compare(net, server)
    net.wait(1)
    server.member.backend.application.digests.digest_settled(index, value)
    net.wait(1)
    assert proxy.member.state.divergences == 1


@pytest.mark.parametrize("level", [Level.TENANT_MOVES, Level.SAFETY])
def test_proxies_are_sent_no_digest_frame_while_an_older_release_may_follow(net, level):
    server, proxy = net.server(A), net.proxy(A)
    server.member.tree.level = proxy.member.tree.level = level
    expected = compare(net, server)
    assert proxy.member.backend.latest_digest == (expected if level == Level.SAFETY else (0, 0))


def test_the_work_for_a_digest_follows_the_changes_in_small_steps(net, monkeypatch):
    monkeypatch.setattr(copy, "MAX_DIRTY_ZNODES", 5)
    server = net.server(A)
    client = server.client()
    server.ask(client, *(create(1, b"/old-%d" % number) for number in range(100)))
    proxy, counts, digest_as_stored = net.proxy(A), [], copy.digest_as_stored
    monkeypatch.setattr(copy, "digest_as_stored", lambda items: counts.append(len(items)) or digest_as_stored(items))
    for number in range(30):
        server.ask(client, create(1, b"/new-%d" % number))
    proxy.member.backend._copy.compute_digest(1)
    assert 0 < max(counts) <= 6


def test_a_proxy_compares_its_copy_before_it_leaves_an_upstream_in_doubt(net):
    server, proxy = net.server(A), net.proxy(A)
    proxy.ask(proxy.client(), create(1, b"/a", b"right"))
    corrupt(proxy.member.tree)
    index, value = index_of(server.member.tree), whole_digest(server.member.tree)
    server.feed.digest_begun(index)
    net.settle()
    server.feed.state_doubted("its state differs", index, value)
    net.settle()
    assert proxy.member.state.divergences == 1


def test_a_snapshot_takes_no_second_copy_of_the_znodes_that_have_not_changed(net):
    server, proxy = net.server(A), net.proxy(A)
    proxy.ask(proxy.client(), create(1, b"/a", b"right"), create(2, b"/large", bytes(100_000)))
    tree = proxy.member.tree
    large = tree.nodes[b"/large"]
    corrupt(tree)
    compare(net, server)
    net.wait(3)
    assert (proxy.member.backend.snapshots, tree.nodes) == (2, server.member.tree.nodes)
    assert tree.nodes[b"/large"] is large
