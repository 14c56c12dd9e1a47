"""Tests each way to lose files under running members, at a standalone server, one member of three, and all three."""

from unittest.mock import patch

import pytest

from tests.methods.simulation import scenarios
from tests.methods.simulation.vanishing_files import FAULTS, VanishingFiles, move


@pytest.mark.parametrize(("voters", "hit"), [(0, 1), (3, 1), (3, 2), (3, 3)])
@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.__name__)
def test_no_acknowledged_write_is_lost(fault, voters, hit):
    def steps(run):
        run._await("members", lambda: all(each.is_in_cluster for each in run.machines.values()))
        VanishingFiles(run).strike(fault, list(run.machines.values())[:hit])

    with patch.dict(scenarios.SCRIPTS, vanishing=scenarios.Script(steps, voters)):
        run = scenarios.run_scenario("vanishing", 0)
    if (voters, hit) == (3, 1):
        assert not run.reached["refused write"]
    elif fault is move:
        assert run.reached["write refused for lost files"]
