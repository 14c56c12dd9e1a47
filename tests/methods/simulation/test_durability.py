"""Runs the scripts of `durability.py`: acknowledged writes and membership changes must survive a power cut."""

from __future__ import annotations

import pytest

from tests.methods.simulation.durability import SCRIPTS, run_script

pytestmark = pytest.mark.tier("scenarios")


@pytest.mark.tier("test", only=["two-to-one-asked-at-the-removed-0"])
@pytest.mark.parametrize("seed", [0, 1])
@pytest.mark.parametrize("name", SCRIPTS)
def test_script(name: str, seed: int) -> None:
    reached = run_script(name, seed).reached
    assert bool(reached["repair"]) is (name == "last-record-is-damaged")
    assert not reached["recovery"] + reached["restore"] + reached["replacement"]
