"""A proxy while the members of its cluster change."""

import pytest

from tests.proxy.harness import TUNNEL, A, B, C, D, cluster, set_members
from tests.server.harness import Client, create
from znoded.cli.cluster.status import _print_proxies
from znoded.jute.primitives import JuteError, Reader
from znoded.proxy.feed import wire

SINGLE = "it has a single upstream left"


def stop(net, proxy, *addresses):
    for address in addresses:
        del net.listening[address]
    net.pipe_of(proxy).lose()
    net.wait(1)


def warnings_at(server):
    return [each.warning for each in server.feed.proxies()]


@pytest.mark.parametrize("upstream", [[A, B], [A], [TUNNEL]])
def test_a_client_stays_connected_while_all_members_are_replaced(net, upstream):
    server = cluster(net, A, B)
    proxy = net.proxy(*upstream)
    client = proxy.client()
    net.listening |= {C: server.parts, D: server.parts}
    set_members(net, server, A, B, C, D)
    set_members(net, server, C, D)
    stop(net, proxy, A, B, TUNNEL)
    assert proxy.ask(client, create(1, b"/a")) == [(1, 0)]
    assert proxy.member.backend.addresses.all == [*upstream, C, D]
    assert "proxy.upstream has 0 of the 2 peer addresses" in warnings_at(server)[0]


def test_a_proxy_that_lists_one_member_fails_over_to_another(net):
    cluster(net, A, B, C)
    proxy = net.proxy(A)
    stop(net, proxy, A)
    assert (proxy.member.backend.address, proxy.member.backend.fault) == (B, "")


def test_a_proxy_of_a_copied_cluster_dials_no_address_that_was_left_behind(net):
    server = cluster(net, A, B, C)
    server.feed.left_behind = lambda: frozenset([B])
    proxy = net.proxy(A)
    assert proxy.member.backend.addresses.all == [A, C]
    server.feed.left_behind = frozenset
    stop(net, proxy, A)
    assert proxy.member.backend.addresses.all == [A, B, C]


def test_a_tunnel_is_not_bypassed_while_the_members_stay(net):
    server = cluster(net, A, B, C)
    proxy = net.proxy(TUNNEL)
    assert warnings_at(server) == [SINGLE]
    stop(net, proxy, TUNNEL)
    assert not proxy.member.backend.address


def test_a_proxy_below_a_proxy_keeps_to_it(net):
    server = cluster(net, A, B)
    net.proxy(A, B, at="proxy:1")
    lower = net.proxy("proxy:1")
    set_members(net, server, A, B, C)
    assert lower.member.backend.addresses.all == ["proxy:1"]


def test_the_warning_comes_with_the_last_member_and_goes_with_a_new_one(net, capsys):
    server = cluster(net, A, B)
    net.proxy(A, B)
    assert warnings_at(server) == [""]
    set_members(net, server, A)
    assert warnings_at(server) == [SINGLE]
    row = {"name": "edge", "address": "host:1", "via": "", "member": 1, "connections": 0, "lag_ms": 0, "version": "1"}
    _print_proxies([row | {"warning": SINGLE}])
    assert f"proxy edge: {SINGLE}" in capsys.readouterr().out
    set_members(net, server, A, B)
    assert warnings_at(server) == [""]


def test_the_proxy_of_a_standalone_server_has_no_warning(net):
    server = net.server(A)
    net.proxy(A)
    assert warnings_at(server) == [""]


def test_learned_addresses_do_not_lead_into_another_cluster(net):
    cluster(net, A, B, C)
    proxy = net.proxy(A)
    net.server(B, C, cluster_id="22" * 16)
    stop(net, proxy, A)
    net.wait(2)
    assert "it belongs to cluster 2222" in proxy.member.backend.fault


def test_after_a_recovery_a_proxy_waits_and_a_restarted_one_follows(net):
    cluster(net, A, B, C)
    proxy = net.proxy(A, B, C)
    net.server(C, cluster_id="22" * 16)
    stop(net, proxy, A, B)
    assert "or it is restarted" in proxy.member.backend.fault
    restarted = net.proxy(A, B, C)
    assert restarted.ask(restarted.client(), create(1, b"/a")) == [(1, 0)]


def test_a_resume_is_sent_elsewhere_while_the_only_member_in_reach_has_a_full_disk(net):
    server = cluster(net, A)
    proxy = net.proxy(A)
    client = proxy.client()
    for is_writable in False, True:
        server.member.backend.writable = is_writable
        net.wait(0.5)
        again = Client(proxy, "127.0.0.1")
        again.shake(client.session_id, client.password)
        net.settle()
        assert again.established() if is_writable else again.is_closed


@pytest.mark.parametrize("wrong", [{"members": ["x"]}, {"left_behind": [1]}, {"term": None}, {"writable": 1}])
def test_a_welcome_with_a_wrong_field_is_refused(wrong):
    def received(welcome):
        return wire.decode_welcome(Reader(wire.encode_welcome(welcome)[5:]))

    welcome = wire.Welcome("11", 1, True, {}, 0, [1, 2], left_behind=["a:1"])
    assert received(welcome) == welcome
    with pytest.raises(JuteError):
        received(welcome._replace(**wrong))
