"""Leader loops and shards under random faults, and planted bugs that this must find. `make fencing` tries more."""

import pytest

from tests.client.lock_simulation import Violation, run, run_seeds
from tests.client.loop_simulation import LoopSimulation
from tests.fencing.crew import EVENTS
from tests.methods.mutants.planted.locks import CLIENT_LOOPS
from tests.methods.mutants.planting import planted

pytestmark = pytest.mark.tier("planted")


#: For each planted bug, the check that must fail.
CHECKS = {
    "early release": "not told of Standing.LOST",
    "early close of the session": "released before its task has ended",
    "no stop at a loss": "not told to stop",
    "no second term": "imbalances are left",
    "needless stop": "without a loss, a move or a close",
    "no handover": "imbalances are left",
}


@pytest.mark.tier("ci")
def test_the_promises_of_loops_hold():
    assert run_seeds(0, 1, LoopSimulation)["stop for a move"]


def test_a_seed_always_gives_the_same_run():
    assert all(run(seed, kind=LoopSimulation) == run(seed, kind=LoopSimulation) for seed in range(1, 3))


def test_the_runs_reach_every_fault_and_outcome():
    assert set(run_seeds(0, 8, LoopSimulation)) >= {*EVENTS, "kill", "close_under_a_task", "delete_worker"}


@pytest.mark.parametrize("bug", CLIENT_LOOPS)
def test_a_planted_bug_is_found(bug):
    with planted("znoded", *CLIENT_LOOPS[bug]), pytest.raises(Violation, match=CHECKS[bug]):
        run_seeds(0, 50, LoopSimulation)
