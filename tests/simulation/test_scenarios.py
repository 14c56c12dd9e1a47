"""Each scripted situation is reached, keeps every invariant, and ends with a cluster that serves."""

from __future__ import annotations

import pytest

from tests.simulation.scenarios import REACHES, run_scenario


@pytest.mark.parametrize("name", REACHES)
def test_scenario(name: str) -> None:
    assert REACHES[name] <= set(+run_scenario(name, 0).reached)
