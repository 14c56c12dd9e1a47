"""How the leader learns of a session's client, which cause it finds for a timeout, and who logs that."""

from itertools import product
from types import SimpleNamespace

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.server.sessions.process import SERVER_ID, START_MS, USER, Channel, Process
from znoded.common.session_reports import ClientEntry, ClientReport
from znoded.net.log_level import threshold
from znoded.server.sessions import last_clients
from znoded.server.sessions.expiry_log import ExpiryLog
from znoded.server.sessions.reports import server_of
from znoded.server.sessions.unconnected import UnconnectedSessions
from znoded.tree.commands import encode_identities
from znoded.tree.history.endings import Ending, Reason, ending_in
from znoded.tree.sessions import AT_A_PROXY, next_attach

ATTACH, OTHER, THIRD = 1 << 32 | SERVER_ID, 0x11111103, 0x22222204


@pytest.fixture
def process():
    return Process()


def connect(process, session_id):
    connection = process.connect(session_id, attach=ATTACH)
    process.clients.connected(connection.live)
    return connection


def close(process, connection, was_dropped=True):
    connection.was_dropped, connection.live.connection = was_dropped, None
    process.clients.disconnected(connection, connection.live)


def reported(process):
    """By session, the reason in the next report."""
    process.clients.report()
    reports = [each for each in process.reports() if isinstance(each, ClientReport)]
    return {entry.session_id: ending_in(entry.ending).reason for each in reports for entry in each.entries}


def call(process, live, channel):
    process.clients.called([live], channel, "192.0.2.8", b"")


def test_each_leader_is_told_of_each_client_once_and_then_of_changes(process):
    process.session(9)
    first = connect(process, -3)
    first.host, first.identities_record = "::1", encode_identities([(b"digest", b"ann:hash")])
    process.clients.report()
    ending = Ending(Reason.SILENT, "member 2", "[::1]:50000", encode_identities([(b"digest", b"ann")]))
    assert process.reports() == [ClientReport(SERVER_ID, [ClientEntry(-3, ATTACH, 0, ending.encode())])]
    connect(process, 5)
    assert [reported(process), reported(process)] == [{5: Reason.SILENT}, {}]
    close(process, first)
    process.wait(0)
    assert len(process.sent) == 1
    assert reported(process) == {-3: Reason.CONNECTION_CLOSED}
    everybody = {-3: Reason.CONNECTION_CLOSED, 5: Reason.SILENT}
    process.backend.term += 1
    assert reported(process) == everybody
    process.clients.report_again()
    assert reported(process) == everybody
    first.live.attach += 1 << 32  # it has turned to another server
    process.clients.report_again()
    assert reported(process) == {5: Reason.SILENT}


def test_a_report_is_limited_and_begins_with_the_sessions_that_have_no_connection(process, monkeypatch):
    monkeypatch.setattr(last_clients, "MAX_REPORTED", 2)
    connections = [connect(process, session_id) for session_id in (1, 2, 3)]
    close(process, connections[0])
    assert [set(reported(process)) for _ in range(3)] == [{1, 3}, {2}, set()]
    process.backend.term += 1
    assert [set(reported(process)) for _ in range(3)] == [{1, 3}, {2}, set()]


@pytest.mark.parametrize(("name", "value"), [("leads", True), ("reaches_leader", False)])
def test_a_client_waits_for_a_leader_that_can_take_it(process, monkeypatch, name, value):
    reported(process)
    with monkeypatch.context() as patch:
        patch.setattr(process.backend, name, value)
        connect(process, 5)
        assert reported(process) == {}
    assert reported(process) == {5: Reason.SILENT}


@pytest.mark.parametrize("is_http", [False, True])
@pytest.mark.parametrize(
    ("was_dropped", "after_ms", "trouble", "reason"),
    [
        (True, 0, "", Reason.CONNECTION_CLOSED),
        (True, 3_800, "", Reason.CONNECTION_CLOSED),
        (False, 3_800, "", Reason.SILENT),
        (False, 0, "", Reason.DISCONNECTED),
        *((was_dropped, 2_000, "no lease", Reason.SERVER_LOST) for was_dropped in (False, True)),
        (False, 0, "is_draining", Reason.SERVER_LOST),
        (False, 0, "rejects_clients", Reason.SERVER_LOST),
    ],
)
def test_why_a_connection_closed(process, is_http, was_dropped, after_ms, trouble, reason):
    process.confirm()
    if is_http:
        call(process, process.session(5, attach=ATTACH), channel := Channel())
    else:
        connection = connect(process, 5)
    process.paused_ms += after_ms
    if trouble != "no lease":
        process.confirm()
        setattr(process.availability, trouble, True)
    channel.close(was_dropped) if is_http else close(process, connection, was_dropped)
    assert reported(process) == {5: Reason.TIMEOUT if is_http and reason is Reason.DISCONNECTED else reason}


def test_only_the_last_connection_of_an_http_client_counts_and_only_for_a_while(process):
    live, first, second = process.session(5, attach=ATTACH), Channel(), Channel()
    call(process, live, first)
    call(process, live, second)
    first.close(True)
    assert (reported(process), process.clients.api_client(live).address) == ({5: Reason.SILENT}, "192.0.2.8")
    process.paused_ms += 8_001
    process.clients.report_again()
    assert (reported(process), process.clients.api_client(live)) == ({}, None)
    process.clients.forget(live)
    assert process.clients._users == process.clients._channel_of == {}


def tell(process, server, attach, reason, idle_ms=0):
    entry = ClientEntry(5, attach, idle_ms, Ending(reason, hex(server), "192.0.2.8").encode())
    process.sessions.receive_clients(ClientReport(server, [entry]), process.now_ms())


def test_the_leader_keeps_the_client_that_was_seen_last(process):
    tell(process, OTHER, 9, Reason.SILENT)
    live = process.session(5, attach=7)
    for server, attach, idle_ms, is_kept in [
        (OTHER, 7, 100, True),
        (THIRD, 7, 200, False),
        (THIRD, 6, 0, False),
        (THIRD, 7, 50, True),
        (THIRD, 7, 51, True),
        (OTHER, 8, 900, True),
    ]:
        before = live.client
        tell(process, server, attach, Reason.SILENT, idle_ms)
        assert (live.client is not before) == is_kept


@pytest.mark.parametrize(
    ("told", "is_current", "if_it_runs", "if_it_is_gone"),
    [
        (Reason.SILENT, True, Reason.SILENT, Reason.SERVER_LOST),
        (Reason.CONNECTION_CLOSED, True, Reason.CONNECTION_CLOSED, Reason.CONNECTION_CLOSED),
        (Reason.SERVER_LOST, True, Reason.SERVER_LOST, Reason.SERVER_LOST),
        (Reason.CONNECTION_CLOSED, False, Reason.TIMEOUT, Reason.SERVER_LOST),
        (None, False, Reason.TIMEOUT, Reason.SERVER_LOST),
    ],
)
def test_the_cause_of_a_timeout_is_not_guessed(process, told, is_current, if_it_runs, if_it_is_gone):
    live = process.session(5, attach=2 << 32 | OTHER)
    if told:
        tell(process, OTHER, live.attach if is_current else 1 << 32 | OTHER, told)
    process.sessions.hold.reported(server_of(live.attach), process.now_ms(), False)
    server, address = hex(OTHER) if is_current else "member 3", "192.0.2.8" if told else ""
    assert process.clients.ending_at_timeout(live) == Ending(if_it_runs, server, address)
    process.paused_ms += 2_001
    assert process.clients.ending_at_timeout(live) == Ending(if_it_is_gone, server, address)


def test_a_session_from_zookeeper_has_had_no_server_to_lose(process):
    assert process.clients.ending_at_timeout(process.session(5)) == Ending(Reason.TIMEOUT)


def test_an_expiry_is_logged_by_the_leader_and_where_its_client_was(process):
    for case in product((3, AT_A_PROXY), (False, True), ("", "decided", "leads")):
        member, was_called, role = case
        live = process.session(-2, 4_567, next_attach(0, member, 6))
        if was_called:
            call(process, live, Channel())
        live.closing, process.backend.leads = role == "decided", role == "leads"
        with capturedLogs() as events:
            ExpiryLog(process.clock, process.backend, process.clients).expired(live, Ending())
        assert len(events) == bool(role or was_called), case
        for event in events:
            fields = [event[name] for name in ("event", "session", "timeout_ms", "member", "reason")]
            assert fields == ["session_expired", "0xfffffffffffffffe", 4_567, member, "unknown"]
            assert ("proxy" if member == AT_A_PROXY else f"member {member}") in formatEvent(event)
            assert ("192.0.2.8" in formatEvent(event)) == was_called


@pytest.mark.parametrize("reason", Reason)
def test_only_a_timeout_is_logged_as_a_lack_of_heartbeats(process, reason):
    live = process.session(5, 4_567, next_attach(0, 3, 6))
    live.closing = True
    with capturedLogs() as events:
        ExpiryLog(process.clock, process.backend, process.clients).expired(live, Ending(reason, "proxy a\nb"))
    (line,) = map(formatEvent, events)
    is_timeout = reason not in (Reason.UNKNOWN, Reason.CLOSED, Reason.OPERATOR, Reason.MOVED)
    assert (reason.text in line, "no heartbeat for 4567 ms" in line, "\n" in line) == (True, is_timeout, False)


def test_a_session_of_the_http_api_is_reported_at_once(process, monkeypatch):
    monkeypatch.setattr(threshold, "is_debug", True)
    api = UnconnectedSessions(process.state, SimpleNamespace(open_unconnected=None), process.leases, process.clients)
    live, other, user = process.session(26, attach=105), process.session(6), USER
    process.sessions.expect_reports([live], START_MS + 9_000)
    with capturedLogs() as events:
        api.opened(99, user)
        api.opened(26, user)
    assert [(each["session"], each["address"]) for each in events] == [("0x1a", "192.0.2.8")]
    assert (process.reports(), reported(process)) == ([{26}], {26: Reason.SILENT})
    process.wait(3_000)
    api.touch([other, live], user)
    assert process.reports() == [{6, 26}]
    assert [set(process.sessions.due(START_MS + at_ms, 9)) for at_ms in (7_000, 7_250)] == [set(), {live, other}]
