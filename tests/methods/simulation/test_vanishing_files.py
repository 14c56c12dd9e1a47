"""Tests each way to lose files under running members, at a standalone server, one member of three, and all three."""

import shutil
from unittest.mock import Mock, patch

import pytest

from tests.methods.simulation import scenarios
from tests.methods.simulation.vanishing_files import FAULTS, VanishingFiles, move
from znoded.member.volume_watch import VolumeWatch

pytestmark = pytest.mark.tier("scenarios")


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


@pytest.mark.parametrize("seed", range(2))
def test_a_member_follows_from_memory_and_leaves_another_members_files_alone(seed):
    def stored(machine):
        files = (*machine.path.glob("log/*"), machine.path / "state/data.mdb", machine.path / "meta")
        return {each: each.read_bytes() for each in files}

    def steps(run):
        run._await("members", lambda: all(each.is_in_cluster for each in run.machines.values()))
        run.let_pass(2.0)
        member, other, _ = run.machines.values()
        shutil.copytree(other.path, member.path, dirs_exist_ok=True)
        copied = {member.path / each.relative_to(other.path): content for each, content in stored(other).items()}
        member.run(VolumeWatch(member.replica, member.disk.files, Mock(), member.member.reactor, 1.0).start)
        index = member.replica.applied_index
        run.let_pass(8.0)
        assert member.replica.lost_files
        assert member.replica.applied_index > index
        assert stored(member).items() >= copied.items()
        member.end()
        run.operator.empty(member, run.operator.members())
        member.start()

    with patch.dict(scenarios.SCRIPTS, copied=scenarios.Script(steps, 3)):
        assert not scenarios.run_scenario("copied", seed).reached["refused write"]
