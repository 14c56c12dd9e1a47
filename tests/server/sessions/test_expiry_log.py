"""Who logs an expired session, and how the leader learns its client's address."""

from itertools import product
from types import SimpleNamespace

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.server.sessions.process import START_MS, Connection, Process
from znoded.net.log_level import threshold
from znoded.server.sessions.unconnected import UnconnectedSessions
from znoded.tree.sessions import AT_A_PROXY, next_attach


@pytest.fixture
def process():
    return Process()


def connect(process, session_id, *address):
    live = process.session(session_id, attach=100 + session_id)
    process.connections.append(Connection(process, live))
    process.expiry_log.connected(live, *address)
    return live


def regular_report(process):
    process.expiry_log.report_new(process.connections)
    return process.reports()


def test_each_leader_is_told_each_address_once(process):
    process.connections += Connection(process), Connection(process, process.session(9))
    process.backend.term = 1
    first = connect(process, -3, "::1", 4_321)
    assert regular_report(process) == [[(-3, 97, "[::1]:4321")]]
    connect(process, 5, "x" * 300)
    process.expiry_log.report([None, first])
    assert regular_report(process) == [[(5, 105, "x" * 255)]]
    first.attach = 200
    process.expiry_log.connected(first, "192.0.2.8", 17)
    first.attach = 300
    assert regular_report(process) == [[(-3, 200, "192.0.2.8:17")]]
    assert regular_report(process) == []
    process.backend.term = 2
    assert regular_report(process) == [[(-3, 200, "192.0.2.8:17"), (5, 105, "x" * 255)]]


@pytest.mark.parametrize(
    ("part", "name", "value"),
    [("backend", "leads", True), ("backend", "reaches_leader", False)],
)
def test_an_address_waits_for_a_leader_that_can_take_it(process, monkeypatch, part, name, value):
    regular_report(process)
    with monkeypatch.context() as patch:
        patch.setattr(getattr(process, part), name, value)
        process.expiry_log.report([connect(process, 5, "h", 17)])
        assert regular_report(process) == []
    assert regular_report(process) == [[(5, 105, "h:17")]]


def test_an_expiry_is_logged_where_it_was_decided_and_where_its_client_was(process):
    places, addresses = (3, 4, AT_A_PROXY), ("current", "outdated", "none", "empty")
    for case in product(places, places, addresses, (False, True)):
        own, member, address, has_decided = case
        live = process.session(-2, 4_567, next_attach(0, member, 6))
        if address != "none":
            process.expiry_log.connected(live, "" if address == "empty" else "192.0.2.8")
        if address == "outdated":
            live.attach = next_attach(live.attach, member, 6)
        live.closing = has_decided
        with capturedLogs() as events:
            process.expiry_log.expired(live, own)
        was_here = own == member and (member != AT_A_PROXY or address == "current")
        assert len(events) == (has_decided or was_here), case
        for event in events:
            fields = [event[name] for name in ("event", "session", "timeout_ms", "member")]
            assert fields == ["session_expired", "0xfffffffffffffffe", 4_567, member]
            values = "0xfffffffffffffffe", "4567", "proxy" if member == AT_A_PROXY else f"member {member}"
            assert all(each in formatEvent(event) for each in values)
            assert ("192.0.2.8" in formatEvent(event)) == (address == "current")


def test_a_session_of_the_http_api_is_reported_at_once_and_with_its_address(process, monkeypatch):
    monkeypatch.setattr(threshold, "is_debug", True)
    api = UnconnectedSessions(process.state, SimpleNamespace(open_unconnected=None), process.leases, process.expiry_log)
    live, other = process.session(26, attach=105), process.session(6)
    process.sessions.expect_reports([live], START_MS + 9_000)
    with capturedLogs() as events:
        api.opened(99, "of an ended session")
        api.opened(26, "192.0.2.8")
    assert [(each["session"], each["address"]) for each in events] == [("0x1a", "192.0.2.8")]
    assert process.reports() == [{26}, [(26, 105, "192.0.2.8")]]
    process.wait(3_000)
    process.backend.term += 1
    api.touch(other, live)
    assert process.reports() == [{6, 26}, [(26, 105, "192.0.2.8")]]
    assert [set(process.sessions.due(START_MS + at_ms, 9)) for at_ms in (7_000, 7_250)] == [set(), {live, other}]


def test_a_report_has_any_number_of_addresses_even_if_one_is_cut_within_a_character(process):
    connect(process, 1, "é" * 200)
    for session_id in 2, 3:
        connect(process, session_id, "h")
    assert regular_report(process) == [[(1, 101, "é" * 127 + "\ufffd"), (2, 102, "h"), (3, 103, "h")]]
