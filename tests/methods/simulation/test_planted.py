"""The cluster simulation finds each planted bug.

`python -m tests.methods.simulation.planted --seeds 100` shows how often.
"""

from __future__ import annotations

from functools import partial

import pytest

from tests.methods.mutants.planting import planted
from tests.methods.simulation.planted import BUGS, SCENARIOS, finds, seeds_for
from tests.methods.simulation.search import any_seed

pytestmark = pytest.mark.tier("planted")


#: The bugs that one of the first few seeds finds.
QUICK = [
    "reads-without-the-gate", "acknowledged-before-it-is-durable", "commands-of-an-old-attach-apply",
    "notified-behind-the-replies", "nothing-is-caught-up",
    "each-member-has-its-own-time", "no-grace-when-the-leader-changes", "a-paused-leader-goes-on-to-expire",
    "a-proxy-reads-without-confirmation", "a-proxy-resumes-one-batch-late",
]  # fmt: skip
QUICK += SCENARIOS
MAX_SEEDS = 40


@pytest.mark.parametrize("name", QUICK)
def test_planted_bug_is_found(name: str) -> None:
    with planted("znoded", *BUGS[name]):
        assert any_seed(name, partial(finds, name), seeds_for(name, MAX_SEEDS))


@pytest.mark.tier("rare-bugs")
@pytest.mark.parametrize("name", sorted(BUGS.keys() - set(QUICK)))
def test_rarer_planted_bug_is_found(name: str) -> None:
    with planted("znoded", *BUGS[name]):
        assert any_seed(name, partial(finds, name), seeds_for(name, 10 * MAX_SEEDS))
