"""A proxy's own settings beside its cluster's, and a cluster whose settings change while proxies follow it."""

import re

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.api.harness import HttpClient
from tests.proxy.harness import SECRET
from tests.server.harness import Client, auth, create, get_data
from tests.support.pki import Pki
from znoded.api.transport.site import ApiSite
from znoded.config.schema import MIB
from znoded.daemon.server import api_backend
from znoded.jute.errors import ErrorCode
from znoded.net import reloaded
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.tree.acl import digest_id
from znoded.tree.commands import encode_command

A, B = "a:1", "b:1"
CLUSTER = {"cluster.members": {"1": {"peer": "127.0.0.1:2888"}}}


def restart(net, server, proxy, **keys):
    """As in a rolling restart: the proxy goes on from the same log position, at a member with other settings."""
    config = net.server(**keys).member.config
    server.member.state.config = config
    net.pipe_of(proxy).lose()
    net.wait(0.3)
    assert proxy.member.backend.snapshots == 1


def test_a_proxy_with_a_long_tick_reports_in_time_for_the_shortest_session(net):
    server = net.server(A, **{"limits.session_timeout_min_ms": 4000})
    proxy = net.proxy(A, tick_ms=60_000)
    client = proxy.client(4000)
    net.wait_pinging(10, client)
    assert (client.timeout_ms, set(server.member.tree.sessions)) == (4000, {client.session_id})


def test_reports_keep_up_with_a_tick_that_became_shorter(net):
    server = net.server(A, tick_ms=200)
    server.member.state.config = net.server(tick_ms=20_000).member.config
    proxy = net.proxy(A)
    restart(net, server, proxy, tick_ms=200)
    client = proxy.client(400)
    net.wait_pinging(2, client)
    assert (client.timeout_ms, set(server.member.tree.sessions)) == (400, {client.session_id})


def test_the_audit_log_of_a_proxy_is_turned_on_and_off_with_that_of_its_cluster(net):
    server, proxy = net.server(A), net.proxy(A)
    client = proxy.client()
    with capturedLogs() as events:
        for number, is_on in enumerate((False, True, False, True)):
            restart(net, server, proxy, **{"audit.enabled": is_on})
            proxy.ask(client, create(1, b"/%d" % number))
    assert re.findall(r"znode=(\S+)", "\n".join(map(formatEvent, events))) == ["/1", "/3"]


def test_a_proxy_takes_no_larger_request_than_its_cluster(net):
    net.server(A, **{"limits.frame_bytes": 2000})
    larger, smaller = net.proxy(A, **{"limits.frame_bytes": 64 * MIB}), net.proxy(A, **{"limits.frame_bytes": 1024})
    for proxy, size_bytes in (larger, 2000), (smaller, 1100):
        assert proxy.ask(proxy.client(), create(1, b"/a", bytes(size_bytes))) == [(1, ErrorCode.BAD_ARGUMENTS)]


def test_a_member_takes_no_command_that_the_other_members_could_not_receive(net):
    server, proxy = net.server(A), net.proxy(A)
    server.member.state.config = net.server(**CLUSTER).member.config
    pipe, zxid = net.pipe_of(proxy), server.member.state.zxid
    command = encode_command(0, 1, 1, 1, 1, b"", bytes(16 * MIB))
    pipe.upstream_end.dataReceived(wire.encode_list(Kind.PROPOSE, [command]))
    net.settle()
    assert (pipe.is_lost, server.member.state.zxid) == (True, zxid)


@pytest.mark.parametrize(
    ("before", "after", "are_closed"),
    [
        ({"auth.super_digest": digest_id(b"root:old").decode()}, {}, (False, True)),
        ({"auth.skip_acl": True}, {}, (True, True)),
        ({}, {"auth.require": ["digest"]}, (True, False)),
        ({"auth.skip_acl": True}, {"auth.skip_acl": True, "tick_ms": 3000}, (False, False)),
    ],
    ids=["superuser", "skip_acl", "require", "other"],
)
def test_rights_that_the_cluster_withdraws_end_at_each_proxy_of_a_chain(net, before, after, are_closed):
    server = net.server(A, **SECRET, **before)
    first = net.proxy(A, at=B, **SECRET)
    clients = []
    for proxy in first, net.proxy(B, **SECRET):
        anonymous, root = proxy.client(), proxy.client()
        proxy.ask(root, auth(b"digest", b"root:old"), get_data(1, b"/"))
        clients += anonymous, root
    restart(net, server, first, **SECRET, **after)
    assert tuple(client.is_closed for client in clients) == are_closed * 2


def test_they_end_for_streams_of_the_native_api_too(net):
    server, proxy = net.server(A, **{"auth.skip_acl": True}), net.proxy(A)
    proxy.site = ApiSite(api_backend(proxy.parts))
    proxy.site.start()
    watcher = HttpClient(proxy, "192.0.2.7", "192.0.2.1")
    watcher.send("watch?key=/a")
    net.wait(1.5)
    assert b"not_leader" not in watcher.transport.value()
    restart(net, server, proxy)
    net.wait(1.5)
    assert b"access settings have changed" in watcher.transport.value()


@pytest.mark.parametrize(("keys", "count"), [({"words.allow": ["srst"]}, 1), ({}, 0)])
def test_a_laxer_proxy_says_so_once_at_both_ends(net, keys, count):
    with capturedLogs() as events:
        net.server(A)
        net.proxy(A, **keys)
        net.wait(5)
    lines = [line.partition("is laxer than ")[2] for line in map(formatEvent, events) if "laxer" in line]
    assert lines == ["its upstream in: words.allow", "this server in: words.allow"] * count


LOGIN = {"auth.require": ["digest"]}


@pytest.mark.tier("ci")
@pytest.mark.parametrize(
    ("host", "cluster", "own", "refusal"),
    [
        ("127.0.0.1", {}, {}, ""),
        ("::1", {"auth.require": ["ip"]}, {}, ""),
        ("10.0.0.1", {}, {}, ""),  # the upstream's own address
        ("192.0.2.7", {}, {}, "another machine"),
        ("192.0.2.7", SECRET, SECRET, ""),
        ("127.0.0.1", LOGIN, {}, "clients must authenticate"),
        ("127.0.0.1", LOGIN | SECRET, SECRET, ""),
    ],
)
def test_only_a_local_proxy_of_an_open_cluster_needs_no_secret(net, host, cluster, own, refusal):
    net.proxy_host = host
    net.server(A, **cluster)
    upstream = net.proxy(A, **own).member.backend
    assert upstream.snapshots == (not refusal)
    assert refusal in upstream.fault
    assert ("proxy.secret_file" in upstream.fault) == bool(refusal)


@pytest.fixture
def tls(tmp_path):
    pki = Pki(tmp_path)
    return {"certificate": str(pki.issue("server").pem), "client_ca": str(pki.ca)}


def test_a_proxy_that_cannot_check_certificates_gets_no_data_and_says_why(net, tls):
    net.server(A, **SECRET, **{"client.listen": [], "client.tls": tls | {"listen": [":2281"]}})
    upstream = net.proxy(A, **SECRET).member.backend
    assert not upstream.snapshots
    assert re.search(r"need a certificate.*\[client.tls\].*client.tls_offloaded", upstream.fault)
    offloaded = net.proxy(A, at=B, **SECRET, **{"client.tls_offloaded": True})
    assert offloaded.ask(offloaded.client(), create(1, b"/a")) == [(1, ErrorCode.OK)]
    assert "need a certificate" in net.proxy(B, **SECRET).member.backend.fault


def test_clients_without_a_certificate_are_closed_once_the_members_need_one(net, tls):
    server = net.server(A, **SECRET)
    proxy = net.proxy(A, **SECRET, **{"client.tls": tls | {"listen": [], "port_unification": True}})
    client = proxy.client()
    restart(net, server, proxy, **SECRET, **{"client.listen": [], "client.tls": tls | {"listen": [":2281"]}})
    asker = Client(proxy, "127.0.0.1")
    asker.send(b"stat")
    net.settle()
    assert (client.is_closed, asker.is_closed, asker.transport.value()) == (True, True, b"")


@pytest.mark.parametrize(("upstream", "serves"), [("127.0.0.1:1", True), (A, False)])
def test_the_members_plain_port_on_loopback_counts_only_on_their_machine(net, tls, upstream, serves):
    plain = {"client.listen": ["127.0.0.1:2181"]}
    net.server(upstream, **SECRET, **plain, **{"client.tls": tls | {"listen": [":2281"]}})
    assert net.proxy(upstream, **SECRET, **plain).member.backend.snapshots == serves


def test_each_proxy_of_a_chain_follows_the_cas_of_the_members(net, tls, tmp_path, monkeypatch):
    monkeypatch.setattr(reloaded, "CHECK_INTERVAL_S", 0)
    net.server(A, **{"client.listen": [":2181"], "client.tls": tls | {"listen": [":2281"]}})
    proxies = net.proxy(A, at=B), net.proxy(B)
    clients, ca = [each.client() for each in proxies], tmp_path / "ca.crt"
    first, second = ca.read_text(), Pki(tmp_path, "other").ca.read_text()
    assert [each.member.config.members_cas for each in proxies] == [(first,)] * 2
    ca.write_text(first + second)
    net.wait_pinging(3, *clients)
    assert [each.member.config.members_cas for each in proxies] == [(first, second)] * 2
    assert not any(each.is_closed for each in clients)
