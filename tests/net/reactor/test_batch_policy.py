"""The reactor's thread is scheduled as a batch while that is asked for, unless somebody else has decided."""

from __future__ import annotations

import os
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import pytest

from znoded.net.reactor.batch_policy import BatchPolicy


def policies(first: int, between: Callable[[], None] = lambda: None) -> list[int]:
    """Of a thread of its own that begins with this policy: switched on, and off again."""

    def switch() -> list[int]:
        os.sched_setscheduler(0, first, os.sched_param(0))
        between()
        policy, seen = BatchPolicy(), []
        for on in (True, False):
            policy.switch(on)
            seen.append(os.sched_getscheduler(0))
        return seen

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(switch).result()


def test_it_is_switched_on_and_off() -> None:
    assert policies(os.SCHED_OTHER) == [os.SCHED_BATCH, os.SCHED_OTHER]


@pytest.mark.parametrize("chosen", [os.SCHED_BATCH, os.SCHED_IDLE, os.SCHED_OTHER | os.SCHED_RESET_ON_FORK])
def test_what_the_operator_chose_stays(chosen: int) -> None:
    assert policies(chosen) == [chosen, chosen]


def test_a_system_that_refuses_does_no_harm(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_arguments: object) -> None:
        raise PermissionError

    seen = policies(os.SCHED_OTHER, lambda: monkeypatch.setattr(os, "sched_setscheduler", refuse))
    assert seen == [os.SCHED_OTHER, os.SCHED_OTHER]


@pytest.fixture
def given(monkeypatch: pytest.MonkeyPatch) -> list[int]:
    """The policies that a thread was given, the one that it has at the end."""
    given = [os.SCHED_OTHER]
    monkeypatch.setattr(os, "sched_setscheduler", lambda _thread, policy, _parameters: given.append(policy))
    monkeypatch.setattr(os, "sched_getscheduler", lambda _thread: given[-1])
    return given


def test_the_system_is_asked_at_the_start(given: list[int]) -> None:
    BatchPolicy()
    assert given == [os.SCHED_OTHER, os.SCHED_OTHER]


def test_what_the_operator_chooses_later_stays(given: list[int]) -> None:
    policy = BatchPolicy()
    policy.switch(True)
    for chosen in (os.SCHED_FIFO, os.SCHED_BATCH):
        given.append(chosen)
        for on in (False, True):
            policy.switch(on)
            assert given[-1] == chosen
