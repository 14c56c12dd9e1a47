"""Runs the lock simulation (`locks.py`), and checks that it finds planted bugs.

A guarded resource must never accept a fencing token after a higher one, and no client may get the lock while another
may still believe that it holds it.
"""

from __future__ import annotations

import os
import re
from collections import Counter
from functools import cache

import pytest

from tests.fencing.resources import Violation as ResourceViolation
from tests.methods.mutants.planted.locks import CLUSTER
from tests.methods.mutants.planting import planted
from tests.methods.simulation import locks
from tests.methods.simulation.search import any_seed, unreached
from tests.zab_raft.core.history import Violation

pytestmark = pytest.mark.tier("fixed-seeds")


#: Seeds that found something once.
FAILED_SEEDS = (1796185770, 1796187311, 1796205961, 8000236, 1796423431321, 1799430938, 1799431017, 14120033)
SEEDS = int(os.environ.get("ZNODED_LOCK_SEEDS", "12"))


@cache
def reached_by(seed):
    return +locks.run(seed).reached


@pytest.mark.parametrize("seed", range(SEEDS))
def test_the_guard_accepts_no_token_out_of_order(seed: int) -> None:
    assert reached_by(seed)


def test_the_guard_rejects_tokens_where_plain_locks_lose_writes() -> None:
    reached = sum(map(reached_by, range(SEEDS)), Counter())
    # Plain locks lose in about one run of twelve.
    if rare := {"lost by plain locks", "rejected", "paused beyond a timeout"} - (+reached).keys():
        missing = unreached("plain-locks-lose", rare, reached_by, range(SEEDS, SEEDS + 100))
        assert not missing, "the test would not see what fencing prevents"
    assert reached["accepted"] > reached["rejected"]


@pytest.mark.parametrize("seed", FAILED_SEEDS)
def test_seeds_that_failed_once(seed: int) -> None:
    locks.run(seed)


def is_found(bug: str, pattern: str, seeds: range) -> bool:
    """Whether some seed ends in a violation that matches. Any other violation is raised."""

    def finds(seed: int) -> bool:
        try:
            locks.run(seed)
        except Violation as violation:
            if not re.search(pattern, str(violation)):
                raise
            return True
        return False

    with planted("znoded", *CLUSTER[bug]):
        return any_seed(bug, finds, seeds)


def test_a_guard_that_lets_everybody_in_is_seen() -> None:
    assert is_found("guard-lets-everybody-in", ResourceViolation.__name__, range(60))


def test_a_lock_that_lets_everybody_in_is_seen() -> None:
    assert is_found("lock-lets-everybody-in", "tokens grow|one lock holder", range(60))


def test_a_holder_that_trusts_its_lease_for_too_long_is_seen() -> None:
    assert is_found("lease-is-trusted-too-long", "one lock holder", range(28, 88))  # about one seed in eight shows it
