"""A proxy gets through large writes and snapshots on a link that needs more than an election timeout for a frame."""

import pytest

from tests.proxy.harness import MB
from tests.server.harness import create, set_data

A, B = "a:1", "b:1"


def wait_until(net, condition):
    for _ in range(120):
        if condition():
            return
        net.wait(0.5)
    pytest.fail("it did not get through within a minute")


@pytest.mark.parametrize("is_from_proxy", [False, True])
def test_a_large_write_gets_through(net, link, is_from_proxy):
    server, proxy = net.server(A, B, tick_ms=10_000), net.proxy(A, B)
    site = proxy if is_from_proxy else server
    client = site.client(200_000)
    link.step_bytes = 10_000  # 400 kB/s
    net.wait(0.1)
    site.ask(client, create(1, b"/a", bytes(MB)))
    wait_until(net, lambda: b"/a" in proxy.member.tree.nodes and not proxy.member.backend.fault)


def test_after_a_quiet_time_an_upstream_that_hangs_is_replaced_as_fast_as_ever(net, link):
    server, proxy = net.server(A, B), net.proxy(A, B)
    link.step_bytes = 10_000
    net.wait(0.1)
    server.ask(server.client(), create(1, b"/a", bytes(MB)))
    wait_until(net, lambda: b"/a" in proxy.member.tree.nodes)
    net.wait(5)
    upstream = proxy.member.backend
    for _ in range(2):
        changes, net.pipe_of(proxy).step_bytes = upstream.changes, 0
        net.wait(1.7)
        assert upstream.changes == changes + 1


def test_after_many_changes_an_upstream_that_hangs_is_replaced_before_sessions_expire(net, link):
    net.server(A, B)
    proxy = net.proxy(A, B)
    upstream = proxy.member.backend
    net.wait(2)
    for _ in range(7):
        changes, since_s, net.pipe_of(proxy).step_bytes = upstream.changes, net.clock.seconds(), 0
        wait_until(net, lambda changes=changes: upstream.changes > changes)
        assert net.clock.seconds() - since_s < 5


def test_a_snapshot_gets_through(net, link):
    server = net.server(A, B)
    server.ask(server.client(), create(1, b"/a", bytes(MB // 2)))
    link.step_bytes = 2_000
    proxy = net.proxy(A, B).member
    wait_until(net, lambda: proxy.availability.serving)


@pytest.mark.tier("units")
def test_a_snapshot_of_large_znodes_fits_the_queue_and_the_frames(net, link):
    server = net.server(A, **{"limits.frame_bytes": 45 * MB, "proxy.backlog_bytes": 65_536})
    client = server.client()
    for xid, request in enumerate((create, set_data)):
        assert server.ask(client, request(xid, b"/a", bytes([xid]) * 44 * MB)) == [(xid, 0)]
    link.step_bytes = 1000 * MB
    proxy = net.proxy(A).member
    assert (proxy.availability.serving, server.feed.snapshot_count) == (True, 1)


@pytest.mark.tier("units")
@pytest.mark.parametrize("is_from_proxy", [False, True])
@pytest.mark.parametrize("upstreams", [(A,), (A, B)])
def test_a_write_that_moves_is_given_up_only_to_try_another_upstream(net, link, upstreams, is_from_proxy):
    server, proxy = net.server(A, B, tick_ms=10_000), net.proxy(*upstreams)
    site = proxy if is_from_proxy else server
    client = site.client(200_000)
    link.step_bytes = 500  # 50 s for the write
    net.wait(0.1)
    site.ask(client, create(1, b"/a", bytes(MB)))
    wait_until(net, lambda: b"/a" in server.member.tree.nodes)
    wait_until(net, lambda: b"/a" in proxy.member.tree.nodes)
    assert proxy.member.backend.changes == len(upstreams) - 1


@pytest.mark.tier("ci")
def test_a_snapshot_whose_frame_takes_minutes_is_sent_once(net, link):
    server = net.server(A, B)
    server.ask(server.client(), create(1, b"/a", bytes(MB // 4)))
    link.step_bytes = 100
    proxy = net.proxy(A, B).member
    net.wait(100)
    wait_until(net, lambda: proxy.availability.serving)
    assert server.feed.snapshot_count == 1
