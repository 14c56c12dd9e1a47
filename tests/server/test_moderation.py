"""A member rests only behind a few requests of a crowd, and only when all is answered."""

from __future__ import annotations

from typing import cast

import pytest

from znoded.server import moderation
from znoded.server.moderation import (
    CROWD_CONNECTIONS,
    CROWD_WITHIN_S,
    ENOUGH_CONNECTIONS,
    REST_S,
    YIELD_AFTER_S,
    Moderation,
    Received,
)

CROWD = cast(Received, [(object(), b"request") for _ in range(CROWD_CONNECTIONS)])


class Surroundings:
    """The member of a moderation, and its modules `time` and `os`."""

    def __init__(self) -> None:
        self.now_s = 1.0
        self.has_answered_all = True
        self.yield_count = 0
        self._events: list[Received | float] = []
        self._moderation = Moderation(self._events.append, lambda: self.has_answered_all)

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self._events.append(seconds)

    def sched_yield(self) -> None:
        self.yield_count += 1

    def yields_behind(self, received: Received) -> bool:
        before = self.yield_count
        self.rests_behind(received)
        return self.yield_count > before

    def rests_behind(self, received: Received) -> bool:
        """What was received is served first in any case."""
        self._events.clear()
        self._moderation.serve(received)
        assert self._events in ([received], [received, REST_S])
        return REST_S in self._events


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> Surroundings:
    surroundings = Surroundings()
    monkeypatch.setattr(moderation, "time", surroundings)
    monkeypatch.setattr(moderation, "os", surroundings)
    return surroundings


def test_a_crowd_is_so_many_different_connections(member: Surroundings) -> None:
    assert not any(member.rests_behind([each]) for each in [*CROWD[1:]] * 3)
    assert member.rests_behind(CROWD[:1])


def test_connections_that_ask_seldom_are_no_crowd(member: Surroundings) -> None:
    for each in CROWD:
        member.now_s += CROWD_WITHIN_S / 4
        assert not member.rests_behind([each])


def test_a_member_with_enough_to_do_does_not_rest(member: Surroundings) -> None:
    assert not member.rests_behind(CROWD)
    assert not member.rests_behind(CROWD[:ENOUGH_CONNECTIONS])
    assert member.rests_behind(CROWD[: ENOUGH_CONNECTIONS - 1])


def test_a_member_that_owes_an_answer_does_not_rest(member: Surroundings) -> None:
    member.has_answered_all = False
    assert not any(member.rests_behind([each]) for each in CROWD)


def test_who_stays_behind_does_not_keep_a_crowd_alive(member: Surroundings) -> None:
    member.rests_behind(CROWD)
    for rests in (True, True, False):
        member.now_s += CROWD_WITHIN_S * 0.6
        assert member.rests_behind(CROWD[:1]) is rests


def test_a_member_with_enough_to_do_yields_now_and_then(member: Surroundings) -> None:
    assert member.yields_behind(CROWD)
    for yields in (False, True, False, True):
        member.now_s += YIELD_AFTER_S * 0.6
        assert member.yields_behind(CROWD) is yields


def test_a_rest_is_as_good_as_yielding(member: Surroundings) -> None:
    member.rests_behind(CROWD)
    member.now_s += YIELD_AFTER_S * 1.5
    assert member.rests_behind(CROWD[:1])
    assert not member.yields_behind(CROWD)


def test_it_yields_neither_behind_a_few_clients_nor_while_it_owes_an_answer(member: Surroundings) -> None:
    assert not member.yields_behind(CROWD[1:])
    member.has_answered_all = False
    assert not member.yields_behind(CROWD)
