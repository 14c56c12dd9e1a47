"""Leader loops and shards under random faults, and planted bugs that this must find. `make fencing` tries more."""

import pytest

from tests.fencing.crew import EVENTS
from tests.fencing.resources import Violation
from tests.methods.mutants.planted.locks import RECIPE_LOOPS
from tests.methods.mutants.planting import planted
from tests.recipes.simulated.contention import run, run_seeds
from tests.recipes.simulated.loop_contention import LoopContention

pytestmark = pytest.mark.tier("planted")


#: For each planted bug, the check that must fail.
CHECKS = {
    "early release": "a holder has its znode",
    "no stop at a loss": "not told to stop",
    "no second term": "imbalances are left",
    "needless stop": "without a loss, a move or a close",
    "no handover": "imbalances are left",
}


@pytest.mark.tier("ci")
def test_a_seed_keeps_every_invariant():
    assert run(0, kind=LoopContention).counts["stop for a move"]


def test_the_runs_reach_every_fault_and_outcome():
    assert set(run_seeds(range(3, 12), LoopContention)) >= {*EVENTS, "killed"}


def test_the_same_seed_is_the_same_run():
    first, second = run(1, kind=LoopContention), run(1, kind=LoopContention)
    assert first.world.digest.digest() == second.world.digest.digest()


@pytest.mark.parametrize("bug", RECIPE_LOOPS)
def test_a_planted_bug_is_found(bug):
    with planted("znoded", *RECIPE_LOOPS[bug]), pytest.raises(Violation, match=CHECKS[bug]):
        run_seeds(range(50), LoopContention)
