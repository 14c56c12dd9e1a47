"""The exact times at which leases lapse and silent clients are disconnected, and what each report carries."""

import pytest
from twisted.logger import capturedLogs, formatEvent

from tests.server.sessions.process import LONG_LEASE_MS, START_MS, Connection, Process
from znoded.common.feature_level import Level
from znoded.common.session_reports import Activity
from znoded.server.sessions.leases import MAX_OUTSTANDING
from znoded.server.sessions.live import SessionTracker
from znoded.server.sessions.reports import REPORT_GRACE_MS, report_interval_ms


@pytest.fixture
def process():
    return Process()


def test_each_lease_lapses_half_a_timeout_after_the_last_confirmed_report_or_its_handshake(process):
    timeouts_ms = 8_000, 4_000, 4_050, 4_052, 4_000
    *early, gone = (process.connect(number, each) for number, each in enumerate(timeouts_ms, 1))
    gone.has_ended = True
    process.connections.insert(0, without_session := Connection(process))
    process.wait(300)
    process.confirm()
    process.wait(900)
    late, brief = process.connect(6, 3_000), process.connect(7, 160)
    process.leases.renew()
    with capturedLogs() as events:
        process.wait(20_000)
    assert [each.aborts_ms for each in (*early, late, brief)] == [[4_300], [2_300], [2_300], [2_326], [2_700], [1_300]]
    assert gone.aborts_ms == without_session.aborts_ms == process.clock.calls == []
    assert ([each["count"] for each in events], process.leases.lapsed_count) == ([1, 2, 1, 1, 1], 6)
    assert " 2 " in formatEvent(events[1])


def test_a_lease_that_lapses_without_a_connection_is_not_logged(process):
    process.connect(1).has_ended = True
    process.leases.renew()
    with capturedLogs() as events:
        process.wait(5_000)
    assert (list(events), process.leases.lapsed_count) == ([], 0)


@pytest.mark.parametrize(("paused_ms", "holds"), [(1_999, True), (2_000, False)])
def test_a_lease_ends_at_the_same_time_for_old_and_new_clients(process, paused_ms, holds):
    old, new, live = process.connect(1), Connection(process), process.session(2)
    process.confirm()
    process.paused_ms = paused_ms
    process.leases.enforce()
    assert [not old.has_ended, process.leases.covers(4_000), process.leases.admit(new, live)] == [holds] * 3
    assert process.sessions.unreported == ({2} if holds else set())


def test_a_new_process_has_one_lease_from_its_first_report_to_get_it_confirmed(process):
    process.wait(60_000)
    assert (process.leases.unconfirmed_ms, process.leases.covers(4_000)) == (0, True)
    for _ in range(2):
        process.leases.renew()
        process.wait(1_000)
    assert [process.leases.unconfirmed_ms, *map(process.leases.covers, (4_000, 4_002))] == [2_000, False, True]


def test_a_standalone_server_needs_no_confirmation():
    process = Process(standalone=True, leads=True)
    connection = process.connect(1)
    process.leases.report()
    process.leases.renew()
    process.wait(3_000)
    assert (connection.has_ended, process.leases.covers(4_000), process.sent) == (False, True, [])


def test_confirmations_count_by_their_reports_in_any_order(process):
    def state():
        return leases.confirmed_ms - START_MS, leases.timed_report_ms and leases.timed_report_ms - START_MS

    leases = process.leases
    for _ in range(3):
        process.wait(100)
        leases.renew()
    assert leases.timed_report_ms == START_MS + 100
    process.reads[1](True)
    assert state() == (200, None)
    process.wait(100)
    leases.renew()
    for number, expected in (0, (200, 400)), (2, (300, 400)), (3, (400, None)):
        process.reads[number](True)
        assert state() == expected


def test_each_answer_makes_room_for_another_read(process):
    for answers in [], [True, False, True]:
        for answer in answers:
            process.reads.pop()(answer)
        for _ in range(MAX_OUTSTANDING + 2):
            process.leases.renew()
        assert (len(process.reads), len(process.reports())) == (MAX_OUTSTANDING, MAX_OUTSTANDING + 2)


def test_a_report_waits_for_the_heartbeat_only_if_all_earlier_ones_were_confirmed(process):
    def waits():
        process.leases.renew(is_regular=True)
        return bool(process.heartbeat_reads)

    process.connect(1, 2 * LONG_LEASE_MS)
    assert waits()
    process.heartbeat_reads.pop()(False)
    assert [waits(), waits()] == [False, False]
    process.reads.pop()(True)
    assert not waits()
    while process.reads:
        process.reads.pop()(True)
    assert waits()


def test_a_report_is_repeated_until_a_later_read_is_confirmed_or_its_timeout_has_passed(process):
    process.connect(1, 40_000)
    process.leases.renew()
    for session_id, timeout_ms in (2, 4_000), (3, 3_999), (4, 40_000):
        process.connect(session_id, timeout_ms)
    process.leases.report()
    process.leases.report()
    process.reads.pop()(True)
    process.sessions.remove(4)
    process.wait(4_000)
    process.connect(5)
    process.leases.report_again()
    process.confirm()
    process.leases.report_again()
    assert process.reports() == [{1}, {2, 3, 4}, {2, 5}, set(), set()]


def test_a_read_needs_no_report_of_a_session_that_was_just_reported(process):
    def read_by(*session_ids, after_ms=0):
        process.wait(after_ms)
        process.sessions.unreported.update(session_ids)
        process.leases.report_before_reads()
        return process.reports()

    assert [read_by(1), read_by(1)] == [[{1}], [{1}]], "the leader may be of a release that gives no grace"
    process.tree.level = Level.REPORT_GRACE
    assert read_by(1, 2) == [{1, 2}]
    assert read_by(1, after_ms=REPORT_GRACE_MS // 2 - 1) == []
    assert read_by(2, after_ms=1) == [{1, 2}], "the skipped contact is not forgotten"
    assert read_by(3) == [{3}]
    assert read_by(1) == [{1}], "only the last report counts"
    assert read_by(1) == []
    process.leases.report_last()
    assert process.reports() == [{1}, set()]


def test_a_reported_session_has_a_grace_and_one_that_the_leader_serves_has_none():
    leader = SessionTracker(tick_ms=100, now_ms=0)
    reported, own = leader.add(1, 200, 0, attach=0), leader.add(2, 200, 1_000, attach=0)
    leader.receive_report(Activity([1], sender=5, sent_ms=9_000), 1_000)
    assert (reported.silent_since_ms, own.silent_since_ms) == (1_000 + REPORT_GRACE_MS, 1_000)


def test_reports_carry_the_id_and_the_clock_of_their_process(process):
    other = Process()
    for each in process, process, other:
        each.wait(70)
        each.leases.renew()
    (first, first_ms), (second, second_ms), (third, _) = (
        Activity.decode(each)[1:3] for each in process.sent + other.sent
    )
    assert (first_ms, second_ms) == (START_MS + 70, START_MS + 140)
    assert 0 != first == second != third


@pytest.mark.parametrize(("method", "due_ms"), [("report", 7_250), ("report_last", 5_250)])
def test_the_leader_adds_no_lease_to_the_timeout_after_a_last_report(process, method, due_ms):
    leader = SessionTracker(2_000, 0, cut_off_ms=4_000)
    leader.add(1, 4_000, 0, 0)
    process.connect(1)
    getattr(process.leases, method)()
    for report in process.sent:
        leader.receive_report(Activity.decode(report), 1_000)
    assert (leader.has_due(due_ms - 1), leader.has_due(due_ms)) == (False, True)


def test_a_leader_waits_for_no_report_of_its_own_client():
    process = Process(leads=True)
    live = process.session(1)
    process.sessions.expect_reports([live], START_MS)
    process.leases.admit(Connection(process), live)
    assert process.sessions.has_due(START_MS + 4_250)


def test_the_interval_of_reports():
    assert [report_interval_ms(tick_ms) for tick_ms in (100, 300, 2_000)] == [25, 37.5, 250]


@pytest.mark.parametrize(("standalone", "restarted_ms"), [(False, 3_800), (True, 4_800)])
def test_only_a_standalone_server_counts_a_silence_from_the_restart_of_its_clock(standalone, restarted_ms):
    process = Process(standalone=standalone)
    connection = process.connect(1)
    process.wait(1_000)
    process.sessions.restart_clock(process.now_ms())
    process.wait(9_000)
    assert connection.aborts_ms == [restarted_ms]


def test_all_connections_of_a_silent_session_end_in_the_slot_after_fifteen_sixteenths_of_its_timeout(process):
    shortened, moved, heard, just_heard, ended = (process.connect(number, 16_000) for number in range(1, 6))
    moved.live.former = former = Connection(process)
    shortened.live.timeout_ms, ended.has_ended = 1_632, True
    process.leases.admit(shortened, shortened.live)
    for connection, at_ms in (heard, 51), (just_heard, 50), (ended, 3_000):
        process.sessions.touch(connection.live, START_MS + at_ms)
    process.wait(15_100)
    ends_ms = [each.aborts_ms for each in (shortened, moved, former, just_heard, heard, ended)]
    assert (ends_ms, process.clock.calls) == ([[1_550], [15_050], [15_050], [15_050], [15_100], []], [])


def test_a_connection_that_gets_a_session_which_is_silent_already_ends_at_once(process):
    live = process.connect(1).live
    process.wait(3_900)
    live.connection = Connection(process, live)
    process.leases.admit(live.connection, live)
    process.wait(100)
    assert live.connection.aborts_ms == [3_900]


def test_renewals_add_no_timers_and_a_stop_cancels_all(process):
    process.connect(1)
    process.connect(2)
    for _ in range(3):
        process.confirm()
    assert len(process.clock.calls) == 2
    for _ in range(2):
        process.leases.stop()
        assert process.clock.calls == []


def test_the_shortest_lease_sets_the_timer_in_whichever_order_clients_came(process):
    for session_id, timeout_ms in enumerate([9_000, 4_000, 8_000]):
        process.connect(session_id, timeout_ms)
    process.wait(500)
    process.confirm()
    process.leases.renew(is_regular=True)
    assert process.heartbeat_reads == []
    process.wait(2_500)
    assert [each.aborts_ms for each in process.connections] == [[], [2_500], []]


def test_a_timer_that_a_pause_made_late_judges_a_silence_by_the_present_time(process):
    connection = process.connect(1)
    process.sessions.touch(connection.live, START_MS + 110)
    process.paused_ms = 60
    process.wait(5_000)
    assert connection.aborts_ms == [3_860]


def test_the_wait_for_a_confirmation_begins_again_after_each_one(process):
    for _ in range(2):
        process.leases.renew()
    for _ in range(2):
        process.reads.pop(0)(True)
        process.wait(30)
        process.leases.renew()
        process.wait(70)
        assert process.leases.unconfirmed_ms == 70
