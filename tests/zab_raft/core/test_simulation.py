"""Runs the core simulator on a range of seeds. `ZNODED_SEEDS` sets how many.

Every run must keep the invariants and recover after the faults. Together the runs must cover a list of rare situations,
and a seed must reproduce its run exactly.
"""

from __future__ import annotations

import os
from functools import cache

import pytest

from tests.zab_raft.core.simulation import Simulation

pytestmark = pytest.mark.tier("fixed-seeds")


SEEDS = int(os.environ.get("ZNODED_SEEDS", "24"))
FAILED_ONCE: tuple[int, ...] = (5302,)


@pytest.mark.parametrize("seed", FAILED_ONCE)
def test_seeds_that_failed_once(seed: int) -> None:
    Simulation(seed).run()


@cache
def reached_by(seed):
    run = Simulation(seed)
    run.run()
    return +run.reached


@pytest.mark.parametrize("seed", range(SEEDS, 2 * SEEDS))
def test_a_seed_keeps_every_invariant(seed: int) -> None:
    assert reached_by(seed)


def test_the_seeds_reach_every_situation() -> None:
    wanted = {
        "crash", "lost write", "read", "failed read", "cut of the log", "snapshot", "change", "joint change",
        "removed leader", "TimeoutNow", "ReadRequest", "TRANSFERRING", "TAIL_FULL", "CHANGE_PENDING", "BAD_CHANGE",
        "eviction", "read from disk",
    }  # fmt: skip
    assert not wanted.difference(*map(reached_by, range(SEEDS, 2 * SEEDS)))


@pytest.mark.parametrize("seed", [3, 8])
def test_the_same_seed_is_the_same_run(seed: int) -> None:
    runs = [Simulation(seed) for _ in range(2)]
    for run in runs:
        run.run()
    assert runs[0].trace_hash.digest() == runs[1].trace_hash.digest()
