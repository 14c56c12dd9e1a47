"""A session's clock runs only while its client could have been heard."""

import pytest

from tests.server.harness import HandReplica, House
from tests.server.sessions.follower import Follower
from znoded.server.sessions.outages import MAX_OUTAGES, Outages
from znoded.tree.proposals import sweep_node
from znoded.tree.sessions import session_password

STEP_MS = 50


def outages_of(*spans):
    outages = Outages(0)
    for start_ms, end_ms in spans:
        outages.note(start_ms, start_ms, 1 << 40)
        outages.note(end_ms, end_ms, 1_000)
    return outages


@pytest.mark.parametrize(
    ("spans", "timed_out_ms"),
    [
        ([], 18_000),
        ([(1_000, 9_000)], 18_000),  # before it was heard
        ([(11_000, 13_000)], 18_000),  # too short to matter to it
        ([(5_000, 30_000)], 38_000),
        ([(19_000, 30_000)], 38_000),  # noticed when its time was up
        ([(11_000, 30_000), (31_000, 51_000)], 56_000),
        ([(11_000, 30_000), (39_000, 59_000)], 38_000),
        ([(start_ms, start_ms + 5_000) for start_ms in range(10_000, 500_000, 5_000)], 35_000),  # a slow disk
    ],
)
def test_when_a_session_times_out(spans, timed_out_ms):
    assert outages_of(*spans).timed_out_ms(10_000, 8_000) == timed_out_ms


def test_an_outage_that_goes_on_is_one_outage_and_their_number_is_limited():
    outages = Outages(0)
    for now_ms in range(0, 30_001, 250):
        outages.note(0, now_ms, 1_000)
    assert outages.timed_out_ms(0, 4_000) == 34_000
    assert len(outages_of(*((each * 2_000, each * 2_000 + 2_000) for each in range(999)))._spans) == MAX_OUTAGES


class Server(House):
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
    server.run(4_300)
    assert not server.has(session_id)


def test_an_expiry_that_comes_due_just_after_the_disk_has_paused_is_void():
    server = Server()
    session_id = server.silent_session(4_000)
    server.run(3_900)
    server.run(25_000, fsync_ms=60_000)
    assert len(server.replica.collected) == 1
    server.run(3_900)
    assert server.has(session_id)
    server.run(4_400)
    assert not server.has(session_id)


def test_time_with_a_full_disk_does_not_count():
    server = Server()
    session_id = server.silent_session(4_000)
    server.replica.writable = False
    server.run(25_000)
    server.replica.writable = True
    server.run(3_700)
    assert server.has(session_id)
    server.run(4_600)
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
    house = Follower(monkeypatch)
    house.member.sessions.outages = Outages(house.now_ms)  # on the test's clock
    house.wait(2_100)
    house.replica.leads, house.member.tree.term = True, house.replica.term
    client = house.client(4_000)
    house.stop_confirming()
    house.wait(20_000)
    house.confirm()
    house.wait(3_500)
    assert not house.replica.collected
    while not house.replica.collected:
        house.wait(STEP_MS)
        assert house.clock.seconds() < 32
    house.replica.commit()
    house.replica.commit()
    assert client.session_id not in house.member.tree.sessions


@pytest.mark.parametrize("is_known", [True, False])
@pytest.mark.parametrize("has_password", [True, False])
def test_a_refused_resume_is_reported_if_it_has_the_password(monkeypatch, is_known, has_password):
    house = Follower(monkeypatch)
    house.member.tree.cell_secret = b"secret"
    session_id = house.client().session_id + (not is_known)
    house.replica.stall = "its disk hangs"
    house.wait(275)
    house.take_reported()
    client = house.connect()
    client.shake(session_id, session_password(house.member.tree.cell_secret, session_id + (not has_password)))
    house.wait(275)
    assert client.is_closed
    assert house.take_reported() == [session_id] * has_password
