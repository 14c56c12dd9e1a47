"""A reconnect storm, or plain overload, at a proxy."""

import pytest

from tests.server.harness import Client, set_data
from znoded.server.sessions.resumes import STORM_WAITING

A, B = "a:1", "b:1"
KEYS = {"limits.connections_per_address": 0}


def come_back(site, clients):
    again = [Client(site, "127.0.0.1") for _ in clients]
    for new, old in zip(again, clients, strict=True):
        new.shake(old.session_id, old.password, timeout_ms=4000)
    return again


def test_the_leader_hears_of_resumes_at_the_end_of_a_chain_before_their_attaches_commit(net):
    server = net.server(A, **KEYS)
    dead, _ = net.proxy(A, **KEYS), net.proxy(A, at=B)
    last = net.proxy(B, **KEYS)
    clients = [dead.client(4000) for _ in range(STORM_WAITING)]
    for client in clients:
        client.drop()
    net.wait(3)
    again = come_back(last, clients)
    newcomer = Client(last, "127.0.0.1")
    newcomer.shake()
    for _ in range(80):
        net.clock.advance(0.1)
        net.settle(commits=False)
    assert not any(live.closing for live in server.member.sessions)
    net.settle()
    assert all(client.established() for client in (*again, newcomer))
    assert last.member.handshake.new_sessions.delayed_count == 1


def test_an_upstream_that_is_slow_in_a_storm_is_kept_while_it_sends_commands(net):
    server, proxy = net.server(A, B), net.proxy(A, B)
    writer, client, log = server.client(), proxy.client(), server.member.backend
    proxy.member.availability.has_storm = True
    log.confirm_reads = server.feed.confirm_reports = lambda then: net.clock.callLater(2, then, True)
    net.wait(5, lambda: writer.send(set_data(1, b"/")))
    assert proxy.member.backend.reaches_leader
    assert (proxy.member.backend.changes, client.is_closed) == (0, False)
    log.confirm_reads = server.feed.confirm_reports = lambda _then: None
    net.wait(3.5)
    assert not proxy.member.backend.reaches_leader


@pytest.mark.parametrize(("others_delay_s", "address"), [(1.5, A), (0, B)])
def test_a_slow_upstream_that_sends_commands_is_left_only_for_a_faster_one(net, others_delay_s, address):
    server, proxy = net.server(A, B), net.proxy(A, B)
    writer, client, log = server.client(), proxy.client(), server.member.backend
    first = server.feed._downstreams[net.pipe_of(proxy).upstream_end]

    def confirm(then):
        net.clock.callLater(1.5 if getattr(then, "func", None) == first._read_confirmed else others_delay_s, then, True)

    log.confirm_reads = server.feed.confirm_reports = confirm
    net.wait(10, lambda: writer.send(set_data(1, b"/")))
    upstream = proxy.member.backend
    assert (upstream.address, upstream.changes, client.is_closed) == (address, address != A, False)
