"""Flow control on a multiplexed connection: the window of a stream, bounded input, heartbeats and timeouts."""

from __future__ import annotations

import json

import pytest

from tests.api.calls import broken, failures, headers, put, stall_log, start
from tests.api.harness import Connection
from tests.api.streams import MIB
from znoded.api.transport import multiplexer
from znoded.common.multiplex import CANCEL, CREDIT, HEARTBEAT, LINES, PROTOCOL, REQUEST, WINDOW_BYTES, encode
from znoded.net.reactor.scheduler import scheduler_of

KIB = 1024


@pytest.fixture
def connection(api):
    api.pass_time(1)
    return Connection(api)


def txn(size_bytes):
    return b"POST /v1/txn\n{}".ljust(size_bytes)


def kinds(connection):
    return [frame[:2] for frame in connection.frames()]


def is_read(connection):
    return connection.http.transport.producerState == "producing"


def test_a_stream_pauses_at_its_window_and_holds_up_no_other(api, connection):
    slow, other = connection.send("watch?key=/a"), connection.send("watch?key=/b")
    connection.frames()
    connection.write(slow, CREDIT, (1 << 30).to_bytes(4))  # more than was sent buys nothing
    for _ in range(2):
        api.put("/a", bytes(30_000))
    excess_bytes = sum(frame.size_bytes for frame in connection.frames()) - WINDOW_BYTES
    api.put("/a")
    connection.write(slow, CREDIT, excess_bytes.to_bytes(4))
    api.put("/b")
    api.put("/a")
    assert kinds(connection) == [(other, LINES)]
    connection.write(slow, CREDIT, (1).to_bytes(4) + b"ignored")
    assert kinds(connection) == [(slow, LINES)]
    api.put("/a")
    assert kinds(connection) == []


def test_only_a_stream_with_a_full_window_is_cut_for_memory(api, connection):
    confirmed, cancelled, _small, stalled = (connection.send(f"watch?key=/{name}") for name in "abcd")
    for name in "abcd":
        api.put(f"/{name}", bytes(10 if name == "c" else 50_000))
    connection.write(confirmed, CREDIT, (50_000).to_bytes(4))
    connection.write(stalled, CREDIT, (1).to_bytes(4))
    connection.write(cancelled, CANCEL)
    connection.frames()
    api.site.unread.add(1 << 40)
    assert (kinds(connection), len(api.site.feed), api.site.unread.cut_count) == ([(stalled, 200)], 2, 1)


def test_a_credit_or_cancel_for_no_stream_is_ignored(api, connection):
    call = connection.send("txn", {})
    stall_log(api, 0)
    for number, kind in ((call, CREDIT), (77, CREDIT), (77, CANCEL)):
        connection.write(number, kind, bytes(4))
    assert (connection.results(), connection.is_closed) == ({call: "ok"}, False)
    connection.write(call, REQUEST, txn(20))
    assert connection.results() == {call: "ok"}


@pytest.mark.parametrize("is_started", [False, True])
def test_the_number_of_an_open_call_ends_the_connection_and_all_its_calls(api, connection, is_started):
    call, revision = connection.send("watch?key=/a"), api.member.tree.zxid
    if is_started:
        connection.frames()
    connection.http.channel.dataReceived(encode(call, REQUEST, txn(20)) + encode(7, REQUEST, txn(20)))
    assert (connection.frames(), connection.http.transport.aborted, len(api.site.feed)) == ([], True, 0)
    connection.http.channel.resumeProducing()
    connection.http.drop()
    api.pass_time(2)
    assert (api.site.bodies_bytes, api.member.tree.zxid) == (0, revision)


def test_input_is_read_and_started_only_while_there_is_room(api, connection, monkeypatch):
    active_bytes, pending_bytes = 4 * KIB + 2 * 1000, 1000 + 128
    monkeypatch.setattr(multiplexer, "ACTIVE_BYTES", 2 * active_bytes)
    monkeypatch.setattr(multiplexer, "PENDING_BYTES", 3 * pending_bytes)
    for _ in range(2):
        for call in range(5):
            assert is_read(connection)
            connection.write(call, REQUEST, txn(1000))
            stall_log(api, 0)
        assert (is_read(connection), api.site.bodies_bytes) == (False, 2 * active_bytes + 3 * pending_bytes)
        assert (connection.results(), api.site.bodies_bytes) == (dict.fromkeys(range(5), "ok"), 0)
    connection.http.channel.dataReceived(encode(1, REQUEST, txn(1000))[:700])
    assert api.site.bodies_bytes == 700


def test_a_full_member_takes_small_calls_one_at_a_time(api, connection):
    api.site.bodies_limit_bytes = -1
    api.site.body_limit_bytes = 20 * KIB
    for call, size_bytes in enumerate((20, 16 * KIB, 16 * KIB + 1, 20 * KIB, 20 * KIB + 1)):
        assert is_read(connection) == (call < 2)
        connection.write(call, REQUEST, txn(size_bytes))
    stall_log(api, 0.25)
    assert (len(api.replica.collected), is_read(connection)) == (1, False)
    assert connection.results() == {0: "ok", 1: "ok", 2: "busy", 3: "busy", 4: "value_too_large"}
    api.site.bodies_limit_bytes = MIB
    connection.write(9, REQUEST, txn(20 * KIB))
    assert (is_read(connection), connection.results()) == (True, {9: "ok"})


def test_streams_leave_room_for_other_calls(connection, monkeypatch):
    monkeypatch.setattr(multiplexer, "ACTIVE_BYTES", 1)
    connection.send("watch?key=/a")
    call = connection.send("get?key=/")
    assert connection.results() == {call: "ok"}


def test_a_blocked_connection_is_not_read_gets_no_heartbeat_and_counts_as_unread(api, connection):
    connection.send("watch?key=/a")
    call = connection.send("txn", {})
    stall_log(api, 0)
    connection.http.transport.clear()
    connection.http.transport.block()
    api.pass_time(2)
    assert api.site.unread.total_bytes == len(connection.http.transport.value())
    assert (kinds(connection), is_read(connection)) == ([(call, 200)], False)


def test_a_cancelled_call_takes_no_lock(api, connection):
    fields = {"session": api.session(), "lock": "/l"}
    active = connection.send("lock/acquire", fields)
    stall_log(api, 0)
    pending = connection.send("lock/acquire", fields)
    for call in (pending, active, active):
        connection.write(call, CANCEL)
    ends = [(each.call, each.kind, json.loads(each.payload)["error"].get("withdrawn")) for each in connection.frames()]
    assert ends == [(pending, 503, True), (active, 503, True)]
    assert (api.site.requests["none", "stopping"], api.site.requests["lock_acquire", "client_gone"]) == (1, 1)
    assert api.done("lock/info?lock=/l")["holder"] is None


def test_a_request_that_is_still_arriving_gets_heartbeats_and_outlasts_a_drain(api, connection):
    data = encode(7, REQUEST, txn(20))
    connection.http.channel.dataReceived(data[:-1])
    api.pass_time(3)
    assert kinds(connection) == [(0, HEARTBEAT)] * 3
    for rest in (b"", data[-1:]):
        connection.http.channel.dataReceived(rest)
        connection.http.channel.close_when_answered()
    assert (connection.results(), connection.is_closed) == ({7: "stopping"}, False)


def test_a_drain_waits_for_a_write_and_then_for_a_quiet_moment(api, connection):
    def is_closed_after(time_s):
        stall_log(api, time_s)
        connection.http.channel.close_when_answered()
        return connection.is_closed

    call = connection.send("txn", {})
    assert not is_closed_after(2)
    assert connection.results() == {call: "ok"}
    assert (is_closed_after(0), is_closed_after(0.5), connection.http.transport.aborted) == (False, True, False)


def test_the_idle_minute_counts_from_the_last_call(api, connection):
    api.pass_time(5.5)
    connection.send("get?key=/")
    connection.frames()
    api.pass_time(59.5, 0.5)
    assert not connection.is_closed
    api.pass_time(1)
    assert (connection.is_closed, connection.http.transport.aborted) == (True, False)


@pytest.mark.parametrize("is_pending", [False, True])
def test_a_stall_ends_the_connection_before_a_pending_call_starts(api, connection, is_pending):
    if is_pending:
        connection.send("txn", {"then": [put("/a")]})
    api.pass_time(5.5, 5.5)
    assert (connection.http.transport.aborted, api.refused("get?key=/a")) == (True, "no_such_key")


def test_an_internal_error_ends_the_connection(api, connection, logged, monkeypatch):
    monkeypatch.setattr(api.site.api, "_route", broken)
    connection.send("get?key=/")
    assert (connection.frames(), connection.is_closed, failures(logged)) == ([], True, [ZeroDivisionError])


def test_the_upgrade_names_its_protocol(api):
    client = start(api, "multiplex", headers={"Upgrade": PROTOCOL})
    assert headers(client) == {"connection": "Upgrade", "upgrade": PROTOCOL}
    assert api.refused("multiplex", headers={"Upgrade": "websocket"}) == "bad_request"


def test_a_request_line_may_have_16_kib(connection):
    for extra in (0, 1):
        connection.write(extra, REQUEST, b"GET /v1/get?" + b"key=/".rjust(16 * KIB - 12 + extra, b"&"))
    connection.write(2, REQUEST, b"GET /v1/get?key=/".ljust(16 * KIB + 1, b"&"))
    assert connection.results() == {0: "ok", 1: "bad_request", 2: "bad_request"}


def test_a_call_that_ends_makes_room_for_one_more(api, connection, monkeypatch):
    monkeypatch.setattr(multiplexer, "ACTIVE_BYTES", 12 * KIB)
    for _ in range(9):
        connection.send("txn", {})
    stall_log(api, 0)
    api.replica.commit(1)
    assert len(api.replica.collected) == 3


def test_a_pending_call_does_not_start_once_the_connection_is_blocked(connection):
    call = connection.send("get?key=/")
    connection.http.transport.block()
    assert connection.results() == {}
    connection.http.transport.unblock()
    assert connection.results() == {call: "ok"}


def test_only_the_cancel_of_a_parked_call_waits_for_a_turn(api, connection):
    calls = connection.send("watch?key=/a"), connection.send("txn", {})
    stall_log(api, 0)
    scheduler_of(api.clock).defer(lambda: None, multiplexer.CANCEL_LANE)
    for call in calls:
        connection.write(call, CANCEL)
    assert (len(api.site.feed), api.site.requests["txn", "client_gone"]) == (1, 1)
    assert connection.results() == dict(zip(calls, ("ok", "outcome_unknown"), strict=True))
