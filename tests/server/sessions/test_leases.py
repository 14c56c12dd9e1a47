"""A connected client has a live session: what a member reports, and for how long it keeps a client."""

import pytest

from tests.server.harness import exists, ping
from tests.server.sessions.follower import PONG, Follower
from znoded.daemon.front_end import FrontEnd
from znoded.server.sessions.leases import MAX_OUTSTANDING, SLACK_MS
from znoded.server.sessions.reports import report_of
from znoded.tree.proposals import attach_session
from znoded.tree.sessions import next_attach
from znoded.zab_raft.peers.wire import FrameKind


@pytest.fixture
def house(monkeypatch):
    return Follower(monkeypatch)


def test_idle_clients_stay_while_reports_are_confirmed_and_no_connection_is_looked_at(house, monkeypatch):
    clients = [house.client(timeout_ms) for timeout_ms in (4_000, 10_000, 40_000)]
    house.wait(1_000, *clients)
    monkeypatch.setattr(house.member.leases, "_connections", None)
    house.wait(60_000, *clients)
    assert not any(client.is_closed for client in clients)


@pytest.mark.parametrize("reads", ["linearizable", "serializable"])
@pytest.mark.parametrize("leads", [False, True])
def test_each_client_is_disconnected_at_half_of_its_timeout_although_the_leader_seems_reachable(
    monkeypatch, reads, leads
):
    house = Follower(monkeypatch, client={"reads": reads})
    short, long = house.client(4_000), house.client(6_000)
    house.replica.leads = leads
    house.wait(1_100, short, long)
    house.stop_confirming()
    house.wait(2_000 - 2 * SLACK_MS, short, long)
    assert not short.is_closed
    house.wait(3 * SLACK_MS, short, long)
    assert (short.is_closed, long.is_closed) == (True, False)
    house.wait(1_000, long)
    assert (long.is_closed, house.member.leases.lapsed_count) == (True, 2)


def test_a_late_confirmation_counts_from_when_its_report_was_sent(house):
    client = house.client(4_000)
    house.stop_confirming()
    house.wait(1_900, client)
    house.replica.asked[0](True)
    house.wait(200, client)
    assert not client.is_closed
    house.wait(200, client)
    assert client.is_closed


def test_a_confirmation_that_is_read_after_the_lease_lapsed_does_not_renew_it(house):
    client = house.client(4_000)
    house.stop_confirming()
    house.wait(1_900, client)
    house.paused_ms = 200
    house.replica.asked[-1](True)
    assert client.is_closed


def test_a_read_that_failed_confirms_nothing(house):
    client = house.client(4_000)
    house.replica.confirms = False
    house.wait(2_100, client)
    assert client.is_closed


def test_an_ordinary_failover_disconnects_nobody(house):
    client = house.client(4_000)
    house.wait(1_000, client)
    house.replica.confirms = house.replica.reaches_leader = False
    house.wait(1_700, client)
    house.replica.confirms = house.replica.reaches_leader = True
    house.member.backend.application.leader.leader_changed(3, 2)
    house.wait(5_000, client)
    assert not client.is_closed


@pytest.mark.parametrize(("paused_ms", "replies"), [(1_500, [PONG]), (2_100, [])])
def test_a_process_that_was_paused_answers_only_within_the_lease(house, paused_ms, replies):
    client = house.client(4_000)
    house.wait(1_000)
    house.paused_ms = paused_ms
    client.connection.live.heard_ms = house.member.state.monotonic_ms()
    client.connection.dataReceived(ping())
    assert (client.replies(), client.is_closed) == (replies, not replies)


@pytest.mark.parametrize(("silent_ms", "replies"), [(4_900, [PONG]), (5_100, [])])
def test_a_ping_after_a_long_silence_waits_for_the_leader(house, silent_ms, replies):
    client = house.client(10_000)
    house.wait(silent_ms)
    house.stop_confirming()
    client.send(ping())
    assert client.replies() == replies
    house.confirm()
    assert replies + client.replies() == [PONG]


def resume_and_leave(house, client):
    other = house.connect()
    other.shake(client.session_id, client.password)
    other.drop()


def attach_elsewhere(house, client):
    attach = next_attach(client.connection.attach, 2, 0)
    house.replica.propose([attach_session(0, client.session_id, attach, 10_000)])
    house.replica.commit()


LATE_SIGNS = {
    "a ping": lambda house, client: client.send(ping()),
    "pings": lambda house, client: [client.send(ping()) for _ in range(3)],
    "half a frame": lambda house, client: client.send(ping()[:5]),
    "a resume": resume_and_leave,
    "an attach elsewhere": attach_elsewhere,
    "a keep-alive": lambda house, client: house.member.unconnected.heard(client.connection.live),
    "a report for a former leader": lambda house, client: house.replica.bus.deliver(
        3, FrameKind.TELL, report_of([client.session_id], 1, 0)
    ),
}


@pytest.mark.parametrize("sign", LATE_SIGNS)
def test_a_late_sign_of_life_that_is_not_confirmed_gains_no_time(house, sign):
    client = house.client(10_000)
    house.wait(8_750)
    house.stop_confirming()
    LATE_SIGNS[sign](house, client)
    house.wait(500)
    assert not client.is_closed
    house.wait(200)
    assert client.is_closed


def test_a_late_ping_that_is_confirmed_gives_a_new_timeout(house):
    client = house.client(10_000)
    house.wait(9_300)
    client.send(ping())
    house.wait(9_300)
    assert (client.replies(), client.is_closed) == ([PONG], False)


def test_a_confirmation_that_took_half_of_the_timeout_is_asked_for_again(house):
    """As at a proxy whose stream is delayed, while its leases are renewed by another connection."""
    client = house.client(10_000)
    held = []
    house.member.gate.confirm = held.append
    client.send(exists(1, b"/"))
    house.wait(5_100)
    held.pop()(True)
    assert client.replies() == []
    held.pop()(True)
    assert client.replies() == [(1, 0)]


def test_a_client_that_falls_silent_is_disconnected_before_its_session_can_expire(house):
    client = house.client(4_000)
    house.wait(3_000, client)
    client.send(ping())
    house.wait(3_725)
    assert not client.is_closed
    house.wait(100)
    assert client.is_closed


@pytest.mark.parametrize(("commit_ms", "is_closed"), [(1_500, False), (2_100, True)])
def test_a_handshake_is_a_confirmed_report_of_its_own(house, commit_ms, is_closed):
    house.stop_confirming()
    house.wait(500)
    client = house.connect()
    client.shake(timeout_ms=4_000)
    house.wait(commit_ms)
    house.replica.commit()
    house.wait(275)
    assert (client.is_closed, bool(client.frames())) == (is_closed, not is_closed)


def test_a_member_whose_reports_are_not_confirmed_takes_no_clients_until_one_is(house):
    house.stop_confirming()
    house.wait(3_500)
    assert not house.member.availability.turns_clients_away
    house.wait(1_500)
    assert house.member.availability.turns_clients_away
    house.wait(20_000)
    assert len(house.replica.asked) == MAX_OUTSTANDING
    house.confirm()
    house.wait(275)
    assert not house.client().is_closed


def test_slow_disks_extend_the_time_for_a_confirmation_but_not_for_ever(house):
    house.replica.disk_slack_ms = 7_500
    house.stop_confirming()
    house.wait(11_000)
    assert not house.member.availability.turns_clients_away
    house.wait(1_500)
    assert house.member.availability.turns_clients_away


def test_a_session_is_reported_once_for_what_was_heard_even_if_its_connection_is_gone(house):
    client, silent = house.client(), house.client()
    house.wait(275)
    assert set(house.take_reported()) == {client.session_id, silent.session_id}
    client.send(ping())
    client.drop()
    house.wait(1_000)
    assert house.take_reported() == [client.session_id]


@pytest.mark.parametrize("led", [False, True])
@pytest.mark.parametrize(
    "way_back", [FrontEnd.leader_reached, lambda member: member.backend.application.leader.leader_changed(2, 1)]
)
def test_what_is_not_confirmed_is_reported_again_before_any_read_is(house, way_back, led):
    early, pinging, reading = house.client(), house.client(), house.client()
    unconnected = house.member.sessions.add(7, 4_000, house.member.state.monotonic_ms(), 0)
    house.replica.leads = led
    house.stop_confirming()
    early.send(ping())
    house.wait(275)
    pinging.send(ping())
    house.wait(275)
    house.replica.asked[0](True)
    house.member.unconnected.heard(unconnected)
    reading.send(exists(1, b"/"))
    house.take_reported()
    house.replica.leads = False
    way_back(house.member)
    assert sorted(house.take_reported()) == sorted([7, pinging.session_id, reading.session_id])
    house.confirm()
    house.wait(275)
    house.take_reported()
    way_back(house.member)
    assert house.take_reported() == []


def test_a_report_is_repeated_only_for_its_sessions_timeout(house):
    """Or a member whose link breaks again and again would keep the locks of clients that it has sent away."""
    short, long = house.client(4_000), house.client(10_000)
    ids = [each.connection.session_id for each in (short, long)]
    house.stop_confirming()
    short.send(ping())
    long.send(ping())
    for wait_ms, repeated in ((3_500, ids), (1_500, ids[1:]), (6_000, [])):
        house.wait(wait_ms)
        house.take_reported()
        house.member.leases.report_again()
        assert sorted(house.take_reported()) == sorted(repeated)


@pytest.mark.parametrize(("timeout_ms", "can_wait"), [(5_000, False), (6_000, True)])
def test_only_long_leases_are_renewed_by_the_heartbeat(house, timeout_ms, can_wait):
    house.wait(500, house.client(30_000), house.client(timeout_ms))
    assert house.replica.could_wait == can_wait


def test_no_renewal_waits_for_the_heartbeat_after_a_late_one_or_under_a_new_leader(house):
    house.stop_confirming()
    house.wait(500)
    assert not house.replica.could_wait
    house.confirm()
    house.wait(250)
    assert house.replica.could_wait
    house.member.leader_reached()
    assert not house.replica.could_wait
