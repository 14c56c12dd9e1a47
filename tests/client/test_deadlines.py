"""Calls keep their deadlines while the members are down or silent, and no call on a lock waits beyond its loss."""

import pytest

from tests.client.testbed import SILENCE, refusal, worlds
from znoded.client import Standing, Unavailable
from znoded.library_core.lock_rules import ANSWER_S, TRY_S

MARGIN_S = 0.05
all_worlds = worlds("asyncio", "twisted", "plain")
outages = pytest.mark.parametrize("answer", [SILENCE, refusal("not_leader")], ids=["silent", "refusing"])


@pytest.mark.tier("ci")
@all_worlds
@outages
@pytest.mark.parametrize("survives", [False, True])
@pytest.mark.parametrize(("timeout_s", "limit_s"), [(0, TRY_S), (2, 2 + ANSWER_S)])
def test_a_lock_keeps_its_timeout_in_an_outage(world, answer, survives, timeout_s, limit_s):
    session = world.session(40_000, survive_outage=survives)
    world.answer("*", answer)
    assert world.refused(world.client.lock(session, "/lock", timeout_s=timeout_s), limit_s + MARGIN_S) == "lock_timeout"
    world.answer("*", None)
    world.break_connections()
    assert [world.result(world.client.lock(session, "/lock", timeout_s=0), 1).key] == world.queue()


@all_worlds
def test_a_lock_that_is_granted_in_jeopardy_is_given_back_at_the_timeout(world):
    session = world.session(10_000, survive_outage=True)
    world.answer("session/keepalive", refusal("not_leader"))
    world.run(6)
    assert session.standing is Standing.JEOPARDY
    assert world.refused(world.client.lock(session, "/lock", timeout_s=1), 1 + ANSWER_S + MARGIN_S) == "lock_timeout"
    world.run(0.5)
    assert (world.queue(), world.is_open(session)) == ([], True)


@all_worlds
@outages
def test_no_call_on_a_lock_outlasts_it(world, answer):
    session = world.session(4000)
    written, released = world.hold(session), world.hold(session, "/other")
    world.answer("*", answer)
    commit = world.start(written.guard(world.client.txn().put("/data", b"")).commit())
    release = world.start(released.release())
    world.run(2.5)
    assert world.result(written.wait_until_safe(0.2), 0.2 + MARGIN_S) is False
    assert (written.standing, commit.is_done, release.is_done) == (Standing.JEOPARDY, False, False)
    world.run(1.3 + ANSWER_S + MARGIN_S)
    assert (type(commit.outcome), release.outcome) == (Unavailable, False)
    assert world.result(written.release(), ANSWER_S + MARGIN_S) is False


@all_worlds
def test_a_stream_keeps_its_timeout_at_a_silent_member(world):
    async def first_line():
        return await anext(world.client.observe("/election", timeout_s=2))

    world.answer("*", SILENCE)
    pytest.raises(Unavailable, world.result, first_line(), 2 + MARGIN_S)
