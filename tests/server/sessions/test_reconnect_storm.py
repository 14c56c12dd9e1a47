"""Reconnect storms: resumed sessions go first, count as heard while they wait, and new sessions still get through."""

from __future__ import annotations

import select
from collections import Counter

import pytest

from tests.jute.factory import frame, i4, i8, request, string, strings
from tests.member.follower import FollowerHarness
from tests.net.sockets import connected
from tests.server.harness import ServerHarness, create, ping, set_data
from znoded.common.metrics.metric import monitor_values
from znoded.common.session_reports import CLIENTS, Activity, ClientReport
from znoded.jute.ops import Op
from znoded.server.limiter import MIN_WINDOW_WRITES
from znoded.server.sessions import new_sessions
from znoded.server.sessions.resumes import STORM_ATTACHES, STORM_WAITING
from znoded.tree.commands import ATTACH, HEAD
from znoded.tree.proposals import attach_session, new_term
from znoded.tree.sessions import next_attach

KEYS = {"limits": {"connections_per_address": 0}}


@pytest.fixture
def server():
    return FollowerHarness(**KEYS)


def connect_request(session_id=0, password=bytes(16), zxid=0):
    return frame(i4(0), i8(zxid), i4(10_000), i8(session_id), string(password), b"\0")


def arrive(server, requests):
    """Connections whose requests are read in one reactor iteration."""
    clients = [server.connect() for _ in requests]
    server.member.pipeline.serve([(client.connection, data) for client, data in zip(clients, requests, strict=True)])
    server.clock.advance(0)
    return clients


def orphans(server, count):
    """The id and password of sessions that have lost their connections."""
    clients = [server.client() for _ in range(count)]
    for client in clients:
        client.drop()
    return [(client.session_id, client.password) for client in clients]


def come_back(server, sessions, zxid=0):
    return arrive(server, [connect_request(*session, zxid) for session in sessions])


def proposed(server):
    return Counter(HEAD.unpack_from(command)[4] for command in server.replica.collected)


def reports(server):
    payloads, server.replica.sent_to_leader = server.replica.sent_to_leader, []
    return [
        set(ids) for payload in payloads if not payload.startswith(CLIENTS) and (ids := Activity.decode(payload)[0])
    ]


def run(server, seconds, commits=True):
    for _ in range(round(seconds / 0.02)):
        server.now_ms += 20
        server.clock.advance(0.02)
        if commits and server.replica.collected:
            server.replica.commit()


def metric(server, name):
    return monitor_values(server.member.words.server.metrics())[name]


def test_the_leader_hears_of_correct_passwords_at_once_and_in_one_report(server):
    *right, (wrong_id, _) = orphans(server, 10)
    server.pass_time(0)
    reports(server)
    come_back(server, [*right, (wrong_id, b"x" * 16)])
    assert reports(server) == [{session_id for session_id, _ in right}]
    assert proposed(server) == {ATTACH: 9}


def test_retries_do_not_keep_alive_a_session_that_a_tenants_move_ends(server):
    ((session_id, _),) = sessions = orphans(server, 1)
    server.member.tree.moves.ending.add(session_id)
    heard_ms = server.member.sessions.get(session_id).contact_ms
    server.now_ms += 1000
    (client,) = come_back(server, sessions)
    assert (client.is_closed, client.frames()) == (True, [])
    assert server.member.sessions.get(session_id).contact_ms == heard_ms
    assert not reports(server)


def test_clients_that_are_ahead_share_one_confirmation_and_are_heard_before_it(server):
    sessions = orphans(server, 50)
    server.replica.confirms = None
    reports(server)
    clients = come_back(server, sessions, zxid=server.member.state.zxid + 1)
    (confirmed,) = server.replica.read_requests
    assert reports(server) == [{session_id for session_id, _ in sessions}]
    server.client()  # which moves the zxid
    confirmed(True)
    server.replica.commit()
    assert [client.established() for client in clients] == [10_000] * 50


@pytest.mark.parametrize(("count", "reported_s"), [(2, 0), (STORM_WAITING + 1, 9)])
def test_a_resume_that_waits_is_reported_again_only_in_a_storm_and_for_one_timeout(server, count, reported_s):
    sessions = orphans(server, count)
    leaving, *staying = come_back(server, sessions)
    leaving.drop()
    run(server, 1.5, commits=False)
    for second in range(15):
        reports(server)
        run(server, 1, commits=False)
        assert set().union(*reports(server)) == {each for each, _ in sessions[1:] if second < reported_s}
    server.replica.commit()
    assert all(client.established() for client in staying)
    assert metric(server, "resumes_waiting") == 0


@pytest.mark.parametrize(("behind_s", "is_refused"), [(6, False), (11, True)])
def test_a_process_that_a_storm_has_set_back_takes_resumes_for_one_timeout(server, behind_s, is_refused):
    last, *first = orphans(server, STORM_WAITING + 1)
    server.replica.confirms = None
    come_back(server, first)
    run(server, behind_s, commits=False)
    assert come_back(server, [last])[0].is_closed == is_refused


def test_a_leader_does_not_expire_a_session_whose_attach_is_slow():
    server = ServerHarness()
    server.now_ms = server.member.state.monotonic_ms()
    server.member.state.monotonic_ms = lambda: server.now_ms
    resumed, abandoned = orphans(server, 2)
    (client,) = come_back(server, [resumed])
    run(server, 15, commits=False)
    assert not any(live.closing for live in server.member.sessions)
    server.replica.commit()
    assert client.established()
    assert list(server.member.tree.sessions) == [resumed[0], abandoned[0]]


def test_in_a_storm_new_sessions_wait_and_are_opened_slowly_in_order(server):
    sessions = orphans(server, STORM_WAITING + 50)
    come_back(server, sessions[:STORM_WAITING])
    crowd = arrive(server, [connect_request()] * 600)
    come_back(server, sessions[STORM_WAITING:])
    assert proposed(server) == {ATTACH: len(sessions)}
    assert metric(server, "new_sessions_waiting") == 600
    run(server, 2, commits=False)  # the storm lasts, since the resumes wait
    assert proposed(server)[Op.CREATE_SESSION] == pytest.approx(2 * new_sessions.STORM_SESSIONS_PER_SECOND, abs=10)
    server.replica.commit()
    has_session = [bool(client.connection.session_id) for client in crowd]
    assert has_session == sorted(has_session, reverse=True)
    run(server, 1.5)
    assert all(client.established() for client in crowd)
    assert not server.member.availability.has_storm
    counts = [metric(server, name) for name in ("new_sessions_waiting", "new_sessions_delayed", "reconnect_storms")]
    assert counts == [0, 600, 1]
    assert server.client().session_id


def test_a_crowd_that_came_before_the_storm_fills_only_a_part_of_the_log(server, monkeypatch):
    monkeypatch.setattr(new_sessions, "MAX_PROPOSED", 10)
    sessions = orphans(server, 1)
    crowd = arrive(server, [connect_request()] * 50)
    come_back(server, sessions)
    run(server, 0.1, commits=False)
    assert proposed(server) == {Op.CREATE_SESSION: 10, ATTACH: 1}
    run(server, 0.2)
    assert all(client.established() for client in crowd)


def test_the_queue_is_bounded_and_forgets_clients_that_gave_up():
    server = FollowerHarness(limits={"connections_per_address": 0, "new_sessions_waiting": 3})
    come_back(server, orphans(server, STORM_WAITING))
    crowd = arrive(server, [connect_request()] * 4)
    assert [client.is_closed for client in crowd] == [False, False, False, True]
    assert server.member.limiter.hits["new_sessions_waiting"] == 1
    crowd[0].drop()
    run(server, 0.1)
    assert len(server.member.sessions) == STORM_WAITING + 2


def test_clients_that_wait_for_a_new_session_make_room_at_the_connection_limit():
    server = FollowerHarness(limits={"connections_per_address": 0, "connections": STORM_WAITING + 5})
    sessions = orphans(server, STORM_WAITING) + orphans(server, 3)
    resumed = come_back(server, sessions[:STORM_WAITING])
    crowd = arrive(server, [connect_request()] * 5)
    resumed += come_back(server, sessions[STORM_WAITING:])
    assert [client.is_closed for client in crowd] == [False, False, True, True, True]
    run(server, 0.1)
    assert all(client.established() for client in resumed + crowd[:2])
    assert server.connect().is_closed


def test_a_client_that_gave_up_in_the_backlog_is_heard_and_costs_no_attach(server):
    *sessions, late = orphans(server, STORM_WAITING + 1)
    come_back(server, sessions)
    reports(server)
    client, transport = connected(server)
    client.close()
    closed = select.poll()  # not select(), which refuses the high descriptors of a long test run
    closed.register(transport, select.POLLIN)
    assert closed.poll(30_000)
    server.member.pipeline.serve([(transport.protocol, connect_request(*late))])
    server.clock.advance(0)
    assert reports(server) == [{late[0]}]
    assert proposed(server) == {ATTACH: STORM_WAITING}
    assert transport.disconnected


def test_resumes_do_not_count_twice_against_the_session_limit():
    server = FollowerHarness(limits={"sessions": 3})
    come_back(server, orphans(server, 2))
    assert server.client().session_id


def test_one_client_that_reconnects_in_a_loop_is_no_storm(server):
    ((session_id, _),) = orphans(server, 1)
    attach = server.member.tree.sessions[session_id].attach
    for _ in range(STORM_ATTACHES):
        attach = next_attach(attach, 2, 0)
        server.replica.propose([attach_session(0, session_id, attach, 10_000)])
    server.replica.commit()
    assert not server.member.availability.has_storm


def test_a_storm_at_another_member_holds_back_bulk_writes_here(server):
    moved = orphans(server, STORM_ATTACHES)
    writers = [server.client() for _ in range(10)]
    for session_id, _ in moved:
        attach = next_attach(server.member.tree.sessions[session_id].attach, 2, 0)
        server.replica.propose([attach_session(0, session_id, attach, 10_000)])
    server.replica.commit()
    for writer in writers:
        writer.send(*[set_data(xid, b"/") for xid in range(500)])
    assert server.replica.outstanding <= 2 * MIN_WINDOW_WRITES
    while server.replica.collected:
        server.replica.commit()
    assert all(writer.replies() == [(xid, 0) for xid in range(500)] for writer in writers)
    run(server, 1.5)
    for writer in writers:
        writer.send(*[set_data(xid, b"/") for xid in range(500)])
    for _ in range(3):
        server.replica.commit()
    assert all(len(writer.replies()) == 500 for writer in writers)


def test_pings_overtake_a_flood_of_set_watches_whose_sessions_stay_alive(server, monkeypatch):
    scheduler = server.member.pipeline.queue.scheduler
    *restoring, pinging = (server.client() for _ in range(6))
    set_watches = request(-8, Op.SET_WATCHES, i8(server.member.state.zxid), strings(), strings(b"/later"), strings())
    received = [(client.connection, set_watches + ping()) for client in restoring] + [(pinging.connection, ping())]
    with monkeypatch.context() as busy:
        busy.setattr(scheduler, "_run_queued", lambda: None)
        scheduler.defer(lambda: None, Op.SET_WATCHES)
        server.member.pipeline.serve(received)
        assert pinging.replies() == [(-2, 0)]
        pinging.drop()
        run(server, 1)
        reports(server)
        for client in restoring:
            client.send(ping())
        run(server, 1)
        assert set().union(*reports(server)) == {client.session_id for client in restoring}
        assert all(client.replies() == [(-2, 0)] * 2 for client in restoring)
    scheduler._run_queued()
    run(server, 0.02)
    server.client().send(create(1, b"/later"))
    server.replica.commit()
    assert all(client.replies() == [(-8, 0), (-1, 1)] for client in restoring)


def test_clients_are_reported_once_for_each_leader_without_a_scan_at_each_tick(server, monkeypatch):
    def reported():
        payloads, server.replica.sent_to_leader = server.replica.sent_to_leader, []
        return sorted(entry[0] for each in filter(None, map(ClientReport.decode, payloads)) for entry in each.entries)

    server.replica.propose([new_term(0, 1, bytes(32), server.member.tree.options, server.replica.required_level)])
    first = server.client()
    server.pass_time(500)
    assert reported() == [first.session_id]
    second = server.client()
    with monkeypatch.context() as patch:
        patch.setattr(type(server.member.sessions), "__iter__", lambda _sessions: pytest.fail("scanned"))
        server.member.last_clients.report()
    assert reported() == [second.session_id]
    server.replica.term += 1
    server.pass_time(500)
    assert reported() == [first.session_id, second.session_id]
