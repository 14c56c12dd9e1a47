"""How the clients of both protocols share a tenant's rate, and what never waits for it."""

from __future__ import annotations

from collections import Counter

import pytest
from twisted.internet.defer import Deferred

from tests.api.harness import Connection
from tests.jute.factory import i4, multi, request, string
from tests.server.harness import create, exists, get_data, set_data
from tests.tenants.harness import POLICIES, cluster_of, run, server_with
from znoded.common import multiplex
from znoded.jute.ops import Op
from znoded.tenants.api_rules import MAX_WAIT_S

PUT = {"then": [{"op": "put", "key": "/t/n", "value": ""}]}
SET, GET = set_data(1, b"/t/n"), get_data(1, b"/t/n")


def sets(count):
    return request(1, Op.MULTI, multi(*[(Op.SET_DATA, SET[12:])] * count))


def delete(path):
    return request(1, Op.DELETE, string(path), i4(-1))


def flood(server, frame, connections=1, count=100):
    clients = [server.client(timeout_ms=40_000) for _ in range(connections)]
    for client in clients:
        client.send(*[frame] * count)
    return clients


def burst(server, count, path="txn", fields=PUT):
    connection = Connection(server)
    for _ in range(count):
        connection.send(path, fields)
    server.settle()
    return connection


@pytest.mark.parametrize("member", [0, 1])
@pytest.mark.parametrize(("frame", "connections"), [(SET, 40), (GET, 40), (sets(500), 3)], ids=["set", "get", "multi"])
def test_modest_http_calls_pass_a_flood_of_zookeeper_clients(frame, connections, member):
    servers = cluster_of(2, writes_per_second=20, reads_per_second=20)
    flood(servers[0], frame, connections, 3)
    run(1, *servers)
    lock = {"lock": "/t/lock", "session": servers[member].session(), "timeout_ms": 0}
    for call in (("txn", PUT), ("txn", {"then": PUT["then"] * 2}), ("get", {"key": "/t"}), ("lock/acquire", lock)):
        connection = burst(servers[member], 1, *call)
        run(0.4, *servers)
        assert connection.results() == {1: "ok"}


def test_reports_that_piled_up_during_a_pause_do_not_shut_a_member_out():
    busy, paused = cluster_of(2, writes_per_second=50)
    flood(busy, SET, count=1000)
    run(10, busy)
    run(2, busy, paused)
    connection = burst(paused, 1)
    run(0.4, busy, paused)
    assert connection.results() == {1: "ok"}


@pytest.mark.parametrize("rate", [20, 200])
def test_two_floods_get_half_of_the_rate_each(rate):
    server = server_with(writes_per_second=rate)
    clients, connection = flood(server, SET, 5, rate), burst(server, rate)
    run(1.5, server)
    assert len(connection.results()) == pytest.approx(0.75 * rate, rel=0.1)
    assert sum(len(client.replies()) for client in clients) == pytest.approx(1.25 * rate, rel=0.1)


@pytest.mark.tier("units")
@pytest.mark.parametrize(("rate", "connections"), [(75, 1), (2000, 1), (2000, 30)])
def test_busy_members_together_reach_the_rate(rate, connections):
    servers = cluster_of(3, reads_per_second=rate)
    clients = [client for server in servers for client in flood(server, GET, connections, 4 * rate // connections)]
    run(2, *servers)
    for client in clients:
        client.replies()
    run(6, *servers)  # many connections are served together, in rounds of 1.5 s
    assert sum(len(client.replies()) for client in clients) == pytest.approx(6 * rate, rel=0.1)


def test_an_http_flood_is_refused_beyond_its_wait_and_others_pass_it():
    server = server_with(writes_per_second=10)
    flooding, modest, (client,) = burst(server, 100), burst(server, 1), flood(server, SET, count=1)
    assert Counter(flooding.results().values()) == {"ok": 5, "rate_limited": 55}
    run(0.4, server)
    assert (modest.results(), client.replies()) == ({1: "ok"}, [(1, 0)])
    run(MAX_WAIT_S, server)
    results = flooding.results()
    assert (list(results), results[40], results[45]) == (list(range(6, 46)), "ok", "rate_limited")


def test_large_multis_on_new_connections_keep_to_the_rate():
    server, done = server_with(writes_per_second=20), 0
    for _ in range(20):
        (client,) = flood(server, sets(100), count=1)
        run(0.2, server)
        done += len(client.replies())
        client.drop()
    assert done == 1


@pytest.mark.parametrize("lift", [set_data(1, POLICIES + b"/t", b"{}"), delete(POLICIES + b"/t")])
def test_a_wait_ends_with_the_rate(lift):
    server = server_with(writes_per_second=1)
    connection = burst(server, 3)
    assert connection.results() == {1: "ok"}
    server.write(lift)
    assert connection.results() == {2: "ok", 3: "ok"}


def test_a_cancelled_call_leaves_its_token_to_the_next_and_a_stop_ends_the_rest():
    server = server_with(writes_per_second=1)
    connection = burst(server, 4)
    connection.write(2, multiplex.CANCEL)
    run(1.1, server)
    Deferred.fromCoroutine(server.site.stop())
    assert connection.results() == {1: "ok", 2: "stopping", 3: "ok", 4: "stopping"}


def test_only_small_calls_wait_when_memory_is_short():
    server = server_with(writes_per_second=1)
    server.put("/t/n")
    server.site.bodies_bytes += server.site.bodies_limit_bytes // 2 + 1
    assert burst(server, 2).results() == {2: "rate_limited"}


def test_the_wait_for_the_rate_counts_towards_the_timeout_of_a_lock():
    server = server_with(writes_per_second=1)
    connection = burst(server, 2, "lock/acquire", {"lock": "/t/n", "session": server.session(), "timeout_ms": 1000})
    run(1.2, server)
    assert connection.results() == {1: "ok", 2: "lock_timeout"}


def test_http_clients_clean_up_at_once_behind_their_own_flood_and_above_every_quota():
    server = server_with()
    session = {"session": server.session()}
    lock = {"lock": "/t/lock", **session}
    token = server.done("lock/acquire", lock)["token"]
    waiter = burst(server, 1, "lock/acquire", lock)
    server.policy(writes_per_second=200, max_znodes=0, max_bytes=0, max_value_bytes=0, max_watches=0)
    connection = burst(server, 700)
    connection.results()
    waiter.write(1, multiplex.CANCEL)
    calls = connection.send("session/keepalive", session), connection.send("lock/release", {**lock, "token": token})
    assert connection.results() == dict.fromkeys(calls, "ok")
    assert b"/t/lock" not in server.member.tree.children
    server.done("session/close", session)


def test_a_flood_of_releases_does_not_stop_other_writes():
    server = server_with(writes_per_second=10)
    burst(server, 100, "lock/release", {"lock": "/t/n", "session": server.session(), "token": 1})
    modest = burst(server, 1)
    run(0.3, server)
    assert modest.results() == {1: "ok"}


def test_a_zookeeper_holder_confirms_and_releases_ahead_of_a_flood_and_above_every_quota():
    server = server_with()
    holder, other = server.client(), server.client()
    holder.send(create(1, b"/t/held", flags=1))
    server.policy(writes_per_second=10, reads_per_second=10, max_znodes=0, max_bytes=0)
    flood(server, GET, 20)
    flood(server, SET, 20)
    for client in (other, holder):
        client.send(exists(1, b"/t/held"), delete(b"/t/held"))
    assert holder.replies() == [(1, 0)] * 2
    run(0.3, server)
    assert (holder.replies(), other.replies()) == ([(1, 0)], [])


def test_an_acquire_that_waited_for_the_rate_does_not_retake_a_lock_that_its_client_released():
    server = server_with(writes_per_second=1)
    lock = {"lock": "/t/n", "session": server.session()}
    wish = {**lock, "contender": "a" * 32}
    token = server.done("lock/acquire", wish)["token"]
    late = burst(server, 1, "lock/acquire", wish)
    server.done("lock/release", {**lock, "token": token})
    run(3, server)
    assert late.results() == {1: "superseded"}
    assert b"/t/n" not in server.member.tree.children


def test_transactions_that_time_out_waste_no_tokens():
    server = server_with(writes_per_second=50)
    connections = [burst(server, 1, "txn", {"then": PUT["then"] * 10}) for _ in range(40)]
    run(MAX_WAIT_S + 0.1, server)
    assert 10 * [each.results() for each in connections].count({1: "ok"}) == pytest.approx(225, rel=0.1)


def test_a_large_transaction_passes_a_flood_of_large_multis():
    server = server_with(writes_per_second=20)
    flood(server, sets(500), count=3)
    connection = burst(server, 1, "txn", {"then": PUT["then"] * 120})
    run(0.4, server)
    assert connection.results() == {1: "ok"}


def test_withdrawals_of_nothing_succeed_and_write_no_more_than_the_rate():
    server = server_with(writes_per_second=10)
    withdrawal = {"lock": "/t/n", "session": server.session(), "contender": "a" * 32}
    revisions = {server.done("lock/release", withdrawal)["revision"] for _ in range(50)}
    assert 1 < len(revisions) <= 12


def test_a_client_that_leaves_gives_up_its_place_and_its_write():
    server = server_with(writes_per_second=1)
    server.write(SET)
    (leaving,), (staying,) = flood(server, create(1, b"/t/left"), count=1), flood(server, SET, count=1)
    leaving.drop()
    server.pass_time(1.3, 0.1)
    assert (staying.replies(), b"/t/left" in server.member.tree.nodes) == ([(1, 0)], False)


def test_a_holder_checks_only_its_own_znode_for_free():
    server = server_with(reads_per_second=0.1)
    server.write(GET)
    for own, frame in (b"/t/a", get_data(2, b"/t/a")), (b"/t/b", exists(2, b"/t/a")):
        holder = server.client()
        holder.send(create(1, own, flags=1))
        server.settle()
        holder.send(exists(3, own), frame)
        assert holder.replies() == [(1, 0), (3, 0)]
