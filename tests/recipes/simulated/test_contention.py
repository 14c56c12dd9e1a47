"""The recipes under random faults, and planted bugs that this must find. `make fencing` tries many more seeds."""

import pytest

from tests.fencing.resources import Violation
from tests.methods.mutants.planted.locks import RECIPES
from tests.methods.mutants.planting import planted
from tests.recipes.simulated.contention import run, run_seeds

pytestmark = pytest.mark.tier("ci")


#: For each planted bug, the check that must fail.
CHECKS = {
    "lock-lets-everybody-in": "one holder|tokens rise",
    "lease-is-trusted-too-long": "the session outlasts",
    "confirmation-counts-from-its-reply": "the session outlasts",
    "lost-lease-skips-the-delay": "lock-delay",
    "server-skips-the-delay": "lock-delay",
    "unanswered-create-is-not-removed": "every waiter|no znode is left",
    "waiter-misses-the-release": "every waiter",
    "own-session-stays-open": "no session is left",
    "retries-do-not-pause": "requests without progress",
    "guard-lets-everybody-in": "accepted|old token",
}


@pytest.mark.parametrize("seed", range(3))
def test_a_seed_keeps_every_invariant(seed):
    assert run(seed).counts["held"]


@pytest.mark.tier("units")
def test_the_faults_reach_every_standing_and_make_unfenced_writers_lose_updates():
    counts = run_seeds(range(3, 30))
    assert all(counts[each] for each in ("told jeopardy", "told safe", "told lost", "given up", "lost by plain locks"))
    refusals = "NoAuthError", "QuotaExceededError", "NotReadOnlyCallError"
    assert all(counts[each] for each in ("chroots mistyped", "locks deleted", *(f"refused by {e}" for e in refusals)))
    assert counts["accepted"] > counts["rejected"] > 0


@pytest.mark.tier("units")
def test_the_same_seed_is_the_same_run():
    first, second = run(7), run(7)
    assert first.testbed.server.log == second.testbed.server.log
    assert first.world.digest.digest() == second.world.digest.digest()


@pytest.mark.tier("units")
@pytest.mark.tier("test", only=["lock-lets-everybody-in"])
@pytest.mark.parametrize("bug", RECIPES)
def test_a_planted_bug_is_found(bug):
    with planted("znoded", *RECIPES[bug]), pytest.raises(Violation, match=CHECKS[bug]):
        run_seeds(range(200))
