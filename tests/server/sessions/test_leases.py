"""A connected client has a live session: what a member reports, and for how long it keeps a client."""

import pytest

from tests.server.harness import exists, ping
from tests.server.sessions.follower import PONG, Follower
from tests.server.sessions.process import USER
from znoded.common.session_reports import Activity
from znoded.daemon.front_end import FrontEnd
from znoded.server.sessions.leases import MAX_OUTSTANDING, SLACK_MS
from znoded.tree.proposals import attach_session
from znoded.tree.sessions import next_attach
from znoded.zab_raft.peers.wire import FrameKind


@pytest.fixture
def server(monkeypatch):
    return Follower(monkeypatch)


def test_idle_clients_stay_while_reports_are_confirmed_and_no_connection_is_looked_at(server, monkeypatch):
    clients = [server.client(timeout_ms) for timeout_ms in (4_000, 10_000, 40_000)]
    server.wait(1_000, *clients)
    monkeypatch.setattr(server.member.leases, "_connections", None)
    server.wait(60_000, *clients)
    assert not any(client.is_closed for client in clients)


def test_a_confirmed_report_does_not_set_a_new_timer(server):
    client, timers = server.client(10_000), set()
    for _ in range(20):
        server.wait(500, client)
        timers.add(server.member.leases._timer)
    assert len(timers) <= 3


def test_a_shorter_lease_lapses_before_the_timer_that_was_set_for_a_longer_one(server):
    long = server.client(40_000)
    server.wait(1_000, long)
    short = server.client(4_000)
    server.wait(1_100, long, short)
    server.stop_confirming()
    server.wait(2_000 - 2 * SLACK_MS, long, short)
    assert not short.is_closed
    server.wait(3 * SLACK_MS)
    assert (short.is_closed, long.is_closed) == (True, False)


@pytest.mark.parametrize("reads", ["linearizable", "serializable"])
@pytest.mark.parametrize("leads", [False, True])
def test_each_client_is_disconnected_at_half_of_its_timeout_although_the_leader_seems_reachable(
    monkeypatch, reads, leads
):
    server = Follower(monkeypatch, client={"reads": reads})
    short, long = server.client(4_000), server.client(6_000)
    server.replica.leads = leads
    server.wait(1_100, short, long)
    server.stop_confirming()
    server.wait(2_000 - 2 * SLACK_MS, short, long)
    assert not short.is_closed
    server.wait(3 * SLACK_MS, short, long)
    assert (short.is_closed, long.is_closed) == (True, False)
    server.wait(1_000, long)
    assert (long.is_closed, server.member.leases.lapsed_count) == (True, 2)


def test_a_late_confirmation_counts_from_when_its_report_was_sent(server):
    client = server.client(4_000)
    server.stop_confirming()
    server.wait(1_900, client)
    server.replica.read_requests[0](True)
    server.wait(200, client)
    assert not client.is_closed
    server.wait(200, client)
    assert client.is_closed


def test_a_confirmation_that_is_read_after_the_lease_lapsed_does_not_renew_it(server):
    client = server.client(4_000)
    server.stop_confirming()
    server.wait(1_900, client)
    server.paused_ms = 200
    server.replica.read_requests[-1](True)
    assert client.is_closed


def test_a_read_that_failed_confirms_nothing(server):
    client = server.client(4_000)
    server.replica.confirms = False
    server.wait(2_100, client)
    assert client.is_closed


def test_an_ordinary_failover_disconnects_nobody(server):
    client = server.client(4_000)
    server.wait(1_000, client)
    server.replica.confirms = server.replica.reaches_leader = False
    server.wait(1_700, client)
    server.replica.confirms = server.replica.reaches_leader = True
    server.member.backend.application.leader.leader_changed(3, 2)
    server.wait(5_000, client)
    assert not client.is_closed


@pytest.mark.parametrize(("paused_ms", "replies"), [(1_500, [PONG]), (2_100, [])])
def test_a_process_that_was_paused_answers_only_within_the_lease(server, paused_ms, replies):
    client = server.client(4_000)
    server.wait(1_000)
    server.paused_ms = paused_ms
    client.connection.live.contact_ms = server.member.state.monotonic_ms()
    client.connection.dataReceived(ping())
    assert (client.replies(), client.is_closed) == (replies, not replies)


@pytest.mark.parametrize(("silent_ms", "replies"), [(4_900, [PONG]), (5_100, [])])
def test_a_ping_after_a_long_silence_waits_for_the_leader(server, silent_ms, replies):
    client = server.client(10_000)
    server.wait(silent_ms)
    server.stop_confirming()
    client.send(ping())
    assert client.replies() == replies
    server.confirm()
    assert replies + client.replies() == [PONG]


def resume_and_leave(server, client):
    other = server.connect()
    other.shake(client.session_id, client.password)
    other.drop()


def attach_elsewhere(server, client):
    attach = next_attach(client.connection.attach, 2, 0)
    server.replica.propose([attach_session(0, client.session_id, attach, 10_000)])
    server.replica.commit()


LATE_SIGNS = {
    "a ping": lambda server, client: client.send(ping()),
    "pings": lambda server, client: [client.send(ping()) for _ in range(3)],
    "half a frame": lambda server, client: client.send(ping()[:5]),
    "a resume": resume_and_leave,
    "an attach elsewhere": attach_elsewhere,
    "a keep-alive": lambda server, client: server.member.unconnected.touch([client.connection.live], USER),
    "a report for a former leader": lambda server, client: server.replica.bus.deliver(
        3, FrameKind.TELL, Activity([client.session_id], 1, 0).encode()
    ),
}


@pytest.mark.parametrize("sign", LATE_SIGNS)
def test_a_late_sign_of_life_that_is_not_confirmed_gains_no_time(server, sign):
    client = server.client(10_000)
    server.wait(8_750)
    server.stop_confirming()
    LATE_SIGNS[sign](server, client)
    server.wait(500)
    assert not client.is_closed
    server.wait(200)
    assert client.is_closed


def test_a_late_ping_that_is_confirmed_gives_a_new_timeout(server):
    client = server.client(10_000)
    server.wait(9_300)
    client.send(ping())
    server.wait(9_300)
    assert (client.replies(), client.is_closed) == ([PONG], False)


def test_a_confirmation_that_took_half_of_the_timeout_is_asked_for_again(server):
    """As at a proxy whose stream is delayed, while its leases are renewed by another connection."""
    client = server.client(10_000)
    held = []
    server.member.gate.confirm = held.append
    client.send(exists(1, b"/"))
    server.wait(5_100)
    held.pop()(True)
    assert client.replies() == []
    held.pop()(True)
    assert client.replies() == [(1, 0)]


def test_a_client_that_falls_silent_is_disconnected_before_its_session_can_expire(server):
    client = server.client(4_000)
    server.wait(3_000, client)
    client.send(ping())
    server.wait(3_725)
    assert not client.is_closed
    server.wait(100)
    assert client.is_closed


@pytest.mark.parametrize(("commit_ms", "is_closed"), [(1_500, False), (2_100, True)])
def test_a_handshake_is_a_confirmed_report_of_its_own(server, commit_ms, is_closed):
    server.stop_confirming()
    server.wait(500)
    client = server.connect()
    client.shake(timeout_ms=4_000)
    server.wait(commit_ms)
    server.replica.commit()
    server.wait(275)
    assert (client.is_closed, bool(client.frames())) == (is_closed, not is_closed)


def test_a_member_whose_reports_are_not_confirmed_takes_no_clients_until_one_is(server):
    server.stop_confirming()
    server.wait(3_500)
    assert not server.member.availability.rejects_clients
    server.wait(1_500)
    assert server.member.availability.rejects_clients
    server.wait(20_000)
    assert len(server.replica.read_requests) == MAX_OUTSTANDING
    server.confirm()
    server.wait(275)
    assert not server.client().is_closed


def test_slow_disks_extend_the_time_for_a_confirmation_but_not_for_ever(server):
    server.replica.disk_slack_ms = 7_500
    server.stop_confirming()
    server.wait(11_000)
    assert not server.member.availability.rejects_clients
    server.wait(1_500)
    assert server.member.availability.rejects_clients


def test_a_session_is_reported_once_for_what_was_heard_even_if_its_connection_is_gone(server):
    client, silent = server.client(), server.client()
    server.wait(275)
    assert set(server.take_reported()) == {client.session_id, silent.session_id}
    client.send(ping())
    client.drop()
    server.wait(1_000)
    assert server.take_reported() == [client.session_id]


@pytest.mark.parametrize("led", [False, True])
@pytest.mark.parametrize(
    "way_back", [FrontEnd.leader_reached, lambda member: member.backend.application.leader.leader_changed(2, 1)]
)
def test_what_is_not_confirmed_is_reported_again_before_any_read_is(server, way_back, led):
    early, pinging, reading = server.client(), server.client(), server.client()
    unconnected = server.member.sessions.add(7, 4_000, server.member.state.monotonic_ms(), 0)
    server.replica.leads = led
    server.stop_confirming()
    early.send(ping())
    server.wait(275)
    pinging.send(ping())
    server.wait(275)
    server.replica.read_requests[0](True)
    server.member.unconnected.touch([unconnected], USER)
    reading.send(exists(1, b"/"))
    server.take_reported()
    server.replica.leads = False
    way_back(server.member)
    assert sorted(server.take_reported()) == sorted([7, pinging.session_id, reading.session_id])
    server.confirm()
    server.wait(275)
    server.take_reported()
    way_back(server.member)
    assert server.take_reported() == []


def test_a_report_is_repeated_only_for_its_sessions_timeout(server):
    """Or a member whose link breaks again and again would keep the locks of clients that it has sent away."""
    short, long = server.client(4_000), server.client(10_000)
    ids = [each.connection.session_id for each in (short, long)]
    server.stop_confirming()
    short.send(ping())
    long.send(ping())
    for wait_ms, repeated in ((3_500, ids), (1_500, ids[1:]), (6_000, [])):
        server.wait(wait_ms)
        server.take_reported()
        server.member.leases.report_again()
        assert sorted(server.take_reported()) == sorted(repeated)


@pytest.mark.parametrize(("timeout_ms", "can_wait"), [(5_000, False), (6_000, True)])
def test_only_long_leases_are_renewed_by_the_heartbeat(server, timeout_ms, can_wait):
    server.wait(500, server.client(30_000), server.client(timeout_ms))
    assert server.replica.could_wait == can_wait


def test_no_renewal_waits_for_the_heartbeat_after_a_late_one_or_under_a_new_leader(server):
    server.stop_confirming()
    server.wait(500)
    assert not server.replica.could_wait
    server.confirm()
    server.wait(250)
    assert server.replica.could_wait
    server.member.leader_reached()
    assert not server.replica.could_wait
