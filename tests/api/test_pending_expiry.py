"""A standalone server confirms nothing for a session whose expiry it is writing."""

import pytest

from tests.api.harness import ApiHouse
from znoded.tree.proposals import attach_session


@pytest.fixture
def house():
    return ApiHouse()


def begin_expiry(house, answer):
    """The leader's decision, with a disk that has not finished the write."""
    live = house.member.sessions.get(int(answer["id"], 16))
    live.heard_ms -= 2 * live.timeout_ms
    house.member.sessions.reopen([live])
    house.member._session_clock._expire(house.member.state.monotonic_ms())
    assert live.closing
    return live


def test_a_keep_alive_waits_for_the_expiry_and_is_refused(house):
    answer, other = house.done("session/create", {}), house.session()
    begin_expiry(house, answer)
    late, timely = house.dial(), house.dial()
    late.send("session/keepalive", {"session": answer["session"]})
    timely.send("session/keepalive", {"session": other})
    house.turn()
    assert (late.is_answered, timely.answer()[0]) == (False, 200)
    house.settle()
    assert late.answer()[1]["error"]["code"] == "session_expired"


def test_a_keep_alive_succeeds_if_a_reconnect_overtook_the_expiry(house):
    answer = house.done("session/create", {})
    live = begin_expiry(house, answer)
    house.replica.collected.insert(0, attach_session(0, live.session_id, live.attach + (1 << 40), live.timeout_ms))
    client = house.dial()
    client.send("session/keepalive", {"session": answer["session"]})
    house.settle()
    assert client.answer()[0] == 200


def test_a_lock_is_not_granted_to_the_session(house):
    holder, answer = house.session(), house.done("session/create", {})
    token = house.done("lock/acquire", {"session": holder, "lock": "/lock", "timeout_ms": 0})["token"]
    waiter = house.dial()
    waiter.send("lock/acquire", {"session": answer["session"], "lock": "/lock", "timeout_ms": 5_000})
    house.settle()
    house.dial().send("lock/release", {"session": holder, "lock": "/lock", "token": token})
    house.turn()
    assert len(house.replica.collected) == 1
    begin_expiry(house, answer)
    house.replica.commit(1)
    house.turn()
    assert not waiter.is_answered
    house.settle()
    assert waiter.answer()[1]["error"]["code"] == "session_expired"


def test_a_keep_alive_for_many_confirms_only_those_that_live(house):
    answer, other = house.done("session/create", {}), house.session()
    begin_expiry(house, answer)
    wrong_password = other[:-2] + ("AA" if other[-2:] != "AA" else "BB")
    client = house.dial()
    client.send("session/keepalives", {"sessions": [answer["session"], other, wrong_password]})
    house.turn()
    assert client.answer()[1]["alive"] == [False, True, False]
