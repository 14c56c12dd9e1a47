"""Runs each script of `scenarios.py`, and checks that it reaches the situations that it was written for.

Each run must also keep every invariant and end with a working cluster.
"""

from __future__ import annotations

import pytest

from tests.methods.simulation.scenarios import REACHES, run_scenario

pytestmark = pytest.mark.tier("scenarios")


@pytest.mark.tier("test", only=["second-processes"])
@pytest.mark.parametrize("name", REACHES)
def test_scenario(name: str) -> None:
    assert REACHES[name] <= set(+run_scenario(name, 0).reached)
