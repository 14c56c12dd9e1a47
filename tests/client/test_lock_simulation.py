"""A few seeds of the lock simulation, and planted bugs that it must find. `make fencing` runs many seeds."""

from functools import partial

import pytest

from tests.client.lock_simulation import LockSimulation, Violation, run, run_seeds
from tests.methods.mutants.planted.locks import CLIENT
from tests.methods.mutants.planting import planted

pytestmark = pytest.mark.tier("planted")


#: For each planted bug, the check that must fail.
CHECKS = {
    "timeout counts from the reply": "more time",
    "deleted key stays held": " safe",
    "jeopardy is not reported": "not told",
    "jeopardy is not waited for": "not safe|in vain",
    "check always passes": " safe",
    "guard ignores the token": "guarded write",
    "lock-delay is skipped": "lock-delay",
    "failed acquire is not withdrawn": "^waiters|^contenders",
    "release is not repeated": "^waiters|^contenders",
    "retries do not pause": "without progress",
    "any line of a stream is progress": "without progress",
    "writers share": "falls|follows",
}


@pytest.mark.tier("test")
@pytest.mark.parametrize("seed", range(2))
def test_the_promises_of_locks_hold(seed):
    assert run_seeds(seed, 1)["released"] >= 6


def test_the_contender_of_an_acquire_that_is_repeated_after_its_release_is_recognized():
    class Repeating(LockSimulation):
        def meddle(self, request):
            if self.has_faults and request.path == "lock/acquire":
                self.after(5, partial(self.repeat, request))
            return super().meddle(request)

    def events(seed):
        with Repeating(seed) as simulation:
            simulation.simulate()
        return {event for _, event, *_ in simulation.trace}

    assert any("stale acquire" in events(seed) for seed in range(30))


def test_a_seed_always_gives_the_same_run():
    assert all(run(seed) == run(seed) for seed in range(3, 6))


def test_the_runs_reach_every_fault_and_outcome():
    assert set(run_seeds(10, 20)) >= {
        *("late request", "late reply", "lost request", "lost reply", "repeated request", "repeated reply", "reset"),
        *("pause", "cancel", "close", "partition", "outage", "crash", "delete_contender"),
        *("delete_parents", "deny", "fill_quota", "read_only", "stick", "no_auth", "quota_exceeded", "disk_full"),
        *("shared", "exclusive", "jeopardy", "safe", "lost", "taken from a holder at work", "guarded write"),
        *("lock_timeout", "session_expired", "Unavailable"),
    }


@pytest.mark.parametrize("bug", CLIENT)
def test_a_planted_bug_is_found(bug):
    with planted("znoded", *CLIENT[bug]), pytest.raises(Violation, match=CHECKS[bug]):
        run_seeds(0, 200)
