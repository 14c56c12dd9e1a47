"""Opening, keeping alive, losing and closing sessions."""

import pytest

from tests.client.loops import UPTIME_S
from tests.client.testbed import SILENCE, in_turn, late, refusal, worlds
from znoded.client import Held, LockLost, Session, Standing

SAFE, JEOPARDY, LOST = Standing


def times_s(world, path="session/keepalive"):
    return [round(request.at_s, 1) for request in world.requests(path)]


@worlds("asyncio", "twisted", "plain")
def test_a_session_is_kept_alive_three_times_in_its_timeout_until_its_block_ends(world):
    async def work():
        async with await world.client.session(6000) as session:
            session.on_lost.append(lambda: reports.append("lost"))
            held = await world.client.lock(session, "/lock", on_standing=lambda _, standing: reports.append(standing))
            await world.client.io.sleep(9)
            assert (held.standing, world.is_open(session)) == (SAFE, True)
            assert session.lost_at_s - UPTIME_S == pytest.approx(14)
        assert (session.standing, world.is_open(session)) == (LOST, False)
        with pytest.raises(LockLost, match="/lock"):
            held.check()
        await session.close()

    reports = []
    world.result(work(), 10)
    assert (times_s(world), times_s(world, "session/close"), reports) == ([2, 4, 6, 8], [9], [LOST])
    assert not world.process.tasks


def test_the_granted_timeout_counts(world):
    assert [world.session(*arguments).timeout_ms for arguments in ([], [10], [900_000])] == [10_000, 4000, 40_000]


@pytest.mark.parametrize(("delay_s", "lost_at_s"), [(1.3, 4), (1.4, 5.4)])
def test_a_session_is_as_old_as_its_request_and_is_confirmed_again_after_a_slow_answer(world, delay_s, lost_at_s):
    world.answer("session/create", late(delay_s))
    world.answer("session/keepalive", late(0.5))
    session = world.result(world.client.session(10), 2)
    assert session.lost_at_s - UPTIME_S == pytest.approx(lost_at_s, abs=0.01)
    world.answer("session/keepalive", SILENCE)
    assert world.run(5, lambda: session.is_lost)
    assert world.now_s == pytest.approx(lost_at_s, abs=0.01)


def test_a_session_that_expires_before_its_answer_arrives_is_refused(world):
    world.answer("session/create", late(5.9))
    assert world.refused(world.client.session(4000), 6) == "session_expired"


def test_a_session_that_another_client_opened_can_be_kept_alive(world):
    opened = world.server.done("session/create", {"timeout_ms": 6000})

    async def adopt():
        return Session(world.client, opened["session"], opened["id"], 6000, UPTIME_S)

    session = world.result(adopt())
    world.run(5)
    world.outage(5.1)
    assert (times_s(world)[:2], session.standing) == ([2, 4], LOST)


@worlds("asyncio", "twisted")
def test_a_session_that_the_cluster_has_ended_is_lost_at_its_next_keep_alive(world):
    session, reports = world.session(6000, survive_outage=True), []
    session.on_lost.append(lambda: reports.append(session.standing))
    world.server.done("session/close", {"session": session.secret})
    world.run(2.1)
    assert not world.process.tasks
    world.result(session.close())
    assert reports == [LOST]


def test_any_other_refusal_of_a_keep_alive_is_no_confirmation_and_no_loss(world):
    session, reports = world.session(6000), []
    world.hold(session, on_standing=lambda _, standing: reports.append((round(world.now_s, 1), standing)))
    world.answer("session/keepalive", in_turn(refusal("internal", 500), None, None, refusal("no_auth", 403)))
    world.run(11)
    assert times_s(world) == [2, 4, 6, 8, 10]
    assert reports == [(3, JEOPARDY), (4, SAFE), (9, JEOPARDY), (10, SAFE)]


@worlds("asyncio", "twisted")
def test_all_who_wait_in_jeopardy_go_on_when_it_ends(world):
    held = world.hold(world.session(4000, survive_outage=True))
    for _ in range(2):
        world.outage(5)
        assert held.standing is JEOPARDY
        assert world.results([held.wait_until_safe() for _ in range(3)], 1) == [True] * 3


def test_locks_that_end_in_jeopardy_cause_no_further_keep_alives(world):
    session = world.session(6000)
    released, deleted, kept = (world.hold(session, shared=True) for _ in range(3))
    world.answer("session/keepalive", in_turn(refusal("internal", 500)))
    world.run(3.5)
    world.result(released.release())
    world.delete(deleted.key)
    world.run(1)
    assert (times_s(world), deleted.standing, kept.standing) == ([2, 4], LOST, SAFE)


def test_a_keep_alive_with_keys_reaches_the_last_member_in_time(world):
    held = world.hold(world.session(6000))
    world.answer("*", SILENCE, "ab")
    world.run(4.7)
    assert (world.route("session/keepalive")[:3], held.standing) == ("abc", SAFE)


def test_an_answer_that_comes_after_the_timeout_does_not_revive_the_session(world):
    session = world.session(6000)
    world.answer("session/keepalive", late(0.5))
    world.run(2.1)
    world.process.pause(4)
    world.run(4.1)
    assert (session.standing, world.is_open(session)) == (LOST, False)


def test_keep_alives_that_a_pause_has_skipped_are_not_sent_afterwards(world):
    session = world.session(6000, survive_outage=True)
    world.process.pause(5)
    world.run(7.5)
    assert (times_s(world), session.standing) == ([5, 7], SAFE)


def test_without_survive_outage_no_default_grace_period_shortens_a_long_timeout(world):
    world.answer("session/create", (200, {"session": "secret", "id": "0x1", "timeout_ms": 36_000_000}))
    assert world.session().lost_at_s - UPTIME_S == pytest.approx(36_000)


def test_check_passes_in_jeopardy_until_another_may_have_the_lock(world):
    held = world.hold(world.session(4000, survive_outage=True))
    world.outage(3.9)
    held.check()
    world.outage(4 - world.now_s)
    with pytest.raises(LockLost):
        held.check()


def test_a_short_grace_period_is_reported_on_time_between_keep_alives(world):
    session, reports = world.session(6000, grace_s=0.5), []
    assert session.lost_at_s - UPTIME_S == pytest.approx(3.5)
    session.on_lost.append(lambda: reports.append(world.now_s))
    world.answer("session/keepalive", refusal("internal", 500))
    world.run(5)
    assert (reports, times_s(world)) == ([pytest.approx(3.5)], [2])
    with pytest.raises(ValueError, match=r"-0\.5"):
        world.session(grace_s=-0.5)


def test_a_paused_holder_is_not_safe_even_before_its_tasks_run_again(world):
    held = world.hold(world.session(6000))
    world.process.pause(6.1)
    for standing in (JEOPARDY, LOST):
        world.run(3)
        assert held.standing is standing
    world.run(0.2)
    assert (times_s(world), world.queue()) == ([], [])


def test_keys_that_exceed_a_frame_are_confirmed_in_parts(world):
    session = world.session(6000)
    deleted, *others = (Held(world.client, session, "/l", f"/l/{number}", 7) for number in range(5))

    def answer(request):
        keys = request.fields.get("keys", [])
        return refusal("value_too_large", 413) if len(keys) > 2 else (200, {"missing": [*{deleted.key} & {*keys}]})

    world.answer("session/keepalive", answer)
    world.run(6.5)
    assert [held.standing for held in others] == [SAFE] * 4
    assert deleted.standing is LOST


def test_a_key_that_cannot_be_confirmed_is_not_safe(world):
    held = world.hold(world.session(6000))
    too_large, without_keys = refusal("value_too_large", 413), in_turn(SILENCE)
    world.answer("session/keepalive", lambda request: too_large if "keys" in request.fields else without_keys)
    world.run(6.5)
    assert held.standing is not SAFE
    assert len(world.requests("session/keepalive")) < 100


def test_keep_alives_confirm_250_keys_each_in_turn(world):
    session = world.session(6000)
    keys = [Held(world.client, session, "/l", f"/l/{number}", 7).key for number in range(300)]
    world.answer("session/keepalive", (200, {"missing": []}))
    world.run(4.1)
    assert [each.fields["keys"] for each in world.requests("session/keepalive")] == [
        keys[:250],
        keys[250:] + keys[:200],
    ]


def test_close_waits_for_a_slow_answer_and_goes_on_in_the_background_after_a_failure(world):
    slow, failing = world.session(), world.result(world.new_client(patience_s=0).session())
    world.answer("session/close", in_turn(late(3), refusal("not_leader"), refusal("not_leader")))
    world.result(slow.close(), 3.1)
    assert world.now_s > 3
    world.result(failing.close())
    assert world.is_open(failing)
    world.result(failing.close(), 0.1)
    assert len(world.requests("session/close")) == 3, "a second call waits for the next attempt"
    assert world.run(0.2, lambda: not world.is_open(failing))


def test_close_waits_no_longer_than_the_session_timeout(world):
    session = world.result(world.client.session(4000))
    world.answer("session/close", SILENCE)
    world.result(session.close(), 4.1)
    assert world.now_s >= 4


@worlds("asyncio", "twisted", "plain")
def test_the_end_of_a_clients_block_closes_its_sessions_and_connections(world):
    async def work():
        async with world.client as client:
            sessions.extend([await client.session() for _ in range(3)])
            raise KeyError

    sessions = []
    world.answer("session/close", late(1))
    with pytest.raises(KeyError):
        world.result(work(), 1.1)
    assert [(session.is_lost, world.is_open(session)) for session in sessions] == [(True, False)] * 3
    assert not world.wires
    assert not world.process.tasks
