"""Tenants' rates, watch quotas, metrics and the scanner's log, on the wire and in the native API."""

from __future__ import annotations

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.parser import text_string_to_metric_families
from twisted.logger import capturedLogs, formatEvent

from tests.api.harness import b64
from tests.jute.factory import i4, i8, multi, request, string, strings
from tests.server.harness import create, exists, get_data, ping, set_data
from tests.support.server_process import ROOT
from tests.tenants.harness import POLICIES, TenantHarness, cluster_of, identity, run, server_with
from tests.tree.tenants import PEM
from znoded.jute.errors import ErrorCode
from znoded.jute.ops import Op
from znoded.status.prometheus import MetricCollector
from znoded.tenants import metrics as tenant_metrics
from znoded.tenants.metrics import usage_of
from znoded.tenants.tenancy import TICK_S, from_sender

PONG, FULL = (-2, 0), ErrorCode.QUOTA_EXCEEDED


@pytest.mark.parametrize(("key", "make"), [("writes_per_second", set_data), ("reads_per_second", get_data)])
@pytest.mark.parametrize("rate", [10, 400])
def test_requests_over_the_rate_are_delayed_and_keep_their_order(key, make, rate):
    server = server_with(**{key: rate})
    client, neighbour = server.client(), server.client()
    client.send(*(make(xid, b"/t/n") for xid in range(rate * 3)))
    neighbour.send(make(1, b"/other"))
    server.settle()
    assert neighbour.replies() == [(1, 0)]
    replies = client.replies()
    assert len(replies) == rate / 2
    run(2, server)
    replies += client.replies()
    assert len(replies) == pytest.approx(rate * 2.5, rel=0.05)
    run(1, server)
    assert replies + client.replies() == [(xid, 0) for xid in range(rate * 3)]


def test_members_share_one_rate_and_a_light_client_gets_its_turn():
    servers = cluster_of(3, writes_per_second=50)
    floods = [server.client() for server in servers[:2] for _ in range(5)]
    for client in floods:
        client.send(*[set_data(1, b"/t")] * 500)
    run(1, *servers)
    light = servers[2].client()
    light.send(set_data(1, b"/t"))
    for client in floods:
        client.replies()
    run(4, *servers)
    counts = [len(client.replies()) for client in floods]
    assert sum(counts) == pytest.approx(200, rel=0.1)
    assert min(counts) > 10
    assert light.replies() == [(1, 0)]


def test_pings_overtake_delayed_requests_however_they_arrive():
    server = server_with(writes_per_second=0.1)
    client = server.client()
    decoy = set_data(3, b"/t", ping() * 2)
    client.send(set_data(1, b"/t"), set_data(2, b"/t"), ping(), decoy[:30])
    run(TICK_S * 2, server)
    assert sorted(client.replies()) == [PONG, (1, 0)]
    for part in (decoy[30:] + ping()[:5], ping()[5:] + get_data(4, b"/other")):
        client.send(part)
        run(TICK_S, server)
    assert client.replies() == [PONG]
    server.policy()
    run(TICK_S * 2, server)
    assert client.replies() == [(2, 0), (3, 0), (4, 0)]
    assert ping() * 2 in server.member.tree.nodes[b"/t"]


def test_a_full_queue_is_not_read_and_its_session_stays_alive():
    server = server_with(writes_per_second=0.01)
    client = server.client(timeout_ms=4000)
    for _ in range(5):
        client.send(set_data(1, b"/t", bytes(400_000)))
    client.connection.resume_reading()
    assert client.transport.producerState == "paused"
    server.pass_time(20, 0.25)
    assert client.session_id in server.member.tree.sessions
    assert client.replies().count(PONG) >= 20


def test_a_silent_client_with_a_delayed_request_expires():
    server = server_with(writes_per_second=0.01)
    client = server.client(timeout_ms=4000)
    client.send(set_data(1, b"/t"), set_data(2, b"/t"))
    server.pass_time(20, 0.25)
    assert client.session_id not in server.member.tree.sessions


def test_each_operation_of_a_multi_counts():
    server = server_with(writes_per_second=10, reads_per_second=10)
    for op, inner in ((Op.MULTI, set_data(1, b"/t")), (Op.MULTI_READ, get_data(1, b"/t"))):
        client = server.client()
        client.send(*[request(1, op, multi(*[(int.from_bytes(inner[8:12]), inner[12:])] * 10))] * 5)
        run(2, server)
        assert len(client.replies()) == 3


def test_a_stranger_uses_up_neither_the_rate_nor_the_watches():
    server = server_with(writes_per_second=2, max_watches=1, roles={"reader": []})
    stranger = server.client()
    stranger.send(*[set_data(1, b"/t")] * 20, request(2, Op.SET_WATCHES, i8(99), strings(b"/t"), strings(), strings()))
    server.settle()
    assert len(stranger.replies()) == 21
    server.write(set_data(1, b"/t"), exists(2, b"/t", watch=True))


def test_the_api_answers_429_and_shares_the_rate_with_the_wire():
    server = server_with(writes_per_second=0.2, reads_per_second=0.2)
    lock = {"lock": "/t", "session": server.session(40_000)}
    token = server.done("lock/acquire", lock)["token"]
    run(5.1, server)
    server.write(set_data(1, b"/t"))
    client = server.dial()
    client.send("txn", {"then": [{"op": "put", "key": "/t/a", "value": ""}]})
    assert b"retry-after: 5\r\n" in client.transport.value().lower()
    status, answer = client.answer()
    assert (status, answer["error"]["code"], answer["error"]["retry_after_ms"]) == (429, "rate_limited", 5000)
    assert "writes_per_second is 0.2" in answer["error"]["message"]
    assert server.done("lock/release", {**lock, "token": token})["released"]
    server.done("get", {"key": "/t"})
    assert server.refused("range", {"prefix": "/t"}) == "rate_limited"
    run(10.1, server)
    server.put("/t/a")


def test_a_sequential_create_beside_a_forbidden_prefix_counts():
    server = server_with(writes_per_second=0.1, prefixes={"/t/n": {"roles": {"reader": []}}})
    client = server.client()
    client.send(*[create(1, b"/t/n", flags=2)] * 20)
    run(2, server)
    assert len(client.replies()) == 1
    sequential = {"op": "create", "key": "/t/n", "value": "", "sequential": True}
    assert server.refused("txn", {"then": [sequential]}) == "rate_limited"


def test_a_range_of_the_root_counts_for_the_tenants_that_it_returns():
    server = server_with(reads_per_second=0.2)
    assert "/t/n" in [item["key"] for item in server.done("range", {"prefix": "/"})["items"]]
    assert server.refused("range", {"prefix": "/", "after": "/other"}) == "rate_limited"
    server.done("range", {"prefix": "/", "limit": 2})
    run(2, server)
    client = server.dial()
    client.send("range", {"prefix": "/"})
    run(2, server)
    assert not client.is_answered
    run(1.1, server)
    assert "/t/n" in [item["key"] for item in client.answer()[1]["items"]]


def test_a_write_to_one_tenant_does_not_make_the_reads_of_another_free():
    server = server_with(reads_per_second=0.2)
    server.policy(b"other", writes_per_second=1000)
    ops = {"then": [{"op": "put", "key": "/other", "value": ""}, {"op": "get", "key": "/t/n"}]}
    server.done("txn", ops)
    assert server.refused("txn", ops) == "rate_limited"


def test_watches_and_streams_of_all_members_count_together():
    first, second = cluster_of(2, max_watches=3)
    client, stream = first.client(), first.dial()
    stream.send("watch?prefix=/t")
    client.send(exists(1, b"/t", True), exists(2, b"/t", True), request(3, Op.ADD_WATCH, string(b"/t/a"), i4(1)))
    client.send(exists(4, b"/t/b", True), exists(5, b"/other", True))
    assert client.replies() == [(1, 0), (2, 0), (3, 0), (4, FULL), (5, 0)]
    assert first.refused("watch?key=/t") == "quota_exceeded"
    run(1.2, first, second)
    other = second.client()
    other.send(exists(1, b"/t", True), request(2, Op.SET_WATCHES, i8(99), strings(), strings(b"/t/a"), strings()))
    assert other.replies() == [(1, FULL), (2, 0)]
    stream.drop()
    client.drop()
    run(1.2, first, second)
    other.send(exists(3, b"/t", True))
    assert other.replies() == [(3, 0)]


@pytest.mark.parametrize(("mode", "outcome"), [("warn", "allowed"), ("refuse", "refused")])
def test_the_scanner_names_the_path_and_the_kind_and_never_the_value(mode, outcome):
    server = server_with(secrets=mode)
    with capturedLogs() as events:
        status, answer = server.ask("txn", {"then": [{"op": "put", "key": "/t/{k}", "value": b64(PEM % b"")}]})
    lines = [formatEvent(event) for event in events]
    assert lines == [f"secret scanner: private key in a value for /t/{{k}}; the write was {outcome}"]
    assert "MIIE" not in repr(events)
    assert status == 200 if mode == "warn" else "(private key)" in answer["error"]["message"]


def test_the_api_says_what_is_wrong_with_a_policy():
    op = {"op": "put", "key": POLICIES.decode() + "/t", "value": b64(b'{"max_nodes": 1}')}
    _, answer = TenantHarness().ask("txn", {"then": [op]}, user="super:pw")
    assert "unknown key 'max_nodes'" in answer["error"]["message"]


def test_metrics_are_bounded_documented_and_keep_names_as_text(monkeypatch):
    monkeypatch.setattr(tenant_metrics, "TENANTS_EXPORTED", 1)
    server, name = server_with(), 'a"} 1 \\ é'
    server.policy(name.encode(), writes_per_second=1)
    server.root.send(create(1, f"/{name}".encode()), set_data(2, f"/{name}".encode()))
    registry = CollectorRegistry()
    registry.register(MetricCollector(lambda: tenant_metrics.tenant_metrics(server.member.tree, server.parts.tenancy)))
    samples = [
        each for family in text_string_to_metric_families(generate_latest(registry).decode()) for each in family.samples
    ]
    assert {sample.labels.get("tenant") for sample in samples} == {None, name}
    values = {(sample.name, sample.labels.get("kind")): sample.value for sample in samples}
    assert (values["znoded_tenants", None], values["znoded_tenant_throttled_total", "write"]) == (2, 1)
    page = (ROOT / "docs/reference/metrics.md").read_text()
    assert [sample.name for sample in samples if f"`{sample.name}`" not in page] == []


@pytest.mark.parametrize(("before", "after"), [(40, 10), (10, 40)])
def test_a_changed_rate_applies_to_the_requests_that_wait(before, after):
    server = server_with(reads_per_second=before)
    client = server.client()
    client.send(*[get_data(1, b"/t/n")] * 200)
    server.policy(reads_per_second=after)
    run(1, server)
    client.replies()
    run(2, server)
    assert len(client.replies()) == pytest.approx(2 * after, rel=0.1)


def test_a_lower_rate_cuts_the_saved_burst():
    server = server_with(reads_per_second=400)
    client = server.client()
    client.send(get_data(1, b"/t/n"))
    server.policy(reads_per_second=10)
    client.send(*[get_data(1, b"/t/n")] * 50)
    server.settle()
    assert len(client.replies()) == 1 + 5


def test_each_metric_of_a_tenant_has_its_own_count():
    server = server_with(reads_per_second=14, writes_per_second=16, max_watches=3, max_znodes=2)
    client = server.client()
    client.send(set_data(1, b"/t", bytes(77)), *[create(1, b"/t/more")] * 5, set_data(1, b"/t/n", b""))
    server.settle()
    client.send(*(exists(1, b"/t/%d" % number, number < 3) for number in range(7)), set_data(1, b"/t/n", b""))
    server.settle()
    for frame in [get_data(1, b"/t")] * 4 + [set_data(1, b"/t/n", b"")] * 6:
        server.client().send(frame)
    run(1, server)
    metrics = tenant_metrics.tenant_metrics(server.member.tree, server.parts.tenancy)
    assert {" ".join([each.name, *each.labels.values()]): each.value for each in metrics if each.value} == {
        "tenants": 1,
        "tenant_znodes t": 2,
        "tenant_bytes t": 77,
        "tenant_watches t": 3,
        "tenant_requests t read": 7 + 4,
        "tenant_requests t write": 8 + 6,
        "tenant_throttled t read": 4,
        "tenant_throttled t write": 6,
        "tenant_quota_refusals t": 5,
        "tenant_limit t reads_per_second": 14,
        "tenant_limit t writes_per_second": 16,
        "tenant_limit t max_watches": 3,
        "tenant_limit t max_znodes": 2,
    }


def test_a_transaction_costs_its_longest_part_and_a_reader_pays_with_reads():
    roles = {role: [identity(role)] for role in ("reader", "writer")}
    server = server_with(reads_per_second=1000, writes_per_second=1000, roles=roles)
    get, check = {"op": "get", "key": "/t/n"}, {"key": "/t/n", "target": "version", "is": "=", "number": 0}

    def cost(user, then, otherwise, compare):
        before = usage_of(server.parts.tenancy, tenant := server.member.tree.tenants.of(b"/t"))
        server.ask("txn", {"then": [get] * then, "else": [get] * otherwise, "compare": [check] * compare}, user=user)
        after = usage_of(server.parts.tenancy, tenant)
        return after.reads - before.reads, after.writes - before.writes

    for sizes in (5, 3, 2), (2, 5, 3), (3, 2, 5):
        assert [cost(f"{user}:pw", *sizes) for user in ("writer", "reader", "stranger")] == [(0, 5), (5, 0), (0, 0)]


def test_a_request_is_charged_to_its_own_tenant_whatever_came_before_it():
    server = server_with(reads_per_second=1000, writes_per_second=1000)
    for name in b"tt", b"other2":
        server.policy(name, reads_per_second=1000)
    paths = b"/t/n", b"/tt/n", b"/tt/n", b"/other/n", *[b"/other2/n"] * 4, b"/t/n", b"/t"
    server.client().send(*(get_data(1, path) for path in paths), set_data(1, b"/t/n"))
    server.settle()
    usage = {name: usage_of(server.parts.tenancy, each) for name, each in server.member.tree.tenants.by_name.items()}
    charged = {name: (each.reads, each.writes) for name, each in usage.items()}
    assert charged == {b"t": (3, 1), b"tt": (2, 0), b"other2": (4, 0)}


def test_a_multi_waits_for_the_slowest_of_its_tenants():
    server = server_with(writes_per_second=2)
    server.policy(b"other", writes_per_second=1)
    frames = set_data(1, b"/t"), set_data(1, b"/other")
    server.write(*frames)
    client = server.client()
    client.send(request(7, Op.MULTI, multi(*((Op.SET_DATA, each[12:]) for each in frames))))
    server.pass_time(0.8, 0.1)
    assert client.replies() == []
    server.pass_time(0.5, 0.1)
    assert client.replies() == [(7, 0)]


def test_a_transaction_waits_for_the_slowest_of_its_tenants_and_its_refusal_names_that():
    server = server_with(writes_per_second=2)
    server.policy(b"other", writes_per_second=0.3)
    ops = {"then": [{"op": "put", "key": key, "value": ""} for key in ("/t", "/other")]}
    server.done("txn", ops)
    client = server.dial()
    client.send("txn", ops)
    server.pass_time(3)
    assert not client.is_answered
    server.pass_time(0.5)
    assert client.answer()[0] == 200
    server.policy(b"other", writes_per_second=0.125)
    assert "0.125" in server.ask("txn", ops)[1]["error"]["message"]


def test_watches_that_are_set_together_count_for_each_of_their_tenants():
    server = server_with(max_watches=2)
    server.policy(b"free")
    server.policy(b"other", max_watches=9)
    paths = [b"/free/a", b"/other/a", b"/none", b"/t/a", b"/t/b"]
    assert [server.parts.tenancy.may_watch(each, True) for each in (paths, [*paths, b"/t/c"])] == [True, False]


def test_the_watches_of_each_proxy_behind_one_member_count_until_it_falls_silent():
    (proxy,), server, reports = cluster_of(1, max_watches=7), server_with(max_watches=7), []
    proxy.replica.send_to_members = reports.append
    proxy.write(exists(1, b"/t", True), exists(2, b"/t/n", True))
    proxy.pass_time(1.5)
    tenancy = server.parts.tenancy

    def free_watches():
        return max(count for count in range(9) if tenancy.may_watch([b"/t/a"] * count))

    for sender in 71, 72:
        tenancy.reported(2, from_sender(60, from_sender(sender, reports[-1])))
    server.pass_time(2)
    tenancy.reported(2, from_sender(72, reports[-1]))
    assert free_watches() == 3
    server.pass_time(2)
    assert free_watches() == 5


def test_a_malformed_request_behind_a_delayed_one_is_refused_in_its_turn():
    server = server_with(writes_per_second=1)
    client = server.client()
    client.send(set_data(1, b"/t"), set_data(2, b"/t"), request(3, Op.MULTI, i4(Op.CREATE)))
    server.pass_time(1.5)
    assert client.replies() == [(1, 0), (2, 0), (3, ErrorCode.MARSHALLING_ERROR)]
    client.send(set_data(4, b"/t"), set_data(5, b"/t"), i4(-4), ping())
    server.pass_time(0.1)
    assert (client.is_closed, client.replies()) == (False, [])
    server.pass_time(3)
    assert client.is_closed
