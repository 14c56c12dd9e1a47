"""Which sessions a backlog of connections keeps from expiring, and for how long."""

import pytest
from twisted.logger import capturedLogs

from tests.member.follower import FollowerHarness
from tests.server.harness import ping
from tests.server.sessions.process import SERVER_ID, START_MS, Process
from tests.support.codec import Session, connect_request
from znoded.common.session_reports import Activity
from znoded.server.sessions.live import SessionTracker
from znoded.server.sessions.reports import END_OF_TIME_MS

HEALTHY, LOST, BUSY = 0x11111101, 0x22222202, 0x33333303
TIMEOUT_MS, STEP_MS = 10_000, 250
NEVER = range(0)
ALWAYS = range(10**9)


def attach_at(server):
    return 5 << 32 | server


def expiry_ms(server, backlog, hold_ms=45_000, silence=NEVER, events=()):
    """When a new leader expires a silent session of `server`. HEALTHY reports except in `silence`, BUSY always."""
    sessions, events = SessionTracker(2_000, 0, hold_ms=hold_ms), dict(events)
    sessions.add(1, TIMEOUT_MS, 0, attach_at(server))
    for now_ms in range(0, 100_000, STEP_MS):
        if now_ms not in silence:
            sessions.receive_report(Activity([], 9 << 32 | HEALTHY, now_ms), now_ms)
        sessions.receive_report(Activity([], 7 << 32 | BUSY, now_ms, (), now_ms in backlog), now_ms)
        if now_ms in events:
            sessions.receive_report(events[now_ms], now_ms)
        if sessions.due(now_ms, 10):
            return now_ms
    return None


@pytest.mark.parametrize(
    ("server", "backlog", "due_ms"),
    [
        (HEALTHY, ALWAYS, 10_250),
        (BUSY, ALWAYS, 10_250),
        (LOST, NEVER, 10_250),
        (LOST, range(100), 10_250),
        (LOST, range(1_000, 3_001), 13_000),
        (LOST, range(1_000, 30_001), 40_000),
        (LOST, range(11_000, 30_000), 10_250),
        (LOST, ALWAYS, 55_250),
    ],
)
def test_only_a_lost_servers_session_is_held_and_only_up_to_the_bound(server, backlog, due_ms):
    assert expiry_ms(server, backlog) == due_ms


def test_the_bound_can_be_lowered_to_nothing():
    assert [expiry_ms(LOST, ALWAYS, hold_ms) for hold_ms in (0, 5_000)] == [10_250, 15_250]


@pytest.mark.parametrize(
    ("silence", "is_held"), [(range(1_000, 5_000), False), (range(1_000, 7_000), True), (range(4_000, 99_000), True)]
)
def test_a_server_is_lost_if_it_was_silent_for_half_the_timeout(silence, is_held):
    assert expiry_ms(HEALTHY, ALWAYS, silence=silence) == (55_250 if is_held else 10_250)


def test_a_server_is_not_lost_for_a_client_that_it_has_heard_since_its_silence():
    heard = {9_000: Activity([1], 9 << 32 | HEALTHY, 9_000)}
    assert expiry_ms(HEALTHY, ALWAYS, silence=range(1_000, 7_000), events=heard) == 19_250


def test_a_server_is_lost_with_its_last_report():
    last = {8_000: Activity([], 9 << 32 | HEALTHY, END_OF_TIME_MS)}
    assert expiry_ms(HEALTHY, ALWAYS, silence=range(8_000, 99_000), events=last) == 55_250


@pytest.mark.parametrize(("sender", "due_ms"), [(HEALTHY, 55_250), (BUSY, 10_250)])
def test_only_its_own_server_can_give_a_session_up(sender, due_ms):
    assert expiry_ms(HEALTHY, ALWAYS, events={500: Activity([], 4 << 32 | sender, 500, [1])}) == due_ms


@pytest.mark.parametrize(("opened_at", "called_at", "due_ms"), [(LOST, HEALTHY, 10_250), (HEALTHY, LOST, 56_000)])
def test_a_session_is_at_the_server_that_last_reported_it(opened_at, called_at, due_ms):
    assert expiry_ms(opened_at, ALWAYS, events={0: Activity([1], 9 << 32 | called_at, 0)}) == due_ms


def test_a_hold_is_logged_and_counted_until_its_sessions_are_back_or_gone():
    sessions = SessionTracker(2_000, 0, hold_ms=45_000)
    back, _gone = (sessions.add(number, TIMEOUT_MS, 0, attach_at(LOST)) for number in (1, 2))
    hold, counts = sessions.hold, []
    hold.reported(BUSY, 10_000, True)
    with capturedLogs() as events:
        for step in (
            lambda: sessions.has_due(11_000),
            lambda: sessions.renew(back, TIMEOUT_MS, 12_000),
            lambda: sessions.remove(2),
        ):
            step()
            hold.check()
            counts.append(len(hold))
    assert (counts, hold.total_count) == ([2, 1, 0], 2)
    assert [(each["event"], each.get("count")) for each in events] == [("expiry_held", None), ("expiry_hold_ended", 2)]


def test_a_report_tells_of_a_backlog():
    process = Process()
    for process.has_backlog in (False, True):
        process.leases.renew()
    assert [Activity.decode(each)[4] for each in process.sent] == [False, True]


def test_an_orphan_is_repeated_for_one_timeout():
    process = Process()
    process.orphans.add(process.session(1, attach=attach_at(SERVER_ID)))
    process.orphans.add(process.session(2, attach=attach_at(HEALTHY)))
    reported = {}
    for _ in range(40):
        process.confirm()
        reported[process.now_ms() - START_MS] = list(Activity.decode(process.sent.pop()).orphans)
        process.wait(STEP_MS)
    assert {ms: ids for ms, ids in reported.items() if ids} == {ms: [1] for ms in range(0, 4_000, 750)}


def test_a_new_leader_is_told_of_api_sessions_that_have_not_called_lately():
    process = Process()
    moved, calling, _of_a_dead_client = (process.session(number, attach=attach_at(SERVER_ID)) for number in (1, 2, 3))
    process.orphans.claim(moved)
    process.orphans.claim(calling)
    process.wait(2_500)
    process.sessions.touch(calling, process.now_ms())
    process.leases.report_again()
    assert list(Activity.decode(process.sent.pop()).orphans) == [1]


def orphans_of(server):
    server.now_ms += 750  # an orphan that was just reported is repeated then
    server.member.leases.renew()
    return list(Activity.decode(server.replica.sent_to_leader[-1]).orphans)


@pytest.mark.parametrize("how", ["is sent away", "leaves", "leaves after its lease"])
def test_a_server_gives_up_a_client_that_it_did_not_serve_to_the_end(how):
    server = FollowerHarness()
    client = server.client()
    client.send(ping())
    if how == "is sent away":
        client.connection.abort()
    elif how == "leaves after its lease":
        server.member.leases.confirmed_ms = server.now_ms - 60_000
    client.drop()
    assert orphans_of(server) == ([] if how == "leaves" else [client.session_id])


@pytest.mark.parametrize(
    ("leaves", "is_orphan"),
    [("before the commit", True), ("at the response", True), ("a second later", False), ("after a ping", False)],
)
def test_a_client_that_gives_up_on_its_resume_has_no_server(leaves, is_orphan):
    server = FollowerHarness()
    first = server.client()
    first.drop()
    second = server.connect()
    second.connection.dataReceived(connect_request(10_000, Session(first.session_id, first.password)))
    if leaves == "before the commit":
        second.drop()
    server.replica.commit()
    if leaves == "after a ping":
        second.send(ping())
    server.now_ms += 1_000 * (leaves == "a second later")
    if leaves != "before the commit":
        assert second.connection.live
        second.drop()
    assert orphans_of(server) == [first.session_id] * is_orphan
