"""The locks of a session that the client has lost, while the cluster has kept it through an outage."""

import pytest

from tests.client.testbed import in_turn, refusal, worlds
from znoded.client import Standing

TIMEOUT_S = 4


def hold(world, *delays):
    """Take a lock for each of these settings of the lock-delay, in one session."""
    session, holders = world.session(1000 * TIMEOUT_S), []
    for number, delay in enumerate(delays):
        if delay is not None:
            world.server.put(f"/zookeeper/lock_delay/locks/{number}", delay)
        holders.append(world.hold(session, f"/locks/{number}"))
    return holders


def lose(world, held):
    world.outage(TIMEOUT_S + 2)
    world.run(0.2)
    assert held.standing is Standing.LOST


def expire(world, held):
    assert world.run(TIMEOUT_S + 2, lambda: not world.is_open(held.session))


def taken(world, holders):
    return [bool(world.queue(held.lock)) for held in holders]


def test_the_session_is_closed_at_once_if_no_remaining_key_has_a_delay(world):
    holders = hold(world, None, b"", b"0", b"soon", b"9000")
    world.delete(holders[-1].key)
    lose(world, holders[0])
    assert not world.is_open(holders[0].session)


@worlds("asyncio", "twisted")
def test_each_lock_stays_taken_until_the_expiry_and_its_own_delay(world):
    holders = hold(world, None, b"7000", b"3000")
    lose(world, holders[0])
    assert taken(world, holders) == [True, True, True]
    expire(world, holders[0])
    for time_s, expected in [(2.9, [False, True, True]), (4, [False, True, False]), (0.6, [False] * 3)]:
        world.run(time_s)
        assert taken(world, holders) == expected
    assert world.run(2, lambda: not world.process.tasks)


def test_a_session_that_other_requests_keep_alive_is_closed_after_the_timeout_and_the_longest_delay(world):
    held, *_ = hold(world, b"1000", b"3000", b"2000")
    lose(world, held)
    for _ in range(3):
        world.result(world.client.txn(held.session).commit())
        world.run(2.2)
    assert world.is_open(held.session)
    assert world.run(0.5, lambda: not world.is_open(held.session))


@pytest.mark.parametrize("has_expired", [False, True])
def test_a_release_ends_the_delay_of_its_lock_and_a_close_that_of_all(world, has_expired):
    holders = hold(world, *[b"30000"] * 4)
    lose(world, holders[0])
    if has_expired:
        expire(world, holders[0])
    assert world.result(holders[1].release()) is not has_expired
    world.run()
    assert taken(world, holders) == [True, False, True, True]
    for key in world.queue(holders[2].lock):
        world.delete(key)
    assert world.result(holders[2].release()) is False
    world.result(holders[0].session.close(), 0.5)
    assert taken(world, holders) == [False] * 4
    assert not world.process.tasks


def test_a_release_does_not_end_the_delay_of_a_session_that_had_expired_before(world):
    (held,) = hold(world, b"30000")
    world.process.pause(TIMEOUT_S + 2)
    world.run(TIMEOUT_S + 2.1)
    assert world.result(held.release()) is False
    world.result(held.session.close())
    assert world.queue(held.lock)


def test_a_lock_that_the_application_never_got_is_freed_at_once_and_keeps_no_session(world):
    (held,) = hold(world, b"30000")
    world.server.put("/zookeeper/lock_delay/lock", b"30000")
    world.answer("session/keepalive", refusal("internal", 500))
    world.run(TIMEOUT_S - 1)
    assert world.refused(world.client.lock(held.session, "/lock"), 1) == "session_expired"
    world.run()
    assert (world.queue("/lock"), world.queue(held.lock)) == ([], [held.key])
    world.result(held.release())
    world.run()
    assert not world.is_open(held.session)


def test_the_delay_is_read_again_until_a_member_answers(world):
    world.client = world.new_client(patience_s=0)
    (held,) = hold(world, None)
    world.answer("session/keepalive", lambda request: request.wire.down.delay())
    world.answer("get", in_turn(refusal("not_leader"), refusal("not_leader")))
    world.run(TIMEOUT_S + 2.1)
    assert [round(request.at_s) for request in world.requests("get")] == [4, 4, 4]
    assert not world.is_open(held.session)


def test_an_unreadable_key_has_its_delay(world):
    (held,) = hold(world, b"30000")
    world.answer("get", lambda request: refusal("no_auth", 403) if request.fields["key"] == held.key else None)
    lose(world, held)
    expire(world, held)
    assert world.queue(held.lock)
