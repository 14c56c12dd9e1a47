"""Reconnect storms: resumed sessions go first, count as heard while they wait, and new sessions still get through."""

from __future__ import annotations

import select
from collections import Counter

import pytest

from tests.jute.factory import frame, i4, i8, request, string, strings
from tests.member.follower import FollowersHouse
from tests.net.sockets import connected
from tests.server.harness import House, create, ping, set_data
from znoded.jute.ops import Op
from znoded.metrics.metric import monitor_values
from znoded.server.limiter import MIN_WINDOW_WRITES
from znoded.server.sessions import new_sessions
from znoded.server.sessions.expiry_log import ADDRESSES, addresses_in
from znoded.server.sessions.reports import read_report
from znoded.server.sessions.resumes import STORM_ATTACHES, STORM_WAITING
from znoded.tree.commands import ATTACH, HEAD
from znoded.tree.proposals import attach_session, new_term
from znoded.tree.sessions import next_attach

KEYS = {"limits": {"connections_per_address": 0}}


@pytest.fixture
def house():
    return FollowersHouse(**KEYS)


def connect_request(session_id=0, password=bytes(16), zxid=0):
    return frame(i4(0), i8(zxid), i4(10_000), i8(session_id), string(password), b"\0")


def arrive(house, requests):
    """Connections whose requests are read in one reactor iteration."""
    clients = [house.connect() for _ in requests]
    house.member.pipeline.serve([(client.connection, data) for client, data in zip(clients, requests, strict=True)])
    house.clock.advance(0)
    return clients


def orphans(house, count):
    """The id and password of sessions that have lost their connections."""
    clients = [house.client() for _ in range(count)]
    for client in clients:
        client.drop()
    return [(client.session_id, client.password) for client in clients]


def come_back(house, sessions, zxid=0):
    return arrive(house, [connect_request(*session, zxid) for session in sessions])


def proposed(house):
    return Counter(HEAD.unpack_from(command)[4] for command in house.replica.collected)


def reports(house):
    told, house.replica.told = house.replica.told, []
    return [set(ids) for payload in told if not payload.startswith(ADDRESSES) and (ids := read_report(payload)[0])]


def run(house, seconds, commits=True):
    for _ in range(round(seconds / 0.02)):
        house.now_ms += 20
        house.clock.advance(0.02)
        if commits and house.replica.collected:
            house.replica.commit()


def metric(house, name):
    return monitor_values(house.member.words.server.metrics())[name]


def test_the_leader_hears_of_correct_passwords_at_once_and_in_one_report(house):
    *right, (wrong_id, _) = orphans(house, 10)
    house.pass_time(0)
    reports(house)
    come_back(house, [*right, (wrong_id, b"x" * 16)])
    assert reports(house) == [{session_id for session_id, _ in right}]
    assert proposed(house) == {ATTACH: 9}


def test_retries_do_not_keep_alive_a_session_that_a_tenants_move_ends(house):
    ((session_id, _),) = sessions = orphans(house, 1)
    house.member.tree.moves.ending.add(session_id)
    heard_ms = house.member.sessions.get(session_id).heard_ms
    house.now_ms += 1000
    (client,) = come_back(house, sessions)
    assert (client.is_closed, client.frames()) == (True, [])
    assert house.member.sessions.get(session_id).heard_ms == heard_ms
    assert not reports(house)


def test_clients_that_are_ahead_share_one_confirmation_and_are_heard_before_it(house):
    sessions = orphans(house, 50)
    house.replica.confirms = None
    reports(house)
    clients = come_back(house, sessions, zxid=house.member.state.zxid + 1)
    (confirmed,) = house.replica.asked
    assert reports(house) == [{session_id for session_id, _ in sessions}]
    house.client()  # which moves the zxid
    confirmed(True)
    house.replica.commit()
    assert [client.established() for client in clients] == [10_000] * 50


@pytest.mark.parametrize(("count", "reported_s"), [(2, 0), (STORM_WAITING + 1, 9)])
def test_a_resume_that_waits_is_reported_again_only_in_a_storm_and_for_one_timeout(house, count, reported_s):
    sessions = orphans(house, count)
    leaving, *staying = come_back(house, sessions)
    leaving.drop()
    run(house, 1.5, commits=False)
    for second in range(15):
        reports(house)
        run(house, 1, commits=False)
        assert set().union(*reports(house)) == {each for each, _ in sessions[1:] if second < reported_s}
    house.replica.commit()
    assert all(client.established() for client in staying)
    assert metric(house, "resumes_waiting") == 0


@pytest.mark.parametrize(("behind_s", "is_refused"), [(6, False), (11, True)])
def test_a_process_that_a_storm_has_set_back_takes_resumes_for_one_timeout(house, behind_s, is_refused):
    last, *first = orphans(house, STORM_WAITING + 1)
    house.replica.confirms = None
    come_back(house, first)
    run(house, behind_s, commits=False)
    assert come_back(house, [last])[0].is_closed == is_refused


def test_a_leader_does_not_expire_a_session_whose_attach_is_slow():
    house = House()
    house.now_ms = house.member.state.monotonic_ms()
    house.member.state.monotonic_ms = lambda: house.now_ms
    resumed, abandoned = orphans(house, 2)
    (client,) = come_back(house, [resumed])
    run(house, 15, commits=False)
    assert not any(live.closing for live in house.member.sessions)
    house.replica.commit()
    assert client.established()
    assert list(house.member.tree.sessions) == [resumed[0], abandoned[0]]


def test_in_a_storm_new_sessions_wait_and_are_opened_slowly_in_order(house):
    sessions = orphans(house, STORM_WAITING + 50)
    come_back(house, sessions[:STORM_WAITING])
    crowd = arrive(house, [connect_request()] * 600)
    come_back(house, sessions[STORM_WAITING:])
    assert proposed(house) == {ATTACH: len(sessions)}
    assert metric(house, "new_sessions_waiting") == 600
    run(house, 2, commits=False)  # the storm lasts, since the resumes wait
    assert proposed(house)[Op.CREATE_SESSION] == pytest.approx(2 * new_sessions.STORM_SESSIONS_PER_SECOND, abs=10)
    house.replica.commit()
    has_session = [bool(client.connection.session_id) for client in crowd]
    assert has_session == sorted(has_session, reverse=True)
    run(house, 1.5)
    assert all(client.established() for client in crowd)
    assert not house.member.availability.has_storm
    counts = [metric(house, name) for name in ("new_sessions_waiting", "new_sessions_delayed", "reconnect_storms")]
    assert counts == [0, 600, 1]
    assert house.client().session_id


def test_a_crowd_that_came_before_the_storm_fills_only_a_part_of_the_log(house, monkeypatch):
    monkeypatch.setattr(new_sessions, "MAX_PROPOSED", 10)
    sessions = orphans(house, 1)
    crowd = arrive(house, [connect_request()] * 50)
    come_back(house, sessions)
    run(house, 0.1, commits=False)
    assert proposed(house) == {Op.CREATE_SESSION: 10, ATTACH: 1}
    run(house, 0.2)
    assert all(client.established() for client in crowd)


def test_the_queue_is_bounded_and_forgets_clients_that_gave_up():
    house = FollowersHouse(limits={"connections_per_address": 0, "new_sessions_waiting": 3})
    come_back(house, orphans(house, STORM_WAITING))
    crowd = arrive(house, [connect_request()] * 4)
    assert [client.is_closed for client in crowd] == [False, False, False, True]
    assert house.member.limiter.hits["new_sessions_waiting"] == 1
    crowd[0].drop()
    run(house, 0.1)
    assert len(house.member.sessions) == STORM_WAITING + 2


def test_clients_that_wait_for_a_new_session_make_room_at_the_connection_limit():
    house = FollowersHouse(limits={"connections_per_address": 0, "connections": STORM_WAITING + 5})
    sessions = orphans(house, STORM_WAITING) + orphans(house, 3)
    resumed = come_back(house, sessions[:STORM_WAITING])
    crowd = arrive(house, [connect_request()] * 5)
    resumed += come_back(house, sessions[STORM_WAITING:])
    assert [client.is_closed for client in crowd] == [False, False, True, True, True]
    run(house, 0.1)
    assert all(client.established() for client in resumed + crowd[:2])
    assert house.connect().is_closed


def test_a_client_that_gave_up_in_the_backlog_is_heard_and_costs_no_attach(house):
    *sessions, late = orphans(house, STORM_WAITING + 1)
    come_back(house, sessions)
    reports(house)
    client, transport = connected(house)
    client.close()
    closed = select.poll()  # not select(), which refuses the high descriptors of a long test run
    closed.register(transport, select.POLLIN)
    assert closed.poll(30_000)
    house.member.pipeline.serve([(transport.protocol, connect_request(*late))])
    house.clock.advance(0)
    assert reports(house) == [{late[0]}]
    assert proposed(house) == {ATTACH: STORM_WAITING}
    assert transport.disconnected


def test_resumes_do_not_count_twice_against_the_session_limit():
    house = FollowersHouse(limits={"sessions": 3})
    come_back(house, orphans(house, 2))
    assert house.client().session_id


def test_one_client_that_reconnects_in_a_loop_is_no_storm(house):
    ((session_id, _),) = orphans(house, 1)
    attach = house.member.tree.sessions[session_id].attach
    for _ in range(STORM_ATTACHES):
        attach = next_attach(attach, 2, 0)
        house.replica.propose([attach_session(0, session_id, attach, 10_000)])
    house.replica.commit()
    assert not house.member.availability.has_storm


def test_a_storm_at_another_member_holds_back_bulk_writes_here(house):
    moved = orphans(house, STORM_ATTACHES)
    writers = [house.client() for _ in range(10)]
    for session_id, _ in moved:
        attach = next_attach(house.member.tree.sessions[session_id].attach, 2, 0)
        house.replica.propose([attach_session(0, session_id, attach, 10_000)])
    house.replica.commit()
    for writer in writers:
        writer.send(*[set_data(xid, b"/") for xid in range(500)])
    assert house.replica.outstanding <= 2 * MIN_WINDOW_WRITES
    while house.replica.collected:
        house.replica.commit()
    assert all(writer.replies() == [(xid, 0) for xid in range(500)] for writer in writers)
    run(house, 1.5)
    for writer in writers:
        writer.send(*[set_data(xid, b"/") for xid in range(500)])
    for _ in range(3):
        house.replica.commit()
    assert all(len(writer.replies()) == 500 for writer in writers)


def test_pings_overtake_a_flood_of_set_watches_whose_sessions_stay_alive(house, monkeypatch):
    scheduler = house.member.pipeline.queue.scheduler
    *restoring, pinging = (house.client() for _ in range(6))
    set_watches = request(-8, Op.SET_WATCHES, i8(house.member.state.zxid), strings(), strings(b"/later"), strings())
    received = [(client.connection, set_watches + ping()) for client in restoring] + [(pinging.connection, ping())]
    with monkeypatch.context() as busy:
        busy.setattr(scheduler, "_next_turn", lambda: None)
        scheduler.defer(lambda: None, Op.SET_WATCHES)
        house.member.pipeline.serve(received)
        assert pinging.replies() == [(-2, 0)]
        pinging.drop()
        run(house, 1)
        reports(house)
        for client in restoring:
            client.send(ping())
        run(house, 1)
        assert set().union(*reports(house)) == {client.session_id for client in restoring}
        assert all(client.replies() == [(-2, 0)] * 2 for client in restoring)
    scheduler._next_turn()
    run(house, 0.02)
    house.client().send(create(1, b"/later"))
    house.replica.commit()
    assert all(client.replies() == [(-8, 0), (-1, 1)] for client in restoring)


def test_addresses_are_reported_once_for_each_leader_without_a_scan_at_each_tick(house):
    def reported():
        told, house.replica.told = house.replica.told, []
        return [entry[0] for payload in told if payload.startswith(ADDRESSES) for entry in addresses_in(payload)]

    house.replica.propose([new_term(0, 1, bytes(32), house.member.tree.options, house.replica.required_level)])
    first = house.client()
    house.pass_time(500)
    assert reported() == [first.session_id]
    second = house.client()
    house.member.expiry_log.report_new(iter(lambda: pytest.fail("scanned"), None))
    assert reported() == [second.session_id]
    house.replica.term += 1
    house.pass_time(500)
    assert reported() == [first.session_id, second.session_id]
