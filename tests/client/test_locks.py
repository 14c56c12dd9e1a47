"""Taking, holding and releasing locks, and what a failed acquire leaves behind."""

import math

import pytest

from tests.client.loops import CANCELLED
from tests.client.testbed import PRIVATE, SILENCE, in_turn, late, refusal, worlds
from znoded.client import ApiError, LockLost, Standing, Unavailable

SAFE, JEOPARDY, LOST = Standing


@worlds("asyncio", "twisted", "plain")
def test_a_lock_has_a_token_that_guards_writes(world):
    client, session = world.client, world.session()

    async def work():
        async with await client.lock(session, "/lock", value=b"me") as held:
            held.check()
            key = await client.get(held.key)
            assert (held.lock, held.session, world.queue()) == ("/lock", session, [held.key])
            assert (key.create_revision, key.value, key.session) == (held.token, b"me", session.id)
            assert await client.check_fence("/lock", held.token) is True
            assert await client.check_fence("/lock", held.token + 1) is False
            await client.put(held.key, b"changed")
            assert (await held.guard(client.txn().put("/data", b"1")).commit()).succeeded
        assert not world.queue()
        with pytest.raises(LockLost, match="/lock"):
            held.check()
        await client.put(held.key, b"another key of that name")
        assert not (await held.guard(client.txn().put("/data", b"2")).commit()).succeeded
        assert await held.release() is False
        return held

    held = world.result(work(), 0.1)
    world.result(session.close())
    assert world.refused(held.guard(client.txn().put("/data", b"3")).commit()) == "session_expired"
    assert world.result(held.release()) is False


def test_readers_share_and_all_take_turns_in_order(world):
    session = world.session()
    tasks = [world.wait_for(session, **options) for options in ({"shared": True}, {"shared": True}, {}, {})]
    for task, granted in zip(tasks, (2, 2, 3, 4), strict=True):
        assert [each for each in tasks if each.is_done] == tasks[:granted]
        assert world.result(task.result().release()) is True
        world.run()
    assert "shared" not in world.requests("lock/acquire")[-1].fields


def test_the_acl_protects_the_holders_key(world):
    held = world.result(world.new_client(user=("alice", "secret")).lock(world.session(), "/lock", acl=PRIVATE))
    assert world.refused(world.client.get(held.key)) == "no_auth"


@worlds("asyncio", "plain")
def test_a_wait_lasts_for_its_timeout_with_one_request(world):
    session = world.session(40_000)
    held = world.hold(session, timeout_s=600)
    for options, time_s in [({"timeout_s": 0}, 0), ({"timeout_s": 0.7}, 0.7), ({}, 30)]:
        began_s = world.now_s
        assert world.refused(world.client.lock(session, "/lock", **options), 31) == "lock_timeout"
        assert world.now_s - began_s == pytest.approx(time_s, abs=0.02)
    assert (world.queue(), world.route("lock/acquire"), world.route("lock/release")) == ([held.key], "aaaa", "")
    for timeout_s in (-0.25, math.nan):
        with pytest.raises(ValueError, match=f"{timeout_s}.*None"):
            world.hold(session, timeout_s=timeout_s)


def test_a_waiter_leaves_a_silent_connection_and_keeps_its_place(world):
    session = world.session(40_000)
    held, waiting, behind = world.hold(session), world.wait_for(session), world.wait_for(session)
    queue = world.queue()
    world.wires[0].up.delay()
    world.wires[0].down.delay()
    world.run(5.9)
    assert world.route("lock/acquire") == "aaa"
    world.run(0.3)
    world.result(held.release())
    assert world.result(waiting).key == queue[1]
    assert (world.queue(), behind.is_done) == (queue[1:], False)


@worlds("asyncio", "twisted", "plain")
@pytest.mark.parametrize("is_taken", [False, True])
def test_an_acquire_that_is_cancelled_at_any_moment_leaves_nothing(world, is_taken):
    session = world.session()
    others = [world.hold(session).key] if is_taken else []
    for milliseconds in range(4):
        task = world.start(world.client.lock(session, "/lock"))
        world.run(milliseconds * 0.0009)
        task.cancel()
        world.run()
        assert isinstance(task.outcome, CANCELLED)
        assert world.queue() == others
    if is_taken and world.multiplexes:
        assert not world.requests("lock/release"), "the server has confirmed each withdrawal"


def test_a_withdrawal_does_not_overtake_its_acquire(world):
    session = world.session()
    (wire,) = world.wires
    wire.up.delay(1)
    task = world.wait_for(session)
    wire.up.delay(2)
    task.cancel()
    assert world.run(1.1, world.queue)
    world.run(1.1)
    assert not world.queue()


def cut_off(request):
    """The server handles the request, while its client sees the connection break."""
    request.wire.up.delay()
    request.wire.end()


def test_a_contender_is_withdrawn_although_the_second_member_confirms_a_cancel(world):
    session = world.session()
    world.answer(
        "lock/acquire", in_turn(cut_off, lambda request: late(1)(request) or refusal("stopping", withdrawn=True))
    )
    task = world.wait_for(session)
    world.run(0.1)
    task.cancel()
    assert world.queue()
    world.run(1)
    assert not world.queue()


def test_a_refused_acquire_is_withdrawn_unless_the_refusal_shows_that_nothing_is_queued(world):
    session = world.session()
    for answers, withdrawals in [
        ([refusal("no_auth")], 0),
        ([refusal("lock_timeout", withdrawn=False)], 1),
        ([refusal("outcome_unknown"), refusal("no_auth")], 1),
        *(([refusal("superseded"), refusal(code)], 0) for code in ("lock_timeout", "session_expired")),
    ]:
        world.log.clear()
        world.answer("lock/acquire", in_turn(*answers))
        assert world.refused(world.client.lock(session, "/lock"), 0.1) == answers[-1][1]["error"]["code"]
        world.run()
        assert len(world.requests("lock/release")) == withdrawals, answers


def test_a_withdrawal_is_repeated_until_it_succeeds(world):
    session = world.session()
    world.answer("lock/acquire", cut_off)
    world.answer("lock/release", in_turn(refusal("no_auth", 403), refusal("not_leader"), refusal("internal", 500)))
    with pytest.raises(Unavailable):
        world.result(world.new_client(patience_s=0).lock(session, "/lock"))
    assert world.run(0.1, world.queue)
    world.run(0.4)
    assert (world.queue(), len(world.requests("lock/acquire"))) == ([], 1)


def test_a_release_goes_on_with_growing_pauses_after_its_caller_is_cancelled(world):
    held = world.hold(world.session(40_000))
    world.answer("lock/release", refusal("rate_limited", 429))
    world.start(held.release()).cancel()
    assert held.standing is LOST
    world.run(7)
    assert 10 <= len(world.requests("lock/release")) <= 18
    world.answer("lock/release", None)
    assert world.run(1.1, lambda: not world.queue())


def test_a_lock_that_is_granted_when_the_session_may_have_expired_is_not_held(world):
    session = world.session(4000)
    task = world.start(world.client.lock(session, "/lock"))
    world.process.pause(4)
    assert world.refused(task, 4.1) == "session_expired"
    assert task.outcome.status == 410
    world.run()
    assert not world.queue()


@pytest.mark.parametrize("event", ["confirmed", "deleted", "cancelled"])
def test_a_lock_that_is_granted_in_jeopardy_is_returned_only_after_a_confirmation(world, event):
    session, reports = world.session(), []
    world.answer("session/keepalive", SILENCE)
    world.run(5.1)
    task = world.wait_for(session, timeout_s=0, on_standing=lambda *report: reports.append(report))
    (key,) = world.queue()
    assert not task.is_done
    {"confirmed": lambda: None, "deleted": lambda: world.delete(key), "cancelled": task.cancel}[event]()
    world.answer("session/keepalive", None)
    world.run(0.5)
    if event == "confirmed":
        assert (task.result().standing, reports) == (SAFE, [])
        return
    if event == "deleted":
        assert [task.result().key] == world.queue() != [key]
        return
    assert not world.queue()
    assert not any(session.held_keys)


def test_a_deleted_key_loses_its_lock_alone_and_a_failing_callback_is_logged(world, caplog):
    def fail(*report):
        reports.append(report)
        raise ValueError("a fault of the program")

    session, reports = world.session(), []
    first, kept, last = (world.hold(session, lock, on_standing=fail) for lock in ("/first", "/kept", "/last"))
    unobserved = world.hold(session)
    for held in (first, last, unobserved):
        world.delete(held.key)
    world.run(3.4)
    assert reports == [(first, LOST), (last, LOST)]
    assert (kept.standing, session.standing) == (SAFE, SAFE)
    records = [record for record in caplog.records if record.name == "znoded.client"]
    assert [("/first" in record.message, record.exc_info[0]) for record in records] == [
        (True, ValueError),
        (False, ValueError),
    ]
    with pytest.raises(LockLost):
        first.check()


def test_a_lock_that_is_released_during_a_keep_alive_stays_released(world):
    session = world.session()
    held = world.hold(session)
    world.answer("session/keepalive", in_turn(late(1)))
    world.run(3.5)
    world.result(held.release(), 1)
    world.run(4)
    assert (held.standing, session.standing) == (LOST, SAFE)
    assert "keys" not in world.log[-1].fields


@pytest.mark.parametrize(
    ("options", "timeout_s", "ends_s"),
    [({}, 60, 0), ({"survive_outage": True}, 1, 2), ({"survive_outage": True, "grace_s": 0}, 60, 2)],
)
def test_a_wait_without_any_member_ends_with_the_patience_the_timeout_or_the_session(world, options, timeout_s, ends_s):
    session = world.session(4000, **options)
    world.answer("session/keepalive", SILENCE)
    world.members["c"].refuses_connections = True
    with pytest.raises(ApiError if timeout_s == 1 else Unavailable):
        world.result(world.new_client("c", patience_s=0).lock(session, "/lock", timeout_s=timeout_s), 3)
    assert world.now_s == pytest.approx(ends_s, abs=0.07)
    assert world.members["c"].connections <= 1 + 21 * ends_s


def test_a_guarded_write_fails_after_a_release_that_has_not_reached_the_server(world):
    held = world.result(world.client.lock(world.session(), "/lock"))
    world.answer("lock/release", refusal("disk_full", 507))
    with pytest.raises(ApiError):
        world.result(held.release())
    assert world.queue() == [held.key]
    assert not world.result(held.guard(world.client.txn().put("/data", b"1")).commit()).succeeded
