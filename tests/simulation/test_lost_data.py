"""Each way to lose a member's data, at each member in turn, with busy clients and no operator."""

from unittest.mock import patch

import pytest

from tests.simulation import scenarios
from tests.simulation.lost_data import LostData, has_role


def in_turn(fault):
    def steps(run):
        faults = run.features.lost_data
        for machine in run.machines.values():
            fault(faults, machine)
            run._await("role", lambda: all(map(has_role, run.machines.values())))
            faults.check()

    return steps


def volume_returns_among_strangers(run):
    """All raft ids that it knows were replaced meanwhile."""
    faults, (first, *others) = run.features.lost_data, run.machines.values()
    for fault, machine in ((faults.unmount, first), *((faults.wipe, each) for each in others), (faults.mount, first)):
        fault(machine)
        run._await("role", lambda: all(map(has_role, run.machines.values())))
    assert (first.path / "replaced" / "first" / "meta").exists()


STEPS = {fault.__name__: in_turn(fault) for fault in (LostData.wipe, LostData.lose_log, LostData.damage_meta)}


@pytest.mark.parametrize("steps", [*STEPS.values(), volume_returns_among_strangers], ids=[*STEPS, "volume"])
def test_members_come_back_by_themselves(steps):
    with patch.dict(scenarios.SCRIPTS, healing=scenarios.Script(steps)):
        run = scenarios.run_scenario("healing", 0)
    assert run.reached["back after a lost disk"] >= 3
    assert not run.reached["lost quorum"]
