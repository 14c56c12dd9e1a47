"""The simulator finds planted bugs; `python -m tests.simulation.planted --seeds 100` tells how often."""

from __future__ import annotations

from functools import partial

import pytest

from tests.simulation.planted import PLANTED, finds, planted, seeds_for
from tests.simulation.planted_in_operations import IN_OPERATIONS
from tests.simulation.search import any_seed

#: Those that nearly every run meets, so that the test takes no time; and two that a few do.
QUICK = [
    "reads-without-the-gate", "acknowledged-before-it-is-durable", "commands-of-an-old-attach-apply",
    "notified-behind-the-replies", "nothing-is-caught-up",
    "each-member-has-its-own-time", "no-grace-when-the-leader-changes", "a-paused-leader-goes-on-to-expire",
    "a-proxy-reads-without-confirmation", "a-proxy-resumes-one-batch-late",
]  # fmt: skip
QUICK += [name for name, plant in PLANTED.items() if plant in IN_OPERATIONS]
MAX_SEEDS = 40


@pytest.mark.parametrize("name", QUICK)
def test_planted_bug_is_found(name: str) -> None:
    with planted(name):
        assert any_seed(name, partial(finds, name), seeds_for(name, MAX_SEEDS))


@pytest.mark.parametrize("name", sorted(PLANTED.keys() - set(QUICK)))
def test_rarer_planted_bug_is_found(name: str) -> None:
    with planted(name):
        assert any_seed(name, partial(finds, name), seeds_for(name, 10 * MAX_SEEDS))
