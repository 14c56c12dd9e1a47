"""Turns bound the cost of what runs at a time, keep the order of arrival, and forget a kind that is idle."""

from __future__ import annotations

import pytest
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.task import Clock

from znoded.net.http.turns import Turns


class Callers:
    def __init__(self):
        self.clock = Clock()
        self.turns = Turns(self.clock)
        self._calls, self._running = {}, []

    def start(self, kind="kind", **costs):
        for name, cost in costs.items():
            self._calls[name] = Deferred.fromCoroutine(self._run(kind, name, cost))

    async def _run(self, kind, name, cost):
        async with self.turns.take(kind, 10, cost):
            self._running.append(name)
            await Deferred(lambda _call: self._running.remove(name))

    def end(self, *names):
        for name in names:
            self._calls.pop(name).addErrback(lambda failure: failure.trap(CancelledError)).cancel()

    @property
    def running(self):
        self.clock.advance(0)
        return "".join(self._running)


@pytest.fixture
def callers():
    return Callers()


def test_a_cheap_caller_does_not_pass_a_costly_one_of_its_kind(callers):
    callers.start(a=4, b=4, c=4, d=1)
    callers.start("other", e=10)
    assert callers.running == "abe"
    callers.end("a")
    assert callers.running == "becd"


def test_what_costs_more_than_the_limit_runs_alone(callers):
    callers.start(a=1, b=99, c=1)
    for name in "abc":
        assert callers.running == name
        callers.end(name)
    assert not callers.turns._by_kind


def test_a_caller_that_gives_up_lets_the_next_one_in(callers):
    callers.start(a=5, b=10, c=5)
    callers.end("b")
    assert callers.running == "ac"


def test_a_turn_that_is_cancelled_before_it_resumes_is_given_back(callers):
    callers.start(a=10, b=10, c=10)
    callers.end("a", "b")
    assert callers.running == "c"


def test_thousands_that_end_at_once_do_not_recurse(callers):
    async def quick():
        async with callers.turns.take("kind", 10, 10):
            done.append(True)

    done = []
    callers.start(a=10)
    for _ in range(2000):
        Deferred.fromCoroutine(quick())
    callers.end("a")
    assert (callers.running, len(done)) == ("", 2000)
