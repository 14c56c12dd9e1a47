"""A proxy and its upstream: what clients see while connections break, hang and lag."""

import pytest

from tests.proxy.harness import SECRET
from tests.server.harness import Client, create, get_data, set_data
from tests.tree.tables import state
from znoded.common.feature_level import UpgradeNeeded
from znoded.jute.errors import ErrorCode
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.tree import proposals
from znoded.tree.commands import encode_command
from znoded.tree.options import TreeOptions

A, B, C = "a:1", "b:1", "c:1"
CHANGED = 3


def test_a_client_writes_reads_and_watches_through_a_chain(net):
    server = net.server(A)
    writer = server.client()
    server.ask(writer, create(1, b"/old"))
    first = net.proxy(A, at=B, **{"proxy.name": "first"})
    second = net.proxy(B, **{"proxy.name": "second"})
    client = second.client()
    assert second.ask(client, create(1, b"/new"), get_data(2, b"/old", watch=True)) == [(1, 0), (2, 0)]
    server.ask(writer, set_data(2, b"/old"))
    assert client.replies() == [(-1, CHANGED)]
    assert state(second.member.tree) == state(first.member.tree) == state(server.member.tree)
    net.wait(2.1)
    assert [(each.name, each.via) for each in server.feed.proxies()] == [("first", ""), ("second", "first")]


def test_the_fsync_time_of_the_cluster_reaches_the_end_of_a_chain(net):
    net.server(A).member.backend.fsync_ms = 600
    net.proxy(A, at=B)
    last = net.proxy(B)
    net.wait(2)
    assert last.member.backend.fsync_ms == 600


@pytest.mark.parametrize("other", ["below", "beside"])
def test_a_proxy_that_loses_its_upstream_while_it_looks_for_its_zone_follows_none_below_it(net, other):
    net.server(A)
    proxy = net.proxy(A, C, at=B, **{"proxy.zone": "east"})
    net.proxy(B if other == "below" else A, at=C)
    net.wait(0.5)
    backend = proxy.member.backend
    assert C in [each.address for each in backend._failover.search.candidates]
    server = net.listening.pop(A)
    for link in *backend._failover.search.candidates, backend._subscription.link:
        if link.address == A:
            next(pipe for pipe in net.pipes if pipe.proxy_end is link).lose()
    net.wait(0.25)
    assert backend.address == ("" if other == "below" else C)
    net.listening[A] = server
    net.wait(1)
    assert not backend.fault


def test_a_read_waits_for_what_was_committed_before_it(net):
    server, proxy = net.server(A), net.proxy(A)
    writer, reader = server.client(), proxy.client()
    pipe = net.pipe_of(proxy)
    pipe.is_held = True
    server.ask(writer, create(1, b"/a"))
    assert proxy.ask(reader, get_data(1, b"/a")) == []
    pipe.is_held = False
    net.settle()
    assert reader.replies() == [(1, 0)]


def test_one_confirmation_serves_all_reads_that_wait(net):
    server, proxy = net.server(A), net.proxy(A)
    clients = [proxy.client() for _ in range(10)]
    log, read_requests = server.member.backend, []
    confirm = log.confirm_reads
    log.confirm_reads = lambda then: (read_requests.append(then), confirm(then))
    for client in clients:
        client.send(get_data(1, b"/"))
    net.settle()
    assert [client.replies() for client in clients] == [[(1, 0)]] * 10
    assert len(read_requests) == 2  # the first read, and the nine that came while it was under way


@pytest.mark.parametrize("is_committed", [False, True])
@pytest.mark.parametrize("hangs", [False, True])
def test_clients_do_not_notice_a_change_of_upstream(net, hangs, is_committed):
    server, proxy = net.server(A, B), net.proxy(A, B)
    client, newcomer = proxy.client(), Client(proxy, "127.0.0.1")
    proxy.ask(client, create(1, b"/a"), get_data(2, b"/a", watch=True))
    pipe = net.pipe_of(proxy)
    pipe.is_held = True
    client.send(set_data(3, b"/a"), create(4, b"/b"), get_data(5, b"/b"))
    newcomer.shake()
    net.settle(commits=is_committed)
    server.member.backend.collected.clear()
    if not hangs:
        pipe.lose()
    net.wait(2)
    assert client.replies() == [(-1, CHANGED), (3, 0), (4, 0), (5, 0)]
    assert newcomer.established()
    upstream = proxy.member.backend
    assert (upstream.address, upstream.changes, upstream.snapshots, upstream.outstanding) == (B, 1, 1, 0)
    assert len(server.member.tree.sessions) == 2 + is_committed  # one whose id never arrived is left to expire


def test_an_address_that_led_to_a_server_without_a_leader_is_dialled_anew(net):
    net.server(A).member.backend.has_leader = False
    proxy = net.proxy(A)
    net.server(A)  # as when a balancer has taken the first one out
    net.wait(6)
    assert proxy.member.availability.serving


def test_pings_are_answered_at_the_proxy_and_keep_the_session(net):
    server, proxy = net.server(A), net.proxy(A)
    alive, silent = proxy.client(4000), proxy.client(4000)
    net.wait_pinging(10, alive)
    assert set(server.member.tree.sessions) == {alive.session_id}
    assert (alive.is_closed, silent.is_closed) == (False, True)


@pytest.mark.parametrize("reads", ["linearizable", "serializable"])
def test_a_proxy_that_is_cut_off_sends_clients_away_in_time(net, reads):
    server, proxy = net.server(A), net.proxy(A, **{"client.reads": reads})
    short, long = proxy.client(4000), proxy.client(40_000)
    del net.listening[A]
    net.pipe_of(proxy).lose()
    net.wait_pinging(2.6, short, long)
    assert (short.is_closed, long.is_closed) == (True, False)
    again = Client(server, "127.0.0.1")
    again.shake(short.session_id, short.password)
    net.settle()
    assert again.established()
    assert "a:1: Connection was refused" in proxy.member.backend.fault


def test_a_proxy_that_lags_sends_clients_away_and_takes_them_back_later(net):
    net.server(A)
    proxy = net.proxy(A, **{"proxy.max_lag_ms": 500})
    client, pipe = proxy.client(), net.pipe_of(proxy)
    pipe.is_held = True
    net.wait(0.9)
    delayed = pipe.upstream_end.transport.value()
    pipe.upstream_end.transport.clear()
    first_frame = 4 + int.from_bytes(delayed[:4])
    pipe.proxy_end.dataReceived(delayed[:first_frame])
    pipe.upstream_end.transport.write(delayed[first_frame:])
    assert "proxy.max_lag_ms" in proxy.member.backend.fault
    net.wait(0.5)
    assert client.is_closed
    pipe.is_held = False
    net.wait(0.5)
    assert not proxy.client().is_closed


def test_a_slow_proxy_is_dropped_and_comes_back_with_a_snapshot(net):
    server, proxy = net.server(A, **{"proxy.backlog_bytes": 65_536}), net.proxy(A)
    writer, client = server.client(), proxy.client()
    server.ask(writer, create(1, b"/a"))
    pipe = net.pipe_of(proxy)
    pipe.upstream_end.transport.block()
    for xid in range(2, 20):
        assert server.ask(writer, set_data(xid, b"/a", bytes(1_000_000))) == [(xid, 0)]
    net.wait(0.5)
    assert (server.feed.dropped_count, proxy.member.backend.snapshots, client.is_closed) == (1, 2, True)
    assert proxy.member.tree.nodes == server.member.tree.nodes
    assert client.session_id in server.member.tree.sessions


@pytest.mark.parametrize("hops", [1, 2])
def test_on_a_full_disk_a_write_under_way_is_made_and_the_next_is_refused(net, hops):
    server, proxy = net.server(A), net.proxy(A, at=B)
    if hops == 2:
        proxy = net.proxy(B)
    client = proxy.client()
    server.member.backend.writable = False
    assert proxy.ask(client, create(1, b"/a")) == [(1, 0)]
    assert proxy.ask(client, create(3, b"/b"), get_data(4, b"/")) == [(3, ErrorCode.SYSTEM_ERROR), (4, 0)]
    assert b"/b" not in server.member.tree.nodes
    server.member.backend.writable = True
    net.wait(1)
    assert proxy.ask(client, create(5, b"/b")) == [(5, 0)]


def test_writes_wait_while_too_much_waits_for_the_upstreams_disk(net):
    server, proxy = net.server(A), net.proxy(A)
    client, log = proxy.client(), server.member.backend
    log.writable, log.propose_accepted = False, log.propose
    assert proxy.ask(client, create(1, b"/a")) == []
    log.writable = True
    net.wait(0.5)
    assert client.replies() == [(1, 0)]


def test_a_resume_does_not_wait_behind_writes_for_a_full_disk(net):
    server, proxy = net.server(A), net.proxy(A)
    writer, reader, log = proxy.client(), proxy.client(), server.member.backend
    log.propose_accepted = log.propose
    log.writable, log.propose_attach = False, lambda command: log.collected.append(command) or True
    assert proxy.ask(writer, create(1, b"/a")) == []
    again = Client(proxy, "127.0.0.1")
    again.shake(reader.session_id, reader.password)
    net.settle()
    assert again.established()


def test_a_proxy_follows_another_cluster_only_with_a_majority_of_its_addresses(net):
    old = net.server(A)
    old.ask(old.client(), create(1, b"/old"))
    new = net.server(B, cluster_id="22" * 16)
    proxy = net.proxy(A, B, C)
    del net.listening[A]
    net.pipe_of(proxy).lose()
    net.wait(3)
    assert b"/old" in proxy.member.tree.nodes
    assert "it belongs to cluster 2222" in proxy.member.backend.fault
    net.listening[C] = new.parts
    net.wait(3)
    assert (proxy.member.backend.cluster_id, proxy.member.tree.nodes) == ("22" * 16, new.member.tree.nodes)


@pytest.mark.parametrize(("addresses", "follows"), [((B,), True), ((B, C), False)])
def test_an_upstream_that_changes_its_cluster_between_welcome_and_subscription(net, addresses, follows):
    old = net.server(A)
    old.ask(old.client(), create(1, b"/old"))
    first, second = net.proxy(A, at=B), net.proxy(*addresses)
    lost = net.pipe_of(second)
    lost.lose()
    while net.pipes[-1] is lost:
        net.clock.advance(0.01)
    pipe = net.pipes[-1]
    while pipe.proxy_end.opened_s is None:
        pipe.pump()
    pipe.is_held = True
    net.settle()  # the welcome is under way
    new = net.server(A, cluster_id="22" * 16)
    net.pipe_of(first).lose()
    net.wait(0.5)
    pipe.is_held = False
    net.wait(3)
    followed = (new if follows else old).member
    assert second.member.backend.cluster_id == followed.backend.cluster_id
    assert second.member.tree.nodes == followed.tree.nodes


def test_a_proxy_that_waits_for_its_upstream_to_start_keeps_its_connection(net):
    net.proxy(A, at=B)
    second = net.proxy(B)
    (waiting,) = net.pipes
    net.server(A)
    net.wait(2)
    assert net.pipe_of(second) is waiting


@pytest.mark.parametrize("paths", [[], [b"/x"], [b"/x", b"/y"]])
def test_another_history_of_the_same_cluster_is_not_mixed_in(net, paths):
    old, proxy = net.server(A), net.proxy(A)
    old.ask(old.client(), create(1, b"/old"))
    new = net.server(A)
    new.ask(new.client(), *(create(1, path) for path in paths))
    net.pipe_of(proxy).lose()
    net.wait(1)
    assert proxy.member.tree.nodes == new.member.tree.nodes


def test_a_copy_that_differs_answers_no_read_and_is_replaced(net):
    server, proxy = net.server(A), net.proxy(A)
    client = proxy.client()
    proxy.ask(client, create(1, b"/a"))
    del proxy.member.tree.nodes[b"/a"]
    assert proxy.ask(client, get_data(2, b"/a")) == []
    net.wait(1)
    assert (client.is_closed, proxy.member.tree.nodes) == (True, server.member.tree.nodes)


def test_a_command_of_a_later_version_ends_the_proxy(net):
    net.server(A)
    proxy = net.proxy(A)
    (frame,) = wire.command_frames(2, [encode_command(0, 0, 0, 0, -999, b"", b"")])
    net.pipe_of(proxy).proxy_end.dataReceived(frame)
    assert isinstance(net.fatal.pop(), UpgradeNeeded)


@pytest.mark.parametrize("kind", [Kind.PROPOSE, Kind.ATTACH, Kind.CHANGE])
@pytest.mark.parametrize(
    "command",
    [
        proposals.new_term(0, 9, b"s", TreeOptions()),
        proposals.new_membership(0, b"", b""),
        proposals.expire_session(0, 1, 1, 1),
        proposals.new_session(0, 1, 1, 1000, None),
        proposals.sweep_node(0, b"/a", 1, 1),
        proposals.accepted_reconfig(encode_command(0, 1, 1, 1, 16, b"", b""), b"", b""),
        b"short",
    ],
    ids=["term", "membership", "expiry", "session", "sweep", "reconfig", "short"],
)
def test_a_proxy_cannot_propose_what_members_decide(net, kind, command):
    server, proxy = net.server(A), net.proxy(A)
    pipe, zxid = net.pipe_of(proxy), server.member.state.zxid
    pipe.upstream_end.dataReceived(wire.encode_list(kind, [command]))
    net.settle()
    assert (pipe.is_lost, server.member.state.zxid) == (True, zxid)


def test_the_time_of_a_write_is_the_members(net, monkeypatch):
    server, proxy = net.server(A), net.proxy(A)
    client = proxy.client()
    monkeypatch.setattr("znoded.server.requests.write_batch.wall_ms", lambda: 5)
    monkeypatch.setattr("znoded.proxy.feed.downstream.wall_ms", lambda: 7)
    proxy.ask(client, create(1, b"/a"))
    assert server.member.tree.time_ms == 7


def test_settings_are_inherited_unless_the_proxy_has_its_own(net):
    net.server(A, tick_ms=200, **{"limits.frame_bytes": 2000})
    inheriting, own = net.proxy(A), net.proxy(A, tick_ms=1000)
    client = inheriting.client()
    assert (client.timeout_ms, own.client().timeout_ms) == (4000, 20_000)
    assert inheriting.ask(client, create(1, b"/a", bytes(2000))) == [(1, ErrorCode.BAD_ARGUMENTS)]


def test_a_proxy_that_cannot_check_a_required_login_serves_nobody(net):
    net.server(A, **SECRET, **{"auth.require": ["sasl"], "auth.sasl_users": {"app": "secret"}})
    proxy = net.proxy(A, **SECRET).member
    assert not proxy.availability.serving
    assert "auth.require: no client could log in" in proxy.backend.fault


def test_the_clusters_limit_of_sessions_holds_at_a_proxy_with_a_higher_one(net):
    net.server(A, **{"limits.sessions": 1})
    proxy = net.proxy(A, **{"limits.sessions": 10})
    proxy.client()
    second = Client(proxy, "127.0.0.1")
    second.shake()
    net.settle()
    assert (second.is_closed, second.frames(), proxy.member.backend.outstanding) == (True, [], 0)
