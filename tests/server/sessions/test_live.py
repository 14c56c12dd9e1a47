"""The tracker of silent sessions: no clock, times are arguments."""

from __future__ import annotations

import random
from itertools import product

import pytest

from znoded.common.session_reports import Activity
from znoded.server.sessions.live import SessionTracker
from znoded.server.sessions.reports import END_OF_TIME_MS, REPORTS_PER_TICK

STEP_MS = 1000


def tracker(now_ms: int = 0) -> SessionTracker:
    return SessionTracker(STEP_MS * REPORTS_PER_TICK, now_ms)


def ended(sessions: SessionTracker, now_ms: int, limit: int = 100) -> list[int]:
    return [live.session_id for live in sessions.due(now_ms, limit)]


def test_a_silent_session_ends_at_the_first_step_after_its_timeout() -> None:
    sessions = tracker()
    sessions.add(1, 2500, 100, 0)
    assert ended(sessions, 2999) == []
    assert ended(sessions, 3000) == [1]


def test_a_timeout_that_falls_on_a_step_ends_one_step_later() -> None:
    sessions = tracker()
    sessions.add(1, 2000, 0, 0)
    assert ended(sessions, 2000) == []
    assert ended(sessions, 3000) == [1]


@pytest.mark.parametrize(
    ("timeout_ms", "last_sent_ms", "last_arrived_ms", "end_ms"),
    [
        pytest.param(6000, 2000, 2000, 11_250, id="silent, with a lease of half the timeout"),
        pytest.param(40_000, 2000, 2000, 47_000, id="silent, and cut off before its lease lapses"),
        pytest.param(6000, 3000, 3000, 12_250, id="silent together with its client"),
        pytest.param(6000, 3001, 3001, 6250, id="silent only after its client"),
        pytest.param(6000, 2000, 4000, 13_250, id="a late report shows nothing newer"),
    ],
)
def test_a_timeout_counts_from_the_last_answer_that_a_server_may_have_given(
    timeout_ms, last_sent_ms, last_arrived_ms, end_ms
):
    sessions = SessionTracker(2000, 0, cut_off_ms=4000)
    sessions.add(1, timeout_ms, 0, 0)
    sessions.receive_report(Activity([1], 77, 500_000), 0)
    sessions.receive_report(Activity([], 77, 500_000 + last_sent_ms), last_arrived_ms)
    sessions.receive_report(Activity([], 78, 900_000), 5000)
    assert next(now_ms for now_ms in range(5000, 60_000, 250) if ended(sessions, now_ms)) == end_ms


def test_a_touch_moves_the_end() -> None:
    sessions = tracker()
    live = sessions.add(1, 2500, 0, 0)
    live.contact_ms = 2000
    assert ended(sessions, 3000) == []
    assert ended(sessions, 4999) == []
    assert ended(sessions, 5000) == [1]


def test_a_session_is_given_out_once() -> None:
    sessions = tracker()
    sessions.add(1, 500, 0, 0)
    assert ended(sessions, 1000) == [1]
    assert ended(sessions, 9000) == []


def test_an_end_that_could_not_be_proposed_comes_due_again() -> None:
    sessions = tracker()
    sessions.add(1, 500, 0, 0)
    sessions.reopen(sessions.due(1000, 100))
    assert ended(sessions, 1000) == [1]


def test_a_removed_session_does_not_end() -> None:
    sessions = tracker()
    sessions.add(1, 500, 0, 0)
    assert sessions.remove(1) is not None
    assert ended(sessions, 9000) == []
    assert (sessions.remove(1), sessions.expired_count) == (None, 0)


def test_many_that_fall_silent_together_end_in_bounded_batches() -> None:
    sessions = tracker()
    for session_id in range(10):
        sessions.add(session_id, 500, 0, 0)
    batches = [ended(sessions, 1000, limit=4) for _ in range(4)]
    assert [len(batch) for batch in batches] == [4, 4, 2, 0]
    assert sorted(sum(batches, [])) == list(range(10))


def test_a_shorter_timeout_on_resume_counts() -> None:
    sessions = tracker()
    live = sessions.add(1, 60_000, 0, 0)
    sessions.renew(live, 1500, 100)
    assert ended(sessions, 2000) == [1]


def test_a_longer_timeout_on_resume_counts() -> None:
    sessions = tracker()
    live = sessions.add(1, 1500, 0, 0)
    sessions.renew(live, 5500, 100)
    assert ended(sessions, 5000) == []
    assert ended(sessions, 6000) == [1]


def test_after_a_pause_everybody_gets_a_full_timeout() -> None:
    sessions = tracker()
    sessions.add(1, 1500, 0, 0)
    sessions.restart_clock(50_000)
    assert ended(sessions, 50_000) == []
    assert ended(sessions, 52_000) == [1]


def test_a_member_that_does_not_end_sessions_forgets_those_that_ended() -> None:
    sessions = tracker()
    for session_id in range(10):
        sessions.add(session_id, 1500, 0, 0)
        sessions.remove(session_id)
    sessions.suspend_expiry()
    sessions.add(10, 1500, 60_000, 0)
    assert not sessions._buckets
    assert not sessions._overdue


def test_a_member_that_begins_to_end_sessions_has_them_all() -> None:
    sessions = tracker()
    sessions.add(1, 1500, 0, 0)
    sessions.suspend_expiry()
    sessions.add(2, 2500, 30_000, 0)
    sessions.restart_clock(60_500)
    assert ended(sessions, 62_000) == []
    assert ended(sessions, 63_000) == [1]
    assert ended(sessions, 64_000) == [2]


def test_the_buckets_of_the_word_dump() -> None:
    sessions = tracker()
    sessions.add(1, 1500, 0, 0)
    sessions.add(2, 1600, 0, 0)
    assert sessions.expiry_buckets() == {2000: [1, 2]}


def test_each_session_ends_at_the_first_step_after_its_timeout_whatever_happens_before():
    chance, now_ms = random.Random(1), 70_300
    sessions, timeouts_ms, since_ms = tracker(now_ms), {}, {}
    for step in range(3_000):
        now_ms += chance.choice([0, 100, 200, 700])
        session_id, timeout_ms = chance.randrange(1, 6), chance.choice([900, 2_000, 6_500])
        live = sessions.get(session_id)
        action = chance.choice(["touch", "report", "renew", "remove", "follow", "reopen", "wait"]) if live else "add"
        if step % 97 == 0:
            sessions.has_due(now_ms)
            sessions.forget_all()
            since_ms.clear()
            continue
        match action:
            case "add":
                sessions.add(session_id, timeout_ms, now_ms, 0)
            case "touch":
                sessions.touch(live, now_ms)
            case "report":
                sessions.receive_report(Activity([99, session_id], step, now_ms), now_ms)
                sessions.receive_report(Activity([], step, END_OF_TIME_MS), now_ms)
            case "renew":
                sessions.renew(live, timeout_ms, now_ms)
            case "remove":
                assert (sessions.remove(session_id), session_id in sessions.unreported) == (live, False)
                del since_ms[session_id]
            case "follow":
                sessions.suspend_expiry()
            case "reopen":
                sessions.reopen(sessions.due(now_ms, 2))
        if action in ("add", "touch", "report", "renew"):
            since_ms[session_id] = now_ms
        if action in ("add", "renew"):
            timeouts_ms[session_id] = timeout_ms
        if chance.random() < 0.7:
            due = [each for each in since_ms if since_ms[each] + timeouts_ms[each] < now_ms - now_ms % STEP_MS]
            assert sorted(ended(sessions, now_ms)) == sorted(due), step
            for each in due:
                sessions.remove(each)
                del since_ms[each]
        assert (len(sessions), {live.session_id for live in sessions}) == (len(since_ms), set(since_ms))


def test_a_sign_of_life_after_half_the_timeout_gains_a_followers_connection_no_time():
    for case in product(("connection", "former", None), (True, False), (3_000, 3_001), ("touch", "renew")):
        connected, leads, now_ms, sign = case
        sessions = SessionTracker(2_000, 0, leads.__bool__)
        live = sessions.add(5, 4_000, 1_000, 0)
        if connected:
            setattr(live, connected, object())
        sessions.touch(live, now_ms) if sign == "touch" else sessions.renew(live, 9_000, now_ms)
        is_reported = sign == "touch" or connected == "former"
        is_late = is_reported and connected and not leads and now_ms > 3_000
        assert (live.contact_ms, live.late_ms) == ((1_000, now_ms) if is_late else (now_ms, 0)), case
        assert sessions.unreported == ({5} if is_reported else set()), case


@pytest.mark.parametrize(("confirmed_ms", "end_ms"), [(51_000, 60_250), (40_000, 56_250)])
def test_a_new_leader_waits_for_the_lease_of_a_process_that_it_has_not_heard(confirmed_ms, end_ms):
    sessions = SessionTracker(2_000, 0, cut_off_ms=4_000)
    for session_id in 1, 2:
        sessions.add(session_id, 6_000, 50_000, 0)
    sessions.expect_reports(sessions, confirmed_ms)
    assert (ended(sessions, end_ms - 1), sorted(ended(sessions, end_ms))) == ([], [1, 2])


@pytest.mark.parametrize(("later_ms", "end_ms"), [(3_000, 62_250), (3_001, 56_250)])
def test_a_reporters_clock_is_compared_only_with_itself(later_ms, end_ms):
    sessions = SessionTracker(2_000, 0, cut_off_ms=4_000)
    sessions.add(1, 6_000, 49_000, 0)
    sessions.receive_report(Activity([1], 77, 700), 50_000)
    sessions.receive_report(Activity([], 77, 700 + later_ms), 53_000)
    sessions.restart_clock(50_100)
    assert (ended(sessions, end_ms - 1), ended(sessions, end_ms)) == ([], [1])


def test_a_restart_of_the_clock_says_whether_it_saved_a_session():
    for now_ms, stopped_ms, saves in (14_000, 3_000, False), (14_001, 3_000, True), (14_001, 1_000, False):
        sessions = tracker()
        sessions.add(1, 4_000, 10_000, 0)
        sessions.add(2, 8_000, 10_000, 0)
        assert sessions.restart_clock(now_ms, stopped_ms) is saves


def test_a_silent_session_outlasts_four_outages_under_each_leader():
    sessions = tracker()
    live = sessions.add(1, 4_000, 100, 0)
    for elected_ms in 100, 100_000:
        sessions.restart_clock(elected_ms)
        saves = [sessions.restart_clock(elected_ms + 5_000 * number, 4_000) for number in range(1, 7)]
        assert (saves, live.silent_since_ms) == ([True] * 4 + [False] * 2, elected_ms + 20_000)


def test_a_session_is_not_looked_at_before_its_timeout():
    sessions = tracker()
    live = sessions.add(1, 9_000, 0, 77)
    assert (live.attach, live.proposed_attach, live.closing) == (77, 77, False)
    sessions.suspend_expiry()
    assert ended(sessions, 1_000) == []
    live.contact_ms = None
    assert ended(sessions, 9_999) == []
