"""A session's clock runs only while its client could have been heard."""

import pytest

from tests.server.harness import HandReplica, ServerHarness
from tests.server.sessions.follower import Follower
from znoded.server.sessions.live import MAX_OUTAGES, SessionTracker
from znoded.tree.proposals import sweep_node

STEP_MS = 50


@pytest.mark.parametrize(("stopped_ms", "since_ms"), [(2_000, 10_000), (2_001, 15_000)])
def test_a_stop_of_more_than_a_quarter_of_its_timeout_gives_a_session_a_new_one(stopped_ms, since_ms):
    sessions = SessionTracker(2_000, 0)
    live = sessions.add(1, 8_000, 10_000, 0)
    sessions.restart_clock(15_000, stopped_ms)
    assert live.silent_since_ms == since_ms


def test_only_a_session_that_stays_silent_runs_out_of_new_timeouts():
    sessions = SessionTracker(2_000, 0)
    dead, running = sessions.add(1, 8_000, 0, 0), sessions.add(2, 8_000, 0, 0)
    for now_ms in range(5_000, 50_001, 5_000):
        sessions.touch(running, now_ms - 4_500)
        sessions.restart_clock(now_ms, 4_000)
    assert (dead.silent_since_ms, running.silent_since_ms) == (MAX_OUTAGES * 5_000, 50_000)
    sessions.restart_clock(60_000)  # a new leader
    assert dead.silent_since_ms == 60_000


class Server(ServerHarness):
    """A standalone server on the test's clock, whose disk takes `fsync_ms` for a write."""

    def __init__(self):
        super().__init__()
        start_ms = self.member.state.monotonic_ms()
        self.member.state.monotonic_ms = lambda: start_ms + round(self.clock.seconds() * 1000)
        self._writing_ms = 0

    def silent_session(self, timeout_ms):
        client = self.client(timeout_ms)
        client.drop()
        return client.session_id

    def run(self, time_ms, fsync_ms=0, is_busy=False):
        for _ in range(time_ms // STEP_MS):
            if is_busy and not self.replica.collected:
                self.replica.propose([sweep_node(0, b"/nothing", 0, 0)])
            self.clock.advance(STEP_MS / 1000)
            self._writing_ms += STEP_MS * bool(self.replica.collected)
            if self.replica.collected and self._writing_ms >= fsync_ms:
                self._writing_ms = 0
                self.replica.commit()

    def has(self, session_id):
        return session_id in self.member.tree.sessions


def test_a_healthy_server_writes_nothing_until_a_session_is_due_and_expires_it_on_time():
    server = Server()
    session_id, zxid = server.silent_session(4_000), server.member.tree.zxid
    server.run(4_000)
    assert (server.has(session_id), server.member.tree.zxid) == (True, zxid)
    server.run(2_000)
    assert not server.has(session_id)


def test_an_expiry_that_comes_due_just_after_the_disk_has_paused_is_void():
    server = Server()
    session_id = server.silent_session(4_000)
    server.run(3_900)
    server.run(25_000, fsync_ms=60_000)
    assert len(server.replica.collected) == 1
    server.run(3_900)
    assert server.has(session_id)
    server.run(2_100)
    assert not server.has(session_id)


def test_a_probe_of_an_earlier_term_decides_nothing(monkeypatch):
    server = Server()
    session_id = server.silent_session(4_000)
    server.run(4_600, fsync_ms=60_000)
    assert len(server.replica.collected) == 1
    with monkeypatch.context() as patch:
        patch.setattr(server.replica, "leads", False)
        server.run(5_000)
    server.run(500, fsync_ms=60_000)
    server.replica.commit()
    assert server.has(session_id)
    server.run(6_000)
    assert not server.has(session_id)


def test_time_with_a_full_disk_does_not_count():
    server = Server()
    session_id = server.silent_session(4_000)
    server.replica.writable = False
    server.run(25_000)
    server.replica.writable = True
    server.run(3_700)
    assert server.has(session_id)
    server.run(2_300)
    assert not server.has(session_id)


@pytest.mark.parametrize("is_busy", [False, True])
@pytest.mark.parametrize(("timeout_ms", "limit_ms"), [(4_000, 25_000), (10_000, 35_000), (40_000, 50_000)])
def test_a_dead_client_expires_on_a_slow_disk(timeout_ms, limit_ms, is_busy):
    server = Server()
    session_id = server.silent_session(timeout_ms)
    server.run(limit_ms, 2_500, is_busy)
    assert not server.has(session_id)


def test_time_in_which_the_writes_of_another_member_wait_does_not_count(monkeypatch):
    server = Server()
    session_id = server.silent_session(10_000)
    with monkeypatch.context() as patch:
        patch.setattr(HandReplica, "outstanding", 0)
        server.run(8_000, 60_000, is_busy=True)
    server.run(9_500)
    assert server.has(session_id)


def test_time_in_which_the_leader_confirms_no_read_does_not_count(monkeypatch):
    server = Follower(monkeypatch)
    server.wait(2_100)
    server.replica.leads, server.member.tree.term = True, server.replica.term
    client = server.client(4_000)

    def commit_for(time_ms):
        for _ in range(time_ms // STEP_MS):
            server.wait(STEP_MS)
            if server.replica.collected:
                server.replica.commit()

    server.stop_confirming()
    commit_for(20_000)
    server.confirm()
    commit_for(4_000)
    assert client.session_id in server.member.tree.sessions
    commit_for(2_000)
    assert client.session_id not in server.member.tree.sessions


@pytest.mark.parametrize(("delay_ms", "lives_ms", "ends_ms"), [(500, 4_000, 6_500), (3_000, 12_000, 30_000)])
def test_confirmations_that_all_come_too_late_for_a_lease_are_outages(monkeypatch, delay_ms, lives_ms, ends_ms):
    server = Follower(monkeypatch)
    server.wait(2_100)
    server.replica.leads, server.member.tree.term = True, server.replica.term
    client = server.client(4_000)
    server.stop_confirming()
    for time_ms in range(0, ends_ms, STEP_MS):
        assert time_ms > lives_ms or client.session_id in server.member.tree.sessions
        server.wait(STEP_MS)
        while server.replica.read_requests:
            server.clock.callLater(delay_ms / 1000, server.replica.read_requests.pop(0), True)
        if server.replica.collected:
            server.replica.commit()
    assert client.session_id not in server.member.tree.sessions


@pytest.mark.parametrize(
    "obstacle", [{}, {"stall": "its disk hangs"}, {"writable": False}, {"confirms": None}], ids=str
)
def test_a_resume_is_reported_only_by_a_server_that_can_serve_it(monkeypatch, obstacle):
    server = Follower(monkeypatch)
    owner = server.client(4_000)
    owner.drop()
    server.wait(275)
    vars(server.replica).update(obstacle)
    server.wait(2_100)
    server.take_reported()
    server.connect().shake(owner.session_id, owner.password, 4_000)
    server.wait(275)
    assert server.take_reported() == ([] if obstacle else [owner.session_id])
    assert bool(server.replica.collected) == (not obstacle)
