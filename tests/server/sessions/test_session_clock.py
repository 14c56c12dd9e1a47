"""When the leader probes the log, and which expiries it then proposes."""

import weakref

import pytest
from twisted.logger import capturedLogs

from tests.server.sessions.process import START_MS, Connection, Process
from znoded.server.sessions import expiry
from znoded.tree.history.endings import Ending
from znoded.tree.proposals import commit_probe, ending_of_expiry, expire_session

WALL_MS = 1_700_000_000_000
PROBE = [commit_probe(WALL_MS)]


class Leader(Process):
    """It looks every 250 ms. `probes_ms` and `expiries` have what its log took, by the time since the start."""

    has_unapplied = False
    takes_probes = takes_expiries = True

    def __init__(self):
        super().__init__(leads=True, propose_session=self.probe, propose_ahead_of_reads=self.expire)
        self.probes_ms, self.expiries = [], {}
        self.session_clock = expiry.SessionClock(
            state=self.state,
            availability=self.availability,
            backend=self.backend,
            leases=self.leases,
            clients=self.clients,
            reactor=self.clock,
            has_unapplied=lambda: self.has_unapplied,
        )
        self.session_clock.start()

    def probe(self, command):
        assert [command] == PROBE
        if self.takes_probes:
            self.probes_ms.append(self.now_ms() - START_MS)
        return self.takes_probes

    def expire(self, commands):
        if self.takes_expiries:
            self.expiries[self.now_ms() - START_MS] = {
                command[: -len(ending_of_expiry(command).encode())] for command in commands
            }
        return self.takes_expiries


@pytest.fixture
def leader(monkeypatch):
    monkeypatch.setattr(expiry, "wall_ms", lambda: WALL_MS)
    return Leader()


def ends(*sessions):
    return {
        expire_session(WALL_MS, live.session_id, live.attach, 7).removesuffix(Ending().encode()) for live in sessions
    }


def test_sessions_that_were_due_at_the_probe_and_still_are_expire_at_the_next_look(leader):
    first, second, heard = (leader.session(number, attach=number + 30) for number in (11, 12, 13))
    later = leader.session(14, 4_250)
    leader.wait(4_400)
    leader.sessions.touch(heard, leader.now_ms())
    leader.wait(4_200)
    leader.sessions.touch(heard, leader.now_ms())
    leader.wait(1_000)
    assert leader.probes_ms == [4_250, 4_500, 8_500]
    assert leader.expiries == {4_500: ends(first, second), 4_750: ends(later)}


@pytest.mark.parametrize(("refused", "expires_ms"), [("takes_probes", 5_500), ("takes_expiries", 5_250)])
def test_a_refused_proposal_is_repeated_and_its_client_is_served_until_then(leader, refused, expires_ms):
    live = leader.session(11)
    live.connection = Connection(leader)
    setattr(leader, refused, False)
    leader.wait(5_000)
    assert (live.closing, live.connection.is_reading) == (False, True)
    setattr(leader, refused, True)
    leader.wait(2_000)
    assert (leader.expiries, live.connection.is_reading) == ({expires_ms: ends(live)}, False)


def test_many_expiries_are_spread_over_several_looks(leader):
    for session_id in range(1, 2_004):
        leader.session(session_id)
    leader.wait(6_000)
    assert {at_ms: len(commands) for at_ms, commands in leader.expiries.items()} == {4_500: 2_000, 4_750: 3}


@pytest.mark.parametrize(("gap_ms", "logged", "expires_ms"), [(2_000, [], 10_500), (2_001, [2_001], 13_501)])
def test_a_stall_of_more_than_a_tick_restarts_all_timeouts(leader, gap_ms, logged, expires_ms):
    leader.session(11, 10_000)
    with capturedLogs() as events:
        leader.wait(1_000)
        leader.paused_ms = gap_ms - 250
        leader.wait(15_000)
    assert ([each["gap_ms"] for each in events], list(leader.expiries)) == (logged, [expires_ms])


@pytest.mark.parametrize(("stopped_ms", "expires_ms"), [(1_000, 3_500), (1_250, 5_750)])
def test_a_stop_of_the_log_is_an_outage_if_it_exceeds_half_a_tick(leader, stopped_ms, expires_ms):
    leader.session(11, 3_000)
    leader.wait(1_000)
    leader.has_unapplied = True
    leader.wait(stopped_ms - 1)
    leader.has_unapplied = False
    leader.wait(9_000)
    assert list(leader.expiries) == [expires_ms]


def test_a_busy_log_that_commits_delays_no_expiry(leader):
    leader.session(11)
    leader.has_unapplied = True
    for _ in range(20):
        leader.tree.zxid += 1
        leader.wait(250)
    assert list(leader.expiries) == [4_500]


def test_an_expiry_waits_for_a_report_that_was_sent_up_to_the_probe(leader):
    leader.session(11)
    leader.wait(4_250)
    leader.leases.renew()
    leader.wait(600)
    leader.reads.pop()(True)
    leader.wait(1_000)
    assert (leader.probes_ms, list(leader.expiries)) == ([4_250], [5_000])


def test_a_member_that_leads_again_probes_again_and_a_stopped_one_decides_nothing(leader):
    leader.session(11)
    leader.session(12, 9_000)
    leader.wait(4_250)
    leader.availability.ends_sessions = False
    leader.wait(3_000)
    leader.availability.ends_sessions = True
    leader.wait(1_000)
    leader.session_clock.stop()
    leader.wait(9_000)
    assert (leader.probes_ms, list(leader.expiries)) == ([4_250, 7_500], [7_750])


def test_a_long_stop_of_the_log_is_no_stall_of_the_process(leader):
    leader.session(11, 40_000)
    leader.has_unapplied = True
    leader.wait(5_000)
    leader.has_unapplied = False
    leader.wait(45_000)
    assert list(leader.expiries) == [40_500]


def test_the_clock_follows_reports_that_are_always_under_way_and_an_outage_counts_to_the_present(leader):
    leader.session(11)
    for round_trip_ms in 2_100, *[250] * 30:
        leader.leases.renew()
        leader.wait(round_trip_ms)
        leader.reads.pop()(True)
    assert (leader.probes_ms, list(leader.expiries)) == ([6_500], [6_750])


def test_a_follower_keeps_nothing_of_an_ended_session(leader):
    leader.availability.ends_sessions = False
    leader.wait(250)
    leader.session(11).connection = Connection(leader)
    connection = weakref.ref(leader.sessions.remove(11).connection)
    assert connection() is None
