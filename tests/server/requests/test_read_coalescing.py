"""A member rests only behind a few requests of a burst, and only when all is answered."""

from __future__ import annotations

from typing import cast

import pytest

from znoded.server.requests import read_coalescing as coalescer
from znoded.server.requests.read_coalescing import (
    BURST_CONNECTIONS,
    BURST_END_S,
    BURST_WINDOW_S,
    ENOUGH_CONNECTIONS,
    SLEEP_S,
    ReadCoalescer,
    Received,
)

BURST = cast(Received, [(object(), b"request") for _ in range(BURST_CONNECTIONS)])


class Surroundings:
    """The member of a coalescer, and its module `time`."""

    def __init__(self) -> None:
        self.now_s = 1.0
        self.has_answered_all = True
        self.bursts: list[bool] = []
        self._events: list[Received | float] = []
        self._coalescer = ReadCoalescer(self._events.append, lambda: self.has_answered_all, self.bursts.append)

    def monotonic(self) -> float:
        return self.now_s

    def sleep(self, seconds: float) -> None:
        self._events.append(seconds)

    def rests_behind(self, received: Received) -> bool:
        """What was received is served first in any case."""
        self._events.clear()
        self._coalescer.serve(received)
        assert self._events in ([received], [received, SLEEP_S])
        return SLEEP_S in self._events


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> Surroundings:
    surroundings = Surroundings()
    monkeypatch.setattr(coalescer, "time", surroundings)
    return surroundings


def test_a_burst_is_so_many_different_connections(member: Surroundings) -> None:
    assert not any(member.rests_behind([each]) for each in [*BURST[1:]] * 3)
    assert member.rests_behind(BURST[:1])


def test_connections_that_ask_seldom_are_no_burst(member: Surroundings) -> None:
    for each in BURST:
        member.now_s += BURST_WINDOW_S / 4
        assert not member.rests_behind([each])


def test_a_member_with_enough_to_do_does_not_rest(member: Surroundings) -> None:
    assert not member.rests_behind(BURST)
    assert not member.rests_behind(BURST[:ENOUGH_CONNECTIONS])
    assert member.rests_behind(BURST[: ENOUGH_CONNECTIONS - 1])


def test_a_member_that_owes_an_answer_does_not_rest(member: Surroundings) -> None:
    member.has_answered_all = False
    assert not any(member.rests_behind([each]) for each in BURST)


def test_who_stays_behind_does_not_keep_a_burst_alive(member: Surroundings) -> None:
    member.rests_behind(BURST)
    for rests in (True, True, False):
        member.now_s += BURST_WINDOW_S * 0.6
        assert member.rests_behind(BURST[:1]) is rests


def test_it_tells_once_that_a_burst_has_come_and_once_that_it_has_left(member: Surroundings) -> None:
    member.rests_behind(BURST[1:])
    assert member.bursts == []
    member.rests_behind(BURST)
    member.rests_behind(BURST)
    for expected in ([True], [True, False], [True, False]):
        member.now_s += BURST_END_S * 0.6
        member._coalescer.expire_burst()
        assert member.bursts == expected
