"""Which calls count as large, how many calls run or stay open at a time, and how large a page gets."""

from __future__ import annotations

from functools import partial
from types import SimpleNamespace

import pytest
from twisted.internet.defer import Deferred
from twisted.logger import formatEvent

from tests.api.calls import headers, put, result, send, stall_log, start, turns_until_answered, write
from tests.api.harness import ApiHarness, Connection, Peer
from tests.api.streams import MIB
from tests.server.harness import Transport
from znoded.api import reads
from znoded.api.allowance import Allowance, LargeCall
from znoded.api.errors import ApiError
from znoded.api.keys import operations, subtree_delete
from znoded.api.locks import lock_operations, locks
from znoded.api.transport import multiplexer, request
from znoded.api.transport.reservations import Reservations
from znoded.api.watches import replay
from znoded.tenants import api_rules


def get(key):
    return {"op": "get", "key": key}


def test_an_allowance_is_used_up_only_beyond_its_limit():
    allowance = Allowance(lambda: 70)
    allowance.spend(30)
    allowance.spend(40)
    with pytest.raises(LargeCall):
        allowance.spend(1)


def test_only_large_calls_wait_for_readers_to_make_room_and_for_two_seconds_at_most(api):
    names = [f"/many/{'n' * 150}{number:010}" for number in range(128)]
    contender, in_session = partial(put, parents=True, ephemeral=True), {"session": api.owner}
    write(api, *(contender(name, "x" * 100) for name in names), **in_session)
    past = write(
        api, put("/large", "x" * 72_000), put("/small", "x" * 67_000), contender("/l/0000000001"), **in_session
    )
    now = write(api, contender("/l/0000000002"), contender("/quiet/0000000001"), **in_session)
    api.pass_time(3)
    api.done("get?key=/large")
    api.site.unread.add(api.member.config.limits.api_unread_bytes // 2 + 1)
    pages = "list?key=/many&limit=999", "range?prefix=/many&limit=999"
    small = ["get?key=/small", f"get?key=/l&revision={now}", "lock/info?lock=/quiet"]
    small += [f"{page}&keys_only=true" for page in pages]
    large = ["get?key=/large", f"get?key=/l&revision={past}", "lock/info?lock=/l", "lock/info?lock=/many", *pages]
    assert [result(start(api, path)) for path in small] == ["ok"] * len(small)
    waiting = [start(api, path) for path in large] + [start(api, "txn", {"else": [get("/large")]})]
    api.pass_time(1.75, 0.25)
    assert set(map(result, waiting)) == {None}
    api.pass_time(0.25)
    assert set(map(result, waiting)) == {"ok"}
    assert api.done("get?key=/large"), "the readers have had their time"


@pytest.mark.parametrize(
    ("memory_mib", "fields", "count"),
    [
        (2048, {"then": [get("/large")], "with_text": True}, 8),
        (1024, {"then": [get("/large")] * 2}, 4),
        (256, {"then": [get("/large")]}, 2),
        (2048, {"else": [get("/large"), get("/")], "with_text": True}, 1),
        (256, {"then": [get("/"), put("/a")], "else": [get("/")] * 2}, 8),
        (256, {"then": [get("/")] * 9}, 4),
        (256, {"then": [put("/a")] * 9}, 10),
    ],
)
def test_only_so_many_transactions_with_large_answers_run_at_a_time(memory_mib, fields, count):
    api = ApiHarness(**{"limits.memory_bytes": memory_mib * MIB})
    api.put("/large", b"x" * 72_000)
    clients = [send(api, "txn", fields) for _ in range(10)]
    read = send(api, "get?key=/large")
    stall_log(api, 0.25)
    assert (len(api.replica.collected), result(read)) == (count, "ok")
    api.settle()
    assert (set(map(result, clients)), api.site.bodies_bytes) == ({"ok"}, 0)


def test_a_connection_has_one_large_call_at_a_time_and_starts_nothing_behind_one_that_waits(api):
    api.put("/large", b"x" * 72_000)
    connection = Connection(api)
    for op in (get("/large"), get("/large"), put("/a")):
        connection.send("txn", {"then": [op]})
    stall_log(api, 0.25)
    assert len(api.replica.collected) == 1
    assert list(connection.results().items()) == [(1, "ok"), (2, "ok"), (3, "ok")]


@pytest.mark.usefixtures("_all_wide")
def test_an_answer_larger_than_its_request_waits_for_a_client_that_does_not_read(api):
    api.put("/a/b", bytes(9000))
    client = send(api, "range?prefix=/a")
    client.transport.block()
    api.pass_time(9, 1)
    assert not client.is_answered
    client.transport.unblock()
    client.transport.unblock()
    api.settle()
    assert result(client) == "ok"


def test_a_page_ends_at_its_bytes_or_after_100_keys(monkeypatch):
    key_bytes = len("/a/000") + 4 + 300 + 68
    for page_bytes, count in ((30 * key_bytes, 30), (30 * key_bytes + 1, 31)):
        monkeypatch.setattr(operations, "PAGE_BYTES", page_bytes)
        api = ApiHarness()
        write(api, *(put(f"/a/{number:03}", "x" * 300, parents=True) for number in range(101)))
        for call, field, name in (("list", "key", "children"), ("range", "prefix", "items")):
            pages = [api.done(call, {field: "/a", "after": "/a", "keys_only": each}) for each in (False, True)]
            assert [(len(page[name]), page["more"]) for page in pages] == [(count, True), (100, True)]


def test_a_range_takes_a_turn_for_each_slice_and_reads_no_further_than_its_page(api, monkeypatch):
    monkeypatch.setattr(reads, "SLICE_ZNODES", 3)
    write(api, *(put(f"/a/{number}", parents=True) for number in range(10)))
    for limit, turns, count in ((2, 0, 2), (5, 1, 5), (11, 3, 11), (99, 3, 11)):
        client = send(api, f"range?prefix=/a&limit={limit}")
        assert turns_until_answered(api, client) == turns
        page = client.answer()[1]
        assert (len(page["items"]), page["more"]) == (count, count < 11)


@pytest.mark.parametrize(("capacity", "of_one", "of_all"), [(1000, 750, 1000), (4096 * MIB, 128 * MIB, 512 * MIB)])
def test_open_calls_have_a_limit_for_each_address_and_for_all(capacity, of_one, of_all):
    reservations, ends = Reservations(capacity), []

    def takes(host, size_bytes):
        try:
            call = SimpleNamespace(channel=SimpleNamespace(host=host), size_bytes=size_bytes, on_end=ends.append)
            reservations.take(call)
        except ApiError:
            return False
        return True

    for _ in range(2):
        assert [takes("a", size) for size in (of_one - 7, 4, 4, 3, 1)] == [True, True, False, True, False]
        assert all(takes(host, (of_all - of_one) // 4) for host in "bcde")
        assert [takes("f", size) for size in ((of_all - of_one) % 4, 1)] == [True, False]
        while ends:
            ends.pop()()


def test_calls_get_a_sixteenth_of_the_memory():
    for memory_mib, limit_bytes in ((32, 3 * MIB), (1024, 64 * MIB), (8192, 256 * MIB)):
        site = ApiHarness(**{"limits.memory_bytes": memory_mib * MIB, "limits.frame_bytes": MIB}).site
        assert (site.body_limit_bytes, site.bodies_limit_bytes) == (3 * MIB, limit_bytes)


def test_a_call_counts_as_4_kib_and_twice_its_request(api):
    send(api, "txn", body=b"{}" + b" " * 498)
    assert api.site.bodies_bytes == 4096 + 2 * (500 + len("/v1/txn" + "x" + "application/json" + "500"))


@pytest.mark.parametrize(("path", "field"), [("lock/acquire", "lock"), ("election/campaign", "election")])
def test_a_waiter_takes_a_reservation_and_its_connection_is_not_moved(api, path, field):
    fields = {field: "/l", "session": api.session()}
    api.site.api._reservations = Reservations(8000)
    _holder, waiter, refused = (start(api, path, fields) for _ in range(3))
    assert (result(waiter), result(refused), api.site.bodies_bytes) == (None, "busy", 0)
    assert api.refused("watch?key=/a") == api.refused("election/observe?election=/a") == "busy"
    send(api, "txn", {})
    assert api.site.open_channels - set(api.site.movable()) == {waiter.channel}
    waiter.drop()
    assert (waiter.channel.is_closed, refused.channel.is_closed) == (True, False)
    assert result(start(api, path, fields)) is None


def test_each_limit_on_connections_is_counted_under_its_name(logged):
    api = ApiHarness(**{"limits.api_connections": 5, "limits.api_connections_per_address": 3})
    clients = [api.dial(f"10.0.0.{host}") for host in "111112222"]
    assert list(map(result, clients)) == [None] * 3 + ["busy"] * 2 + [None] * 2 + ["busy"] * 2
    for index in (0, 5, 6):
        clients[index].drop()
    assert [result(api.dial("10.0.0.1")) for _ in range(2)] == [None, "busy"]
    assert +api.member.limiter.hits == {"api_connections_per_address": 3, "api_connections": 2}
    assert {event["host"] for event in logged if "effect" in event} == {"10.0.0.1", "10.0.0.2"}
    for limit, second in ((0, None), (1, "busy")):
        api = ApiHarness(**{"limits.api_connections_per_address": limit})
        assert [result(api.dial()) for _ in range(2)] == [None, second]


def test_a_drain_lets_a_write_finish_and_closes_each_connection(api):
    idle, stream, writer = api.dial(), start(api, "watch?key=/a"), send(api, "txn", {})
    for client in (idle, stream, writer) * 2:
        client.channel.close_when_answered()
    assert [client.transport.disconnecting for client in (idle, stream, writer)] == [True, True, False]
    api.settle()
    assert (headers(writer)["connection"], result(writer), writer.transport.disconnecting) == ("close", "ok", True)
    assert stream.lines()[-1]["error"]["code"] == "stopping"


def test_the_limits_that_other_tests_shrink_are_those_of_the_manual():
    assert (subtree_delete.BATCH_KEYS, subtree_delete.BATCH_BYTES) == (128, MIB)
    assert (multiplexer.ACTIVE_BYTES, multiplexer.PENDING_BYTES, api_rules.WAITING_BYTES) == (2 * MIB, 4 * MIB, MIB)
    assert (operations.PAGE_BYTES, replay.LINE_BYTES, request.MAX_COMMAS) == (4 * MIB, 64 * MIB, 100_000)
    assert (locks.MAX_WITHDRAWALS, locks.MAX_DELETIONS_SCANNED, lock_operations.MAX_LISTED) == (256, 1000, 1000)


def test_a_balancer_waits_for_its_header_within_the_connection_limit_and_the_handshake_timeout(logged):
    limits = {"limits.api_connections": 40, "limits.handshake_timeout_ms": 3000}
    api = ApiHarness(**limits, **{"api.proxy_protocol_from": ["10.0.0.7"]})
    Deferred.fromCoroutine(api.site.listen("tcp:2380:interface=127.0.0.1"))
    factory = api.clock.tcpServers[-1][1]
    for _ in range(5):
        api.dial()
    transports = [Transport(peerAddress=Peer("10.0.0.7")) for _ in range(37)]
    for transport in transports:
        (reader := factory.buildProtocol(None)).makeConnection(transport)
    reader.dataReceived(b"GET / HTTP/1.1\r\n")
    assert any("api.proxy_protocol_from" in formatEvent(event) for event in logged)
    api.pass_time(2.5)
    assert [each.aborted for each in transports] == [True] * 2 + [False] * 34 + [True]
    api.pass_time(0.5)
    assert all(each.aborted for each in transports)
