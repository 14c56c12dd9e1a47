"""A standalone server confirms nothing for a session whose expiry it is writing."""

import pytest

from tests.api.harness import ApiHarness
from znoded.tree.proposals import attach_session


@pytest.fixture
def api():
    return ApiHarness()


def begin_expiry(api, answer):
    """The leader's decision, with a disk that has not finished the write."""
    live = api.member.sessions.get(int(answer["id"], 16))
    live.contact_ms -= 2 * live.timeout_ms
    api.member.sessions.reopen([live])
    api.member._session_clock._expire(api.member.state.monotonic_ms())
    assert live.closing
    return live


def test_a_keep_alive_waits_for_the_expiry_and_is_refused(api):
    answer, other = api.done("session/create", {}), api.session()
    begin_expiry(api, answer)
    late, timely = api.dial(), api.dial()
    late.send("session/keepalive", {"session": answer["session"]})
    timely.send("session/keepalive", {"session": other})
    api.turn()
    assert (late.is_answered, timely.answer()[0]) == (False, 200)
    api.settle()
    assert late.answer()[1]["error"]["code"] == "session_expired"


def test_a_keep_alive_succeeds_if_a_reconnect_overtook_the_expiry(api):
    answer = api.done("session/create", {})
    live = begin_expiry(api, answer)
    api.replica.collected.insert(0, attach_session(0, live.session_id, live.attach + (1 << 40), live.timeout_ms))
    client = api.dial()
    client.send("session/keepalive", {"session": answer["session"]})
    api.settle()
    assert client.answer()[0] == 200


def test_a_lock_is_not_granted_to_the_session(api):
    holder, answer = api.session(), api.done("session/create", {})
    token = api.done("lock/acquire", {"session": holder, "lock": "/lock", "timeout_ms": 0})["token"]
    waiter = api.dial()
    waiter.send("lock/acquire", {"session": answer["session"], "lock": "/lock", "timeout_ms": 5_000})
    api.settle()
    api.dial().send("lock/release", {"session": holder, "lock": "/lock", "token": token})
    api.turn()
    assert len(api.replica.collected) == 1
    begin_expiry(api, answer)
    api.replica.commit(1)
    api.turn()
    assert not waiter.is_answered
    api.settle()
    assert waiter.answer()[1]["error"]["code"] == "session_expired"


def test_a_keep_alive_for_many_confirms_only_those_that_live(api):
    answer, other = api.done("session/create", {}), api.session()
    begin_expiry(api, answer)
    wrong_password = other[:-2] + ("AA" if other[-2:] != "AA" else "BB")
    client = api.dial()
    client.send("session/keepalives", {"sessions": [answer["session"], other, wrong_password]})
    api.turn()
    assert client.answer()[1]["alive"] == [False, True, False]
