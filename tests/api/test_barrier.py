"""A follower that lags gives no stale answer: which calls wait for the leader, and what they see afterwards."""

from __future__ import annotations

import pytest

from tests.api.calls import put, result, send, stall_log, start, write
from tests.api.follower import FollowersApi
from znoded.api.reads import READ_LANE
from znoded.net.http.turns import WAKE_LANE
from znoded.net.reactor.scheduler import scheduler_of


@pytest.fixture
def follower():
    return FollowersApi()


def barriers(follower, client):
    """Confirm reads until the client is answered. Returns how often."""
    count = 0
    while not client.is_answered:
        follower.replica.read_requests.pop(0)(True)
        follower.pass_time(0.01, 0.01)
        count += 1
    return count


def test_each_call_asks_the_leader_as_often_as_it_must(follower):
    session = {"session": follower.session(40_000)}
    lock, large = {"lock": "/l", **session}, "/large/0000000001"
    revision = write(follower, put(large, "x" * 80_000, parents=True), put("/a"))
    reads = [f"get?key={large}", "list?key=/large", "range?prefix=/large", "get?key=/a", "lock/info?lock=/large"]
    follower.replica.answers = None
    for count, status, *call in [
        *((1, 200, read) for read in reads),
        *((0, 200, f"{read}&consistency=serializable") for read in reads),
        *((0, 200, f"{read}&revision={revision}") for read in reads[:-1]),
        (1, 400, f"get?key=/a&revision={revision + 1}&consistency=serializable"),
        (1, 200, "fence/check?lock=/l&token=1"),
        (1, 200, "watch?key=/a"),
        (1, 200, "election/observe?election=/l"),
        (1, 200, "session/keepalive", session),
        (1, 200, "session/keepalives", {"sessions": [session["session"]]}),
        (1, 410, "txn", {"session": "A" * 32}),
        (0, 200, "txn", session),
        (1, 404, "delete", {"key": "/absent", "recursive": True}),
        (2, 200, "lock/acquire", lock),
        (1, 409, "lock/acquire", lock | {"timeout_ms": 0}),
        (1, 200, "lock/release", lock | {"token": 1}),
        (1, 200, "lock/release", lock | {"contender": "a" * 32}),
    ]:
        client = start(follower, *call)
        assert (barriers(follower, client), int(client.transport.value().split()[1])) == (count, status), call


def test_a_call_gives_the_leader_ten_seconds(follower):
    follower.replica.answers = False
    clients = [start(follower, path) for path in ("get?key=/", "get?key=/&revision=999")]
    stall_log(follower, 9.75)
    assert list(map(result, clients)) == [None] * 2
    stall_log(follower, 0.25)
    assert list(map(result, clients)) == ["not_leader"] * 2


@pytest.mark.parametrize("is_moved", [False, True])
def test_a_session_that_ends_during_the_barrier_is_not_confirmed(follower, is_moved):
    created, other = follower.done("session/create", {}), follower.session()
    session = {"session": created["session"]}
    token = follower.done("lock/acquire", {"session": other, "lock": "/l"})["token"]
    waiter = start(follower, "lock/acquire", session | {"lock": "/l"})
    send(follower, "lock/release", {"session": other, "lock": "/l", "token": token})
    stall_log(follower, 0.25)
    follower.replica.answers = None
    one = start(follower, "session/keepalive", session)
    many = start(follower, "session/keepalives", {"sessions": [created["session"], other]})
    assert not waiter.is_answered
    if is_moved:
        follower.member.tree.moves.ending.add(int(created["id"], 16))
    else:
        follower.done("session/close", session)
    barriers(follower, many)
    assert (result(waiter), result(one), many.answer()[1]["alive"]) == (*["session_expired"] * 2, [False, True])


def test_a_member_without_a_lease_or_a_leader_hears_no_session(follower):
    session = {"session": follower.session(40_000)}
    follower.member.availability.is_cut_off = True
    assert follower.refused("txn", session) == "not_leader"
    follower.member.availability.is_cut_off = False
    follower.site.backend.sessions.has_lease = lambda timeout_ms: timeout_ms > 4_000
    follower.replica.answers = None
    assert barriers(follower, start(follower, "txn", session)) > 0


def test_a_keep_alive_waits_behind_neither_reads_nor_lock_waiters(follower):
    session = follower.session()
    for lane in (READ_LANE, WAKE_LANE):
        scheduler_of(follower.clock).defer(lambda: None, lane)
    calls = ("session/keepalive", {"session": session}), ("session/keepalives", {"sessions": [session]}), ["get?key=/"]
    assert [result(send(follower, *call)) for call in calls] == ["ok", "ok", None]
