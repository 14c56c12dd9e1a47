"""HTTP requests share the budget of a reactor turn, however they arrive and whatever they waited for."""

import pytest
from twisted.internet.defer import CancelledError, Deferred

from tests.admin.harness import Admin
from tests.api.follower import FollowersApi
from tests.api.harness import ApiHarness
from znoded.admin.listener import router
from znoded.api.transport.dispatch import Api
from znoded.api.watches.streams import Stream
from znoded.net.reactor.scheduler import BUDGET_S, MAX_SLICE_S, scheduled, scheduler_of

COUNT = 40
LONG_S = 0.015
MAX_TURN_S = BUDGET_S + MAX_SLICE_S + 2 * LONG_S


def slow_down(monkeypatch, api, owner, name):
    """The list of its calls."""
    call, calls = getattr(owner, name), []

    def slow(*arguments):
        calls.append(arguments)
        api.clock.rightNow += LONG_S
        return call(*arguments)

    monkeypatch.setattr(owner, name, slow)
    return calls


def longest_turn_s(api, first_turn, is_done):
    durations_s = []
    while not (durations_s and is_done()):
        assert len(durations_s) < 20 * COUNT
        began_s = api.clock.seconds()
        (api.turn if durations_s else first_turn)()
        durations_s.append(api.clock.seconds() - began_s)
    return max(durations_s)


@pytest.mark.parametrize("connections", [1, COUNT])
@pytest.mark.parametrize("port", ["api", "admin"])
def test_requests_that_arrive_together(monkeypatch, port, connections):
    api = ApiHarness()
    if port == "api":
        calls, target, clients = (
            slow_down(monkeypatch, api, Api, "_count"),
            "/v1/list?key=/",
            [api.dial() for _ in range(connections)],
        )
    else:
        admin = Admin.of(api)
        clients = [admin.send("/healthz") for _ in range(connections)]
        api.settle()
        calls, target = slow_down(monkeypatch, api, router, "_send"), "/commands/mntr"

    def arrive():
        for client in clients:
            client.transport.clear()
            request = f"GET {target} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode()
            client.channel.dataReceived(request * (COUNT // connections))

    assert longest_turn_s(api, arrive, lambda: len(calls) == COUNT) <= MAX_TURN_S
    assert sum(client.transport.value().count(b"HTTP/1.1 200") for client in clients) == COUNT


def test_reads_that_one_barrier_confirms(monkeypatch):
    api = FollowersApi()
    api.replica.answers = None
    clients = [api.dial() for _ in range(COUNT)]
    for client in clients:
        client.send("list", {"key": "/"})
    api.settle()
    calls = slow_down(monkeypatch, api, Api, "_count")

    def confirm():
        while api.replica.read_requests:
            api.replica.read_requests.pop(0)(True)

    assert longest_turn_s(api, confirm, lambda: len(calls) == COUNT) <= MAX_TURN_S
    assert {client.answer()[0] for client in clients} == {200}


def test_writes_that_are_applied_together(monkeypatch):
    api = ApiHarness()
    api.put("/a")
    clients = [api.dial() for _ in range(COUNT)]
    for client in clients:
        client.send("txn", {"then": [{"op": "get", "key": "/a"}]})
    while api._is_due():
        api.turn()
    calls = slow_down(monkeypatch, api, Api, "_count")
    assert longest_turn_s(api, api.commit, lambda: len(calls) == COUNT) <= MAX_TURN_S
    assert {client.answer()[0] for client in clients} == {200}


def test_streams_do_not_catch_up_in_a_turn_whose_budget_is_spent(monkeypatch):
    api = ApiHarness()
    revision, client = api.put("/a"), api.dial()
    client.send(f"watch?key=/a&after={revision - 1}")
    calls = slow_down(monkeypatch, api, Stream, "write")
    scheduler_of(api.clock).left_s = 0
    api.turn()
    assert not calls
    api.settle()
    assert client.lines()[0]["revision"] == revision


@pytest.mark.parametrize("has_fired", [False, True])
def test_a_cancelled_wait_ends_at_once(has_fired):
    api, event, outcomes = ApiHarness(), Deferred(), []
    scheduler_of(api.clock).left_s = 0
    waiting = scheduled(api.clock, event, "lane").addBoth(outcomes.append)
    if has_fired:
        event.callback(None)
    waiting.cancel()
    assert event.called
    assert outcomes[0].check(CancelledError)
    api.settle()
    assert len(outcomes) == 1
