"""A proxy's session reports and their confirmations do not wait behind large frames."""

import pytest

from tests.proxy.harness import MB
from tests.server.harness import create, exists, ping
from znoded.common.session_reports import Activity
from znoded.proxy.report_link import LINGER_S

A, B = "a:1", "b:1"
LONG_LAG = {"proxy.max_lag_ms": 60_000}


def open_pipes(net):
    return [pipe for pipe in net.pipes if not pipe.is_lost]


@pytest.mark.tier("ci")
@pytest.mark.parametrize("is_from_proxy", [False, True])
def test_a_short_session_stays_connected_while_large_writes_cross_a_slow_link(net, link, is_from_proxy):
    server, proxy = net.server(A), net.proxy(A, **LONG_LAG)
    site = proxy if is_from_proxy else server
    idle, writer = proxy.client(4_000), site.client(40_000)
    link.step_bytes = 5_000  # 200 kB/s
    net.wait(0.1)
    writer.send(*[create(xid, b"/%d" % xid, bytes(MB)) for xid in (1, 2)])
    for _ in range(60):
        net.wait(1)
        idle.send(ping())
        writer.send(ping())
        assert not idle.is_closed
        if b"/2" in proxy.member.tree.nodes:
            break
    assert b"/2" in proxy.member.tree.nodes
    net.wait_pinging(2 * LINGER_S, idle, writer)
    assert (idle.is_closed, len(open_pipes(net))) == (False, 1)


def test_a_prompt_stream_needs_no_second_connection(net):
    net.server(A)
    net.wait_pinging(5, net.proxy(A).client())
    assert len(net.pipes) == 1


def hold_the_stream(net, proxy, seconds, client):
    """Each connection that subscribes gets nothing."""

    def hold():
        for pipe in net.pipes:
            pipe.is_held |= pipe.proxy_end is proxy.member.backend._subscription.link
        if not client.is_closed:
            client.send(ping())

    hold()
    proxy.member.backend._failover._grace_until_s = net.clock.seconds() + seconds
    net.wait(seconds, hold)


@pytest.mark.parametrize("reads", ["linearizable", "serializable"])
def test_confirmed_reports_keep_no_client_at_a_copy_that_is_too_old(net, reads):
    server, proxy = net.server(A), net.proxy(A, **{"client.reads": reads})
    client = proxy.client(4_000)
    hold_the_stream(net, proxy, 4.5, client)
    assert not client.is_closed
    hold_the_stream(net, proxy, 2.6, client)
    assert client.is_closed
    assert client.session_id in server.member.tree.sessions


def test_an_upstream_without_a_leader_confirms_nothing_on_either_connection(net):
    server, proxy = net.server(A), net.proxy(A)
    client = proxy.client(4_000)
    hold_the_stream(net, proxy, 1.5, client)
    server.member.backend.has_leader = False
    hold_the_stream(net, proxy, 2.1, client)
    assert client.is_closed


def sessions_in(reports):
    return [each for report in reports for each in Activity.decode(report)[0]]


def test_reports_that_the_upstream_lost_are_repeated_on_the_second_connection(net):
    server, proxy = net.server(A), net.proxy(A)
    client = proxy.client(4_000)
    hold_the_stream(net, proxy, 1.5, client)
    reports = []
    server.member.backend.confirm_reads = server.feed.confirm_reports = lambda _then: None
    net.wait_pinging(0.3, client)
    server.member.backend.send_to_leader = reports.append
    server.feed.leader_reached()
    net.settle()
    assert client.session_id in sessions_in(reports)


def test_a_read_whose_report_the_upstream_lost_confirms_nothing(net):
    server, proxy = net.server(A), net.proxy(A)
    client, log, reports, read_requests = proxy.client(), server.member.backend, [], []
    log.confirm_reads, log.send_to_leader = read_requests.append, lambda _report: None
    assert proxy.ask(client, exists(1, b"/")) == []
    log.send_to_leader = reports.append
    server.feed.leader_reached()
    read_requests[-1](True)
    net.settle()
    assert (sessions_in(reports), client.replies()) == ([client.session_id], [])
    read_requests[-1](True)
    net.settle()
    assert client.replies() == [(1, 0)]


def test_an_address_that_leads_to_another_cluster_now_confirms_nothing(net):
    net.server(A)
    proxy = net.proxy(A)
    client = proxy.client(4_000)
    net.server(A, cluster_id="22" * 16)
    hold_the_stream(net, proxy, 2.1, client)
    assert client.is_closed


def test_an_upstream_that_has_changed_its_cluster_confirms_nothing(net):
    net.server(A)
    first, second = net.proxy(A, at=B), net.proxy(B, "c:1", **LONG_LAG)
    client = second.client(4_000)
    hold_the_stream(net, second, 0.9, client)
    assert second.member.backend._reports.confirms
    net.server(A, cluster_id="22" * 16)
    net.pipe_of(first).lose()
    net.wait_pinging(2.1, client)
    assert client.is_closed


@pytest.mark.parametrize(("addresses", "is_kept"), [((A,), True), ((A, B), False)])
def test_it_does_not_stay_at_a_former_upstream_which_may_come_to_follow_this_proxy(net, addresses, is_kept):
    net.server(*addresses)
    proxy = net.proxy(*addresses)
    upstream = proxy.member.backend
    hold_the_stream(net, proxy, 1.5, proxy.client(4_000))
    reports, former = upstream._reports._link, upstream.address
    assert upstream._reports.is_open
    if not is_kept:
        del net.listening[former]
    next(pipe for pipe in net.pipes if pipe.proxy_end is upstream._subscription.link).lose()
    net.wait(1)
    assert (upstream.changes, upstream.address == former, upstream._reports._link is reports) == (1, is_kept, is_kept)


@pytest.mark.parametrize(
    ("target", "is_open"), [("itself", False), ("below", False), ("upstream", True), ("member", True)]
)
def test_behind_a_balancer_it_stays_only_where_reports_cannot_come_back(net, target, is_open):
    net.server(A)
    net.proxy(A, at=B)
    proxy = net.proxy(B, at="c:1")
    net.proxy("c:1", at="d:1")
    client = proxy.client(4_000)
    net.listening[B] = net.listening[{"member": A, "upstream": B, "itself": "c:1", "below": "d:1"}[target]]
    reports, opened = proxy.member.backend._reports, []
    report_again = reports._report_again
    reports._report_again = lambda: opened.append(True) or (report_again() if is_open else reports.close())
    hold_the_stream(net, proxy, 0.9, client)
    net.pipe_of(proxy).is_held = False  # a proxy welcomes nobody until it has confirmed a read
    net.wait(0.3)
    assert bool(opened) == is_open
