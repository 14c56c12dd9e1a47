"""Checks that random simulator runs reach each listed situation of tenants, limits and tenant moves.

The tests search for suitable seeds instead of fixing them, because any change to the code can alter a seed's run.
"""

from __future__ import annotations

import itertools

import pytest

from tests.methods.simulation.memory import has_little_memory
from tests.methods.simulation.moves import has_moves
from tests.methods.simulation.search import unreached
from tests.methods.simulation.settings import has_own_settings
from tests.methods.simulation.simulation import run
from tests.methods.simulation.tenants import has_tenant

pytestmark = pytest.mark.tier("fixed-seeds")


MAX_SEEDS = 120
LIMITS = {
    "write refused by a role", "secret refused", "request delayed by a rate", "refused by a tenant's quota",
    "refused by a ZooKeeper quota", "refused by keyspace_bytes", "refused by children_bytes",
    "lock-delay refused to a writer",
}  # fmt: skip
MEMORY = {"refused by memory_bytes", "growth resumes with more memory", "memory limit ends with its voter"}
MOVES = {
    "tenant left", "tenant came back", "move aborted", "mover crashed", "write to a frozen tenant",
    "session ended by a move",
}  # fmt: skip
#: The situations, and which seeds can reach them.
FEATURES = {
    "limits": (LIMITS, lambda seed: has_tenant(seed) and has_own_settings(seed)),
    "moves": (MOVES, has_moves),
    "memory": (MEMORY, has_little_memory),
}


@pytest.mark.parametrize("feature", FEATURES)
def test_some_seed_comes_to_each_situation(feature: str) -> None:
    situations, can_reach = FEATURES[feature]
    seeds = itertools.islice(filter(can_reach, itertools.count()), MAX_SEEDS)
    assert not unreached(feature, situations, lambda seed: +run(seed).reached, seeds)


def test_a_seed_with_a_move_is_the_same_run_to_the_byte() -> None:
    seed = next(filter(has_moves, itertools.count()))
    assert len({run(seed).world.digest.digest() for _ in range(2)}) == 1
