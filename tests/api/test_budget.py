"""HTTP requests share the budget of a reactor turn, however they arrive and whatever they waited for."""

import pytest
from twisted.internet.defer import CancelledError, Deferred

from tests.admin.harness import Admin
from tests.api.follower import FollowersApi
from tests.api.harness import ApiHouse
from znoded.api.transport.dispatch import Api
from znoded.api.watches.streams import Stream
from znoded.http import router
from znoded.net.reactor.scheduler import BUDGET_S, MAX_SLICE_S, scheduled, scheduler_of

COUNT = 40
LONG_S = 0.015
MAX_TURN_S = BUDGET_S + MAX_SLICE_S + 2 * LONG_S


def slow_down(monkeypatch, house, owner, name):
    """The list of its calls."""
    call, calls = getattr(owner, name), []

    def slow(*arguments):
        calls.append(arguments)
        house.clock.rightNow += LONG_S
        return call(*arguments)

    monkeypatch.setattr(owner, name, slow)
    return calls


def longest_turn_s(house, first_turn, is_done):
    durations_s = []
    while not (durations_s and is_done()):
        assert len(durations_s) < 20 * COUNT
        began_s = house.clock.seconds()
        (house.turn if durations_s else first_turn)()
        durations_s.append(house.clock.seconds() - began_s)
    return max(durations_s)


@pytest.mark.parametrize("connections", [1, COUNT])
@pytest.mark.parametrize("port", ["api", "admin"])
def test_requests_that_arrive_together(monkeypatch, port, connections):
    house = ApiHouse()
    if port == "api":
        calls, target, clients = (
            slow_down(monkeypatch, house, Api, "_count"),
            "/v1/list?key=/",
            [house.dial() for _ in range(connections)],
        )
    else:
        admin = Admin.of(house)
        clients = [admin.send("/healthz") for _ in range(connections)]
        house.settle()
        calls, target = slow_down(monkeypatch, house, router, "_send"), "/commands/mntr"

    def arrive():
        for client in clients:
            client.transport.clear()
            request = f"GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
            client.channel.dataReceived(request * (COUNT // connections))

    assert longest_turn_s(house, arrive, lambda: len(calls) == COUNT) <= MAX_TURN_S
    assert sum(client.transport.value().count(b"HTTP/1.1 200") for client in clients) == COUNT


def test_reads_that_one_barrier_confirms(monkeypatch):
    house = FollowersApi()
    house.replica.answers = None
    clients = [house.dial() for _ in range(COUNT)]
    for client in clients:
        client.send("list", {"key": "/"})
    house.settle()
    calls = slow_down(monkeypatch, house, Api, "_count")

    def confirm():
        while house.replica.asked:
            house.replica.asked.pop(0)(True)

    assert longest_turn_s(house, confirm, lambda: len(calls) == COUNT) <= MAX_TURN_S
    assert {client.answer()[0] for client in clients} == {200}


def test_writes_that_are_applied_together(monkeypatch):
    house = ApiHouse()
    house.put("/a")
    clients = [house.dial() for _ in range(COUNT)]
    for client in clients:
        client.send("txn", {"then": [{"op": "get", "key": "/a"}]})
    while house._is_due():
        house.turn()
    calls = slow_down(monkeypatch, house, Api, "_count")
    assert longest_turn_s(house, house.commit, lambda: len(calls) == COUNT) <= MAX_TURN_S
    assert {client.answer()[0] for client in clients} == {200}


def test_streams_do_not_catch_up_in_a_turn_whose_budget_is_spent(monkeypatch):
    house = ApiHouse()
    revision, client = house.put("/a"), house.dial()
    client.send(f"watch?key=/a&after={revision - 1}")
    calls = slow_down(monkeypatch, house, Stream, "write")
    scheduler_of(house.clock).left_s = 0
    house.turn()
    assert not calls
    house.settle()
    assert client.lines()[0]["revision"] == revision


@pytest.mark.parametrize("has_fired", [False, True])
def test_a_cancelled_wait_ends_at_once(has_fired):
    house, event, outcomes = ApiHouse(), Deferred(), []
    scheduler_of(house.clock).left_s = 0
    waiting = scheduled(house.clock, event, "lane").addBoth(outcomes.append)
    if has_fired:
        event.callback(None)
    waiting.cancel()
    assert event.called
    assert outcomes[0].check(CancelledError)
    house.settle()
    assert len(outcomes) == 1
