"""Tests that an empty machine at a new address replaces a dead member without an operator.

It must wait until the member has been silent for long enough. A member that still answers keeps its place, and neither
a damaged copy nor the wiped old machine may take over.
"""

import shutil
from unittest.mock import patch

import pytest

from tests.methods.simulation import scenarios
from tests.methods.simulation.config import FIRST_SITE
from tests.methods.simulation.lost_data import has_role
from znoded.zab_raft.replica.members.replacement import SILENT_S

pytestmark = pytest.mark.tier("scenarios")


LONG_S = SILENT_S + 4


def play(steps, voters=3):
    with patch.dict(scenarios.SCRIPTS, new_machine=scenarios.Script(steps, voters)):
        scenarios.run_scenario("new_machine", 0)


def await_replacement(run):
    run._await("role", lambda: all(map(has_role, run.machines.values())))
    run._await("new address", run.features.addresses.are_recorded)


def rival(run, site):
    """Return an empty machine with the number 3 at this site, not started yet."""
    machine = run.features.copies._add(run.machines[3], {**run.features.addresses.sites, 3: site})
    shutil.rmtree(machine.path, ignore_errors=True)
    return machine


def assert_waits(run, machine, why):
    before = run.leader().replica.membership
    machine.start()
    run.is_quiet = True
    run.let_pass(LONG_S)
    run.is_quiet = False
    assert run.leader().replica.membership == before
    assert why in machine.peers.why_waiting
    machine.end()


@pytest.mark.parametrize(("voters", "dead"), [(3, 3), (3, 1), (5, 1)])
def test_a_dead_member_is_replaced_after_the_silence(voters, dead):
    def steps(run):
        run.elect(1)
        died_s = run.world.now_s
        run.features.lost_data.replace_machine(run.machines[dead])
        await_replacement(run)
        assert run.world.now_s - died_s > SILENT_S - 0.1

    play(steps, voters)


def test_an_election_does_not_begin_the_wait_again():
    def steps(run):
        run.elect(1)
        run.machines[3].end()
        run.features.lost_data.replace_machine(run.machines[3])
        run.let_pass(SILENT_S - 2)
        run.elect(2)
        elected_s = run.world.now_s
        await_replacement(run)
        assert run.world.now_s - elected_s < SILENT_S

    play(steps)


def test_members_that_never_heard_the_old_machine_wait_too():
    def steps(run):
        for machine in run.machines.values():
            machine.end()
        for number in 1, 2:
            run.machines[number].start()
        started_s = run.world.now_s
        run.features.lost_data.replace_machine(run.machines[3])
        await_replacement(run)
        assert run.world.now_s - started_s > SILENT_S - 0.1

    play(steps)


@pytest.mark.parametrize("cuts", [(), ((1, 3), (3, 1))], ids=["to all", "only to a follower"])
def test_a_member_that_answers_keeps_its_place(cuts):
    def steps(run):
        run.elect(1)
        run.machines[3].end()
        run.network.cut(*cuts)
        run.machines[3].start()
        assert_waits(run, rival(run, 50), "this process is at" if cuts else "still answers")

    play(steps)


def test_a_member_whose_handshake_fails_keeps_its_place():
    def steps(run):
        run.elect(1)
        run.machines[3].peers._gate._secret = b"another secret"
        for link in run.network.links():
            if 3 in link.way:
                link.break_off()
        run.network.cut((1, 3), (3, 1))  # so that only the follower is refused
        assert_waits(run, rival(run, 50), "this process is at")
        run.machines[3].end()

    play(steps)


def test_a_damaged_copy_does_not_replace_its_original():
    def steps(run):
        run.elect(1)
        run.machines[3].end()
        copy = run.features.copies._add(run.machines[3], {**run.features.addresses.sites, 3: 50})
        shutil.rmtree(copy.path / "log")
        assert_waits(run, copy, "An empty process takes over")

    play(steps)


def test_the_wiped_old_machine_does_not_replace_its_successor():
    def steps(run):
        run.elect(1)
        run.features.lost_data.replace_machine(run.machines[3])
        await_replacement(run)
        run.machines[3].end()
        assert_waits(run, rival(run, FIRST_SITE), "has left this address")

    play(steps)
