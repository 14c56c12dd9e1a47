"""What each call costs of its tenants' rates and watches, and when it waits or is refused."""

from __future__ import annotations

import json
import re

import pytest
from twisted.internet.defer import Deferred

from tests.api.calls import SUPER, headers, outcome, put, result, send, start, write
from tests.api.harness import Connection
from tests.api.streams import ending
from znoded.common.multiplex import REQUEST
from znoded.tenants import api_rules
from znoded.tree.moves.state import Phase, Placement


def tenant(api, name, **policy):
    """Make a tenant. Returns its usage."""
    write(api, put(f"/{name}/a", parents=True), put(f"/zookeeper/tenants/{name}", json.dumps(policy), parents=True))
    return api.parts.tenancy.of(api.member.tree.tenants.by_name[name.encode()])


def test_each_call_takes_its_tokens(api):
    rates = {"reads_per_second": 1000, "writes_per_second": 1000}
    own = tenant(api, "t", **rates, roles={"writer": ["ip:127.0.0.1"]})
    read_only = tenant(api, "u", **rates, roles={"reader": ["ip:127.0.0.1"]})
    buckets, session = (own.reads, own.writes, read_only.reads, read_only.writes), {"session": api.session()}
    compare, get = {"target": "version", "key": "/t/a", "is": "=", "number": 0}, {"op": "get", "key": "/u"}
    reads = "get?key", "list?key", "range?prefix", "watch?key", "watch?prefix", "lock/info?lock"
    for *call, expected in [
        *((f"{read}=/t", [1, 0, 0, 0]) for read in (*reads, "fence/check?token=1&lock", "election/observe?election")),
        ("range?prefix=/", [1, 0, 1, 0]),
        ("range?prefix=/&after=/t/a", [0, 0, 1, 0]),
        ("list?key=/", [0, 0, 0, 0]),
        ("txn", {"then": [put("/t/a")] * 3, "else": [put("/t/b")] * 2}, [0, 3, 0, 0]),
        ("txn", {"then": [put("/t/a"), get, get], "else": [put("/t/b")] * 4}, [0, 4, 2, 0]),
        ("txn", {"compare": [compare] * 5}, [0, 5, 0, 0]),
        ("txn", {"then": [put("/other")]}, [0, 0, 0, 0]),
        ("lock/acquire", session | {"lock": "/t/l"}, [0, 1, 0, 0]),
        ("lock/release", session | {"lock": "/t/l", "token": 1}, [0, 1, 0, 0]),
        ("election/campaign", session | {"election": "/t/e"}, [0, 1, 0, 0]),
        ("session/keepalive", session | {"keys": ["/t/a"]}, [0, 0, 0, 0]),
        ("delete", {"key": "/t", "recursive": True}, [0, 1, 0, 0]),
    ]:
        before = [bucket.served for bucket in buckets]
        assert start(api, *call).transport.value().startswith(b"HTTP/1.1 200"), call
        assert [bucket.served - served for bucket, served in zip(buckets, before, strict=True)] == expected, call
    assert [bucket.throttled for bucket in buckets] == [0] * 4


@pytest.mark.parametrize(
    ("limit", "call"),
    [("reads_per_second", ["range?prefix=/"]), ("writes_per_second", ["txn", {"then": [put("/quick"), put("/slow")]}])],
)
def test_a_refusal_names_the_slowest_rate_and_the_time_that_it_needs(api, limit, call):
    tenant(api, "quick", **{limit: 1})
    usage = tenant(api, "slow", **{limit: 0.16})
    api.done(*call)
    client = start(api, *call)
    assert headers(client)["retry-after"] == "7"
    answer = client.answer()
    assert outcome(answer) == {"code": "rate_limited", "retry_after_ms": 6250}
    assert re.search(rf"slow.*{limit}.*0\.16", answer[1]["error"]["message"])
    assert (usage.reads or usage.writes).throttled == 1


def test_a_call_waits_for_each_of_its_tenants(api):
    for name, rate in {"a": 1, "b": 2, "c": 0.5}.items():
        tenant(api, name, reads_per_second=rate)
    first = api.done("range?prefix=/")
    client = start(api, "range?prefix=/")
    api.pass_time(1.75, 0.25)
    assert not client.is_answered
    api.pass_time(0.25)
    assert client.answer() == (200, first)


def test_a_call_that_waited_four_seconds_is_told_what_its_client_has_waiting(api):
    tenant(api, "t", reads_per_second=0.25)
    clients = [start(api, "get?key=/t") for _ in range(5)]
    api.pass_time(3.75, 0.25)
    assert list(map(result, clients)) == ["ok"] + [None] * 4
    api.pass_time(0.25)
    assert [outcome(client.answer()).get("retry_after_ms") for client in clients[1:]] == [None, 16_000, 12_000, 8000]


def test_the_wait_for_the_rate_is_taken_off_the_timeout_of_a_lock(api):
    tenant(api, "t", writes_per_second=0.5)
    api.pass_time(1)
    lock = {"lock": "/t/l", "session": api.session()}
    api.done("lock/acquire", lock)
    waiter, interrupted = (start(api, "lock/acquire", lock | {"timeout_ms": 3000}) for _ in range(2))
    interrupted.channel.close_when_answered()
    assert outcome(interrupted.answer()) == {"code": "stopping", "withdrawn": True}
    api.pass_time(3 - 1 / 1024)
    assert not waiter.is_answered
    api.pass_time(1 / 1024)
    assert result(waiter) == "lock_timeout"


def test_releases_overdraw_the_rate_by_one_bucket_which_is_refilled(api):
    bucket = tenant(api, "t", writes_per_second=4).writes
    withdrawal = {"lock": "/t/l", "session": api.session(), "contender": "a" * 32}
    assert len({api.done("lock/release", withdrawal)["revision"] for _ in range(7)}) == bucket.served == 4
    api.pass_time(1)
    assert bucket.is_full


@pytest.mark.parametrize(
    ("is_short", "sizes", "refused"),
    [(False, [2000, 2001, 2000, 20], [1, 3]), (False, [9000, 20], [1]), (True, [2049, 2048, 20], [0, 2])],
)
def test_the_waiting_calls_of_a_connection_are_bounded_in_bytes(api, monkeypatch, is_short, sizes, refused):
    monkeypatch.setattr(api_rules, "WAITING_BYTES", 2 * (4096 + 2 * 2000))
    tenant(api, "t", reads_per_second=2)
    api.site.bodies_bytes += api.site.bodies_limit_bytes * (51 if is_short else 49) // 100
    connection = Connection(api)
    for _ in range(2):
        api.done("get?key=/t")
        for call, size_bytes in enumerate(sizes):
            connection.write(call, REQUEST, b"GET /v1/get?key=/t\n".ljust(size_bytes))
        assert connection.results() == dict.fromkeys(refused, "rate_limited")
        api.pass_time(2)
        assert list(connection.results().values()) == ["ok"] * (len(sizes) - len(refused))


def test_a_stream_counts_as_a_watch_until_it_ends(api):
    limited, unlimited = tenant(api, "t", max_watches=3), tenant(api, "u")
    kinds = "watch?key", "watch?prefix", "election/observe?election"
    clients = [start(api, f"{kind}={key}") for key in ("/t/a", "/u", "/other") for kind in kinds]
    for kind in kinds:
        error = {"code": "quota_exceeded", "key": "/t/b", "limit": "max_watches", "limit_value": 3}
        assert outcome(api.ask(f"{kind}=/t/b")) == error
    clients[2].drop()
    assert (limited.streams, unlimited.streams, len(api.site.feed)) == (2, 3, 8)


def test_a_refusal_names_the_phase_of_a_move_and_keeps_its_fields(api):
    tenant(api, "t", roles={"reader": []})
    codes = {Phase.SETTLED: "no_auth", Phase.FROZEN: "no_auth"}
    codes |= dict.fromkeys([Phase.RELEASED, Phase.PURGING, Phase.AWAY], "tenant_moved")
    for phase in Phase:
        api.member.tree.moves.put(b"t", Placement(phase))
        error = {"code": codes.get(phase, "tenant_moving"), "key": "/t/a"}
        assert outcome(api.ask("get?key=/t/a")) == error
        assert outcome(api.ask("txn", {"then": [put("/b"), {"op": "get", "key": "/t/a"}]})) == error | {"op": 1}


@pytest.mark.parametrize("phase", [Phase.AWAY, Phase.SETTLED])
def test_a_move_ends_the_streams_whose_history_it_breaks(api, phase):
    tenant(api, "t")
    clients = [start(api, f"watch?{query}") for query in ("key=/t/a", "prefix=/", "key=/", "prefix=/other")]
    moved = api.member.tree.zxid + 1
    api.member.tree.moves.put(b"t", Placement(phase, history_zxid=moved))
    tenant(api, "u")
    compacted = {"code": "compacted", "oldest": moved}
    own = {"code": "tenant_moved", "key": "/t/a"} if phase is Phase.AWAY else compacted
    assert list(map(ending, clients)) == [own, compacted, None, None]
    for query in ("prefix=/", "key=/t/a")[: 1 if phase is Phase.AWAY else 2]:
        assert outcome(api.ask(f"watch?{query}&after={moved - 1}")) == compacted
    resumed = start(api, f"watch?prefix=/&after={moved}")
    tenant(api, "v")
    assert ending(resumed) is None


def test_a_call_within_the_rate_takes_no_turn_and_a_cancelled_one_leaves_every_queue(api):
    usages = [tenant(api, name, reads_per_second=1) for name in "ab"]
    assert result(send(api, "range?prefix=/")) == "ok"
    client = start(api, "range?prefix=/")
    other = start(api, "get?key=/a")
    Deferred.fromCoroutine(api.site.stop())
    api.pass_time(2)
    assert [outcome(each.answer()) for each in (client, other)] == [{"code": "stopping"}] * 2
    assert [usage.reads.served for usage in usages] == [1, 1]


def test_a_stranger_learns_nothing_of_the_policy_from_a_bad_request(api):
    tenant(api, "t", secrets="refuse", roles={"reader": []})
    texts = "", "-----BEGIN RSA PRIVATE KEY-----\n" + "MIIEowIBAAKCAQEA" * 8
    assert api.refused("txn", {"then": [put("/t/new", texts[1])]}, user=SUPER) == "bad_request"
    plain, secret = (api.ask("txn", {"then": [put("/t/new", text, ephemeral=True)]}) for text in texts)
    assert plain == secret


def test_a_granted_call_goes_on_after_the_refill_and_before_the_later_calls_of_its_connection(api):
    bucket, connection = tenant(api, "t", reads_per_second=1).reads, Connection(api)
    api.done("get?key=/t")
    first = connection.send("get?key=/t")
    api.settle()
    second = connection.send("get?key=/")
    bucket.refill(1)
    assert not connection.http.is_answered
    assert list(connection.results()) == [first, second]
