"""Many sessions of a client share their keep-alive requests."""

import pytest

from tests.client.testbed import SILENCE, refusal, worlds
from znoded.client import Held, Standing, keep_alives
from znoded.client.keep_alives import BATCH_THRESHOLD

MANY = BATCH_THRESHOLD + 1


def open_sessions(world, count=MANY, timeout_ms=6000, **options):
    return world.results(world.client.session(timeout_ms, **options) for _ in range(count))


def batches(world, field="sessions"):
    return [request.fields.get(field) for request in world.requests("session/keepalives")]


@worlds("asyncio", "twisted")
def test_sessions_share_a_request_while_they_are_many(world):
    sessions = [world.session(6000) for _ in range(MANY)]
    world.run(4.1)
    assert batches(world) == [[session.secret for session in sessions]] * 2
    assert not world.requests("session/keepalive")
    world.result(sessions.pop().close())
    world.run(2)
    assert (len(batches(world)), len(world.requests("session/keepalive"))) == (2, BATCH_THRESHOLD)


@pytest.mark.parametrize("answer", [None, refusal("bad_request", 400)], ids=["confirmed", "refused"])
def test_a_session_or_a_lock_that_ends_is_lost_alone(world, answer):
    sessions = open_sessions(world)
    holders = [world.hold(session, shared=True) for session in sessions[2:6]]
    world.answer("session/keepalives", answer)
    world.server.done("session/close", {"session": sessions[3].secret})
    world.delete(holders[2].key)
    world.run(3.1)
    assert [session for session in sessions if session.standing is not Standing.SAFE] == [sessions[3]]
    assert [held.standing.value for held in holders] == ["safe", "lost", "lost", "safe"]


def test_a_batch_has_one_timeout_and_one_tenant(world):
    kinds = [(6000, None), (6000, "blue"), (6030, "blue")]
    groups = [open_sessions(world, 3, timeout_ms, tenant=tenant) for timeout_ms, tenant in kinds]
    world.run(2.2)
    assert batches(world) == [[session.secret for session in group] for group in groups]
    assert batches(world, "tenant") == [None, "blue", "blue"]
    assert [request.fields.get("tenant") for request in world.requests("session/create")] == [None] * 3 + ["blue"] * 6


def test_a_batch_stays_within_the_servers_limits(world, monkeypatch):
    assert keep_alives.BATCH_SESSIONS <= 1000
    monkeypatch.setattr(keep_alives, "BATCH_SESSIONS", 6)
    for session, count in zip(open_sessions(world, 12), (250, 250, 250, 250, 1), strict=False):
        for number in range(count):
            Held(world.client, session, "/l", f"/l/{session.id}-{number}", 7)
    world.run(2.2)
    assert [len(secrets) for secrets in batches(world)] == [4, 6, 2]
    assert [len(keys or ()) for keys in batches(world, "keys")] == [1000, 1, 0]


def test_a_batch_reaches_the_last_member_in_time(world):
    sessions = open_sessions(world)
    world.answer("*", SILENCE, "ab")
    world.run(6.1)
    assert world.route("session/keepalives").startswith("abcc")
    assert {session.standing for session in sessions} == {Standing.SAFE}


def test_a_batch_without_an_answer_confirms_nothing_and_ends_with_its_sessions(world):
    sessions = open_sessions(world)
    world.answer("session/keepalives", SILENCE)
    world.run(6.1)
    assert {session.standing for session in sessions} == {Standing.LOST}
    world.break_connections()
    world.run(0.2)
    assert not world.process.tasks


def test_a_pending_batch_is_sent_for_the_last_of_its_sessions(world):
    *others, last = open_sessions(world)
    world.run(2.01)
    world.results(session.close() for session in others)
    world.run(1.5)
    assert (last.standing, world.route("session/keepalive")) == (Standing.SAFE, "")


@worlds("asyncio", "twisted")
@pytest.mark.parametrize("after_s", [2.01, 2.5], ids=["pending", "unanswered"])
def test_a_batch_opens_no_connection_after_the_client_is_closed(world, after_s):
    open_sessions(world)
    world.answer("session/keepalives", SILENCE, "a")
    world.run(after_s)
    world.result(world.client.__aexit__())
    world.run(2)
    assert not world.wires


def test_no_session_joins_a_batch_that_was_cancelled(world):
    first = world.session(6000)
    world.run(0.04)
    others = open_sessions(world)
    world.run(2.01 - world.now_s)
    world.result(first.close())
    world.run(1)
    assert batches(world) == [[session.secret for session in others]]
