"""Seeded histories of roll-outs keep every invariant. To see one again, call `run_history` with its seed."""

from __future__ import annotations

import pytest

from tests.deploy.planner.advice import ADVICE
from tests.deploy.planner.histories import run_history

pytestmark = pytest.mark.tier("ci")


def refusals_in(seeds: range) -> set[str]:
    return {refusal for seed in seeds for refusal in run_history(seed)}


def test_histories_keep_the_invariants_and_follow_every_refusal():
    assert refusals_in(range(700)) == ADVICE.keys()


@pytest.mark.tier("units")
def test_thousands_of_histories():
    assert refusals_in(range(700, 6000)) == ADVICE.keys()
