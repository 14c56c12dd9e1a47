"""No failure makes the client send requests in a tight loop: it backs off, and then raises or says why it waits."""

import json
from itertools import pairwise

import pytest

from tests.client.testbed import PORT, SILENCE, in_turn, refusal, worlds
from znoded.client import ApiError, Unavailable

#: Pauses of half their length allow 5 attempts in the first 0.4 s, and then two a second.
MAX_IN_20_S = 46
PROGRESS = {"type": "progress", "revision": 1}
LEADER = {"type": "leader", "revision": 1, "leader": None}
EVENTS = {"type": "events", "revision": 1, "events": []}


def hang_up(request):
    request.wire.close_at_server()
    return SILENCE


def one_line(fields):
    return 200, json.dumps(fields).encode() + b"\n"


async def drain(stream):
    async for _ in stream:
        pass


def notices(caplog):
    return [record.getMessage() for record in caplog.records if record.name == "znoded.client"]


#: A route, and a call that uses it.
CALLS = [
    ("get", lambda client, _: client.get("/a")),
    ("range", lambda client, _: client.all("/a")),
    ("list", lambda client, _: client.children("/a")),
    ("txn", lambda client, _: client.put("/a/b", b"", parents=True)),
    ("delete", lambda client, _: client.delete_recursive("/a")),
    ("session/create", lambda client, _: client.session()),
    ("lock/acquire", lambda client, session: client.lock(session, "/a")),
    ("fence/check", lambda client, _: client.check_fence("/a", 1)),
    ("watch", lambda client, _: drain(client.watch(key="/a"))),
    ("election/observe", lambda client, _: drain(client.observe("/a"))),
]
STATUSES = {"no_auth": 403, "quota_exceeded": 507, "rate_limited": 429, "disk_full": 507, "value_too_large": 413}
STATUSES |= {"compacted": 410, "tenant_moving": 503, "auth_failed": 401}


@pytest.mark.parametrize(("path", "call"), CALLS, ids=dict(CALLS))
def test_an_error_that_no_retry_cures_is_raised_at_once(world, path, call):
    session = world.session(40_000)
    for count, (code, status) in enumerate(STATUSES.items(), len(world.requests(path)) + 1):
        world.answer(path, refusal(code, status))
        assert (world.refused(call(world.client, session)), len(world.requests(path))) == (code, count)


@pytest.mark.parametrize(("path", "call"), CALLS, ids=dict(CALLS))
def test_any_other_failure_is_retried_slowly_and_named_in_the_end(world, path, call):
    session, client = world.session(40_000), world.new_client(patience_s=3)
    for answer, cause in (refusal("busy", 429), "busy"), (refusal("not_leader"), "not_leader"), (hang_up, "connection"):
        world.log.clear()
        world.answer(path, answer)
        with pytest.raises(Unavailable, match=cause):
            world.result(call(client, session), 4.1)
        assert len(world.requests(path)) <= 12


def test_a_failure_without_a_text_is_named_by_its_type(world):
    world.answer("get", SILENCE)
    with pytest.raises(Unavailable, match="TimeoutError"):
        world.result(world.client.call("get", {}, within_s=0.3), 1)


def test_a_member_that_closes_each_new_connection_is_dialled_slowly(world):
    world.answer("multiplex", hang_up)
    with pytest.raises(Unavailable):
        world.result(world.new_client(patience_s=20).put("/a", b""), 21.1)
    assert sum(member.connections for member in world.members.values()) <= MAX_IN_20_S


@worlds("asyncio", "plain")
@pytest.mark.parametrize(("path", "line"), [("watch", PROGRESS), ("election/observe", LEADER)])
def test_a_stream_that_ends_after_its_first_line_is_reopened_slowly_and_says_so(world, caplog, path, line):
    world.answer(path, one_line(line))
    task = world.start(dict(CALLS)[path](world.new_client(patience_s=2), None))
    world.run(9)
    assert not notices(caplog)
    world.run(11)
    assert (len(world.requests(path)) <= MAX_IN_20_S, task.is_done) == (True, False)
    assert notices(caplog) == [f"still retrying the stream {path}: the stream ended"]


def test_a_stream_that_brought_a_change_is_reopened_soon(world, caplog):
    world.answer("watch", one_line(EVENTS))
    world.start(drain(world.client.watch(key="/a")))
    world.run(11)
    assert (len(world.requests("watch")) > 150, notices(caplog)) == (True, [])


def test_a_stream_that_lasted_is_reopened_soon(world):
    world.start(drain(world.client.watch(key="/a")))
    for count in range(2, 8):
        world.run(1.1)
        world.break_connections()
        world.run(0.07)
        assert len(world.requests("watch")) == count


@pytest.mark.parametrize("timeout_s", [None, 25])
def test_an_acquire_that_is_always_displaced_backs_off_and_says_why(world, caplog, timeout_s):
    session = world.session(40_000)
    world.answer("lock/acquire", refusal("superseded", 409))
    task = world.start(world.client.lock(session, "/lock", timeout_s=timeout_s))
    world.run(20)
    assert len(world.requests("lock/acquire")) <= MAX_IN_20_S
    assert ["acquire of /lock" in each for each in notices(caplog)] == [True]
    world.answer("lock/acquire", lambda _request: None)
    assert world.result(task, 1.1).lock == "/lock"


def test_an_acquire_without_patience_backs_off_in_an_outage(world):
    session = world.session(40_000, survive_outage=True)
    world.answer("lock/acquire", refusal("not_leader"))
    assert world.refused(world.new_client(patience_s=0).lock(session, "/lock", timeout_s=19), 20.1) == "lock_timeout"
    assert len(world.requests("lock/acquire")) <= MAX_IN_20_S


def test_a_recursive_delete_pauses_only_while_it_deletes_nothing(world, caplog):
    idle, busy, last = ((200, {"deleted": count, "more": more}) for count, more in [(0, True), (1, True), (1, False)])
    world.answer("delete", idle)
    task = world.start(world.client.delete_recursive("/a"))
    world.run(20)
    assert len(world.requests("delete")) <= MAX_IN_20_S
    assert ["deletion of /a" in each for each in notices(caplog)] == [True]
    world.answer("delete", in_turn(*[busy] * 5, idle, last))
    assert world.result(task, 1.1) == 6
    assert world.log[-1].at_s - world.log[-7].at_s < 0.07


@pytest.mark.parametrize("path", ["lock/release", "session/close"])
def test_a_refused_cleanup_goes_on_slowly_and_says_why(world, caplog, path):
    session = world.session(40_000)
    held = world.hold(session)
    world.answer(path, refusal("no_auth", 403))
    task = world.start(held.release() if path == "lock/release" else session.close())
    world.run(20)
    assert isinstance(task.outcome, ApiError | None)
    assert len(world.requests(path)) <= MAX_IN_20_S
    (notice,) = notices(caplog)
    assert "no_auth" in notice
    assert ("release of /lock" if path == "lock/release" else f"close of session {session.id}") in notice
    world.answer(path, None)
    assert world.run(1.1, lambda: not world.queue())


def test_closing_a_session_again_starts_no_second_series_of_retries(world):
    session = world.session()
    world.answer("session/close", refusal("no_auth", 403))
    world.results([session.close(), session.close()])
    assert len(world.requests("session/close")) == 1


def test_the_read_of_a_lock_delay_goes_on_slowly_and_says_why(world, caplog):
    world.client = world.new_client(patience_s=0)
    session = world.session(40_000)
    world.answer("get", refusal("not_leader"))
    world.start(session.lock_delays.find_ms("/lock/key"))
    world.run(20)
    assert len(world.requests("get")) <= MAX_IN_20_S
    assert ["not_leader" in each for each in notices(caplog)] == [True]


def test_a_handover_takes_two_requests_and_no_pause(world):
    sessions = [world.session(40_000) for _ in range(3)]

    async def take_turns(session):
        for _ in range(10):
            await (await world.client.lock(session, "/lock")).release()

    began_s, sleep, pauses = world.now_s, world.client.io.sleep, []
    world.client.io.sleep = lambda time_s: (pauses.append(time_s), sleep(time_s))[1]
    world.results(map(take_turns, sessions), 1)
    assert [len(world.requests(path)) for path in ("lock/acquire", "lock/release")] == [30, 30]
    assert max(pauses, default=0) <= 0.001, "only a new connection takes time"
    assert world.now_s - began_s < 30 * 0.01


def test_a_call_that_ends_by_itself_logs_nothing(world, caplog):
    world.answer("get", refusal("busy"))
    with pytest.raises(Unavailable):
        world.result(world.client.get("/a"), 32)
    assert not notices(caplog)


def test_the_pauses_of_a_call_with_a_time_limit_fit_each_members_share(world):
    world.answer("get", refusal("busy"))
    with pytest.raises(Unavailable):
        world.result(world.client.call("get", {}, within_s=3), 3.3)
    assert max(later.at_s - earlier.at_s for earlier, later in pairwise(world.requests("get"))) < 0.21


@pytest.mark.parametrize("refuses_connections", [False, True])
@pytest.mark.parametrize(("within_s", "turns_back"), [(3, False), (None, True)])
def test_only_a_call_with_a_time_limit_avoids_its_failed_member_when_the_client_turns_back(
    world, refuses_connections, within_s, turns_back
):
    world.members["a"].refuses_connections = refuses_connections
    world.answer("get", refusal("busy"), "a")
    task = world.start(world.client.call("get", {"key": "/"}, within_s=within_s))
    world.run()
    for name in "bc":
        world.client.next_member((name, PORT))
    world.result(task, 0.2)
    assert world.members["a"].connections == 1 + turns_back


def test_a_long_wait_for_a_lock_is_followed_by_the_usual_patience(world):
    world.hold(world.session(40_000))
    task = world.start(world.new_client(patience_s=0.5).lock(world.session(40_000), "/lock", timeout_s=60))
    world.run(2)
    world.answer("lock/acquire", refusal("busy"))
    world.break_connections()
    with pytest.raises(Unavailable):
        world.result(task, 1.5)
