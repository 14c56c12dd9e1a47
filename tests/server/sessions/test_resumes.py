"""Which resumes count as signs of life, and when a reconnect storm begins and ends."""

from itertools import product

import pytest
from twisted.logger import capturedLogs

from tests.server.sessions.process import START_MS, Connection, Process
from znoded.net.rate_limited_log import LINES_PER_SUBJECT
from znoded.server.sessions.resumes import Resumes


class Member(Process):
    def __init__(self, **options):
        super().__init__(**options)
        self.resumes = Resumes(self.state, self.availability, self.leases, self.clock)

    def resume(self, live, timeout_ms=4_000, is_writable=True):
        """The waiting connection; None if it is refused."""
        connection = Connection(self)
        return connection if self.resumes.admit(connection, live, timeout_ms, is_writable) else None

    def attach(self, *bounds):
        for session_id in range(*bounds):
            self.resumes.attached(session_id)
        return self.availability.has_storm


@pytest.fixture
def member():
    return Member()


def test_a_resume_counts_only_with_a_lease_and_a_writable_log_and_waits_also_in_a_storm():
    for case in product((True, False), (True, False), (True, False), (3_000, 3_001)):
        has_lease, is_writable, has_storm, old_timeout_ms = case
        member = Member()
        live = member.session(5, old_timeout_ms)
        member.resume(member.session(6))
        member.confirm()
        member.wait(3_000)
        member.reports()
        member.availability.has_storm = has_storm
        connection = member.resume(live, 6_002 if has_lease else 6_000, is_writable)
        member.wait(0)
        waits, counts = has_lease or (has_storm and old_timeout_ms > 3_000), has_lease and is_writable
        assert (bool(connection), len(member.resumes)) == (waits, 1 + waits), case
        assert (member.reports(), live.contact_ms - START_MS) == (([{5}], 3_000) if counts else ([], 0)), case


def test_a_retry_counts_only_after_an_attach(member):
    live = member.session(5)
    for _ in range(2):
        for expected in [{5}], []:
            member.resume(live)
            member.wait(100)
            assert member.reports() == expected
        member.sessions.renew(live, 4_000, member.now_ms())


@pytest.mark.parametrize("serving", [True, False])
def test_the_requests_of_one_iteration_share_each_kind_of_confirmation(member, serving):
    def confirms(then):
        calls.append(member.reports())
        then(True)

    member.availability.serving = serving
    for session_id in 5, 6:
        calls, answers = [], []
        member.sessions.touch(member.session(session_id), START_MS)
        for confirm in confirms, lambda then: then(False), confirms:
            member.resumes.confirm(confirm, answers.append)
        assert len(member.clock.calls) == 1
        member.wait(0)
        assert (calls, answers) == ([[{session_id}] * serving], [True, True, False])


@pytest.mark.parametrize(("apart_ms", "is_storm"), [(999, True), (1_000, False)])
def test_a_storm_is_five_hundred_attaches_within_a_second(member, apart_ms, is_storm):
    member.wait(5_000)
    assert not member.attach(499)
    member.wait(apart_ms)
    assert member.attach(499, 500) == is_storm


def test_the_replay_of_the_log_is_no_storm(member):
    member.availability.serving = False
    assert not member.attach(600)


@pytest.mark.parametrize(("tick_ms", "lasts_ms"), [(2_000, 1_000), (40_000, 1_500)])
def test_a_storm_ends_a_second_after_its_last_attach_and_is_counted_once(tick_ms, lasts_ms):
    member = Member(tick_ms=tick_ms)
    with capturedLogs() as events:
        for _ in range(LINES_PER_SUBJECT + 2):
            member.attach(500)
            member.wait(500)
            member.attach(500, 503)
            member.wait(lasts_ms - 1)
            assert member.availability.has_storm
            member.wait(1)
            assert (member.availability.has_storm, member.clock.calls) == (False, [])
    assert (member.resumes.storm_count, len(events)) == (LINES_PER_SUBJECT + 2, LINES_PER_SUBJECT)


def test_a_storm_lasts_while_a_hundred_resumes_wait_and_keeps_their_sessions_for_one_timeout(member):
    sessions = [member.session(number, 2_000 + number) for number in range(100)]
    connections = [member.resume(live) for live in sessions[:-1]]
    assert not member.availability.has_storm
    member.resume(sessions[-1])
    connections[2].has_ended = True
    member.wait(5_000)
    assert [live.contact_ms - START_MS for live in sessions[:4]] == [1_750, 2_000, 0, 2_000]
    member.resumes.forget(connections[0])
    member.wait(999)
    assert member.availability.has_storm
    member.wait(1)
    assert not member.availability.has_storm
