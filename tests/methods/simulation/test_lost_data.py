"""Tests that a member that loses data rejoins without an operator while clients keep writing.

The losses are a wiped disk, a lost log and a damaged meta file, each on every member in turn, and a volume that is
unmounted and later returns.
"""

from unittest.mock import patch

import pytest

from tests.methods.simulation import scenarios
from tests.methods.simulation.lost_data import LostData, has_role

pytestmark = pytest.mark.tier("scenarios")


def in_turn(fault):
    def steps(run):
        faults = run.features.lost_data
        for machine in run.machines.values():
            fault(faults, machine)
            run._await("role", lambda: all(map(has_role, run.machines.values())))
            faults.check()

    return steps


def volume_returns_among_strangers(run):
    """A member's old volume returns after all the Raft ids that it knows have been replaced."""
    faults, (first, *others) = run.features.lost_data, run.machines.values()
    for fault, machine in ((faults.unmount, first), *((faults.wipe, each) for each in others), (faults.mount, first)):
        fault(machine)
        run._await("role", lambda: all(map(has_role, run.machines.values())))
    assert (first.path / "replaced" / "first" / "meta").exists()


STEPS = {fault.__name__: in_turn(fault) for fault in (LostData.wipe, LostData.lose_log, LostData.damage_meta)}


@pytest.mark.tier("ci", only=["volume"])
@pytest.mark.parametrize("steps", [*STEPS.values(), volume_returns_among_strangers], ids=[*STEPS, "volume"])
def test_members_come_back_by_themselves(steps):
    with patch.dict(scenarios.SCRIPTS, healing=scenarios.Script(steps)):
        run = scenarios.run_scenario("healing", 0)
    assert run.reached["back after a lost disk"] >= 3
    assert not run.reached["lost quorum"]
