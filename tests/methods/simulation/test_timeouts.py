"""Tests elections and failover on slow or full disks, and the replacement of peer connections that stall silently.

The tests are scripted simulator runs, so all of the simulator's invariants are checked too.
"""

from __future__ import annotations

import tempfile
from pathlib import Path
from unittest.mock import patch

import pytest

from tests.methods.simulation.machine import quick_directory
from tests.methods.simulation.outages import Outages
from tests.methods.simulation.scenarios import SCRIPTS, Scenario, Script
from tests.methods.simulation.slow_disks import SlowDisks
from tests.methods.simulation.trouble import ELECTION_MS

pytestmark = pytest.mark.tier("scenarios")


ELECTION_S = ELECTION_MS / 1000


def play(steps, voters=3, seed=0):
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        with patch.dict(SCRIPTS, timeouts=Script(steps, voters)):
            scenario = Scenario("timeouts", seed, Path(directory))
        scenario.run()


def followers(run):
    return [each for each in run.machines.values() if each.runs and not each.leads]


@pytest.mark.parametrize(("voters", "write_elections"), [(2, 2.5), (3, 2.5), (3, 6), (3, 10), (5, 6)])
def test_slow_disks_elect_a_leader_that_stays_and_nobody_stalls(voters, write_elections):
    def steps(run):
        disks = SlowDisks(run, write_elections)
        disks.slow_down(*run.machines.values())
        disks.watch(disks.fail_over(restarts=False))
        running = [each.replica for each in run.machines.values() if each.runs]
        run.let_pass(4 * write_elections * ELECTION_S, until=lambda: any(each.stall for each in running))
        assert not any(each.stall for each in running)

    play(steps, voters)


def test_rival_candidates_on_slow_disks_seldom_depose_the_winner():
    """A rival deposes the winner if the deciding vote takes over three times as long to store as the rival's own."""
    terms = []

    def steps(run):
        disks, term = SlowDisks(run, 6), run.leader().replica.term
        disks.slow_down(*run.machines.values())
        terms.append(disks.fail_over(restarts=True).replica.term - term)

    for seed in range(10):
        play(steps, seed=seed)
    assert terms.count(1) >= 8


@pytest.mark.parametrize("voters", [3, 5])
def test_a_fast_candidate_is_elected_by_a_slow_voter(voters):
    def steps(run):
        disks = SlowDisks(run, 10)
        leader, (slow, *others) = run.leader(), followers(run)
        run.network.cut((leader.number, slow.number))
        leader.run(lambda: leader.replica.propose([leader.application.leader.new_term()]))
        run.let_pass(0.1)  # the slow one lacks that entry, and cannot be elected itself
        for machine in others[voters // 2 :]:
            machine.end()
        disks.slow_down(slow)
        term = slow.replica.term
        assert disks.fail_over(restarts=False).replica.term == term + 1

    play(steps, voters)


def test_the_leader_stays_when_all_disks_become_slow_and_can_still_be_transferred():
    def steps(run):
        disks, leader = SlowDisks(run, 10), run.leader()
        disks.slow_down(*run.machines.values())
        disks.watch(leader)
        disks.transfer(leader, followers(run)[0])

    play(steps)


def test_expiries_on_slow_disks_do_not_make_members_close_all_connections():
    def steps(run):
        disks, leader = SlowDisks(run, 4), run.leader()
        outages = Outages(run)
        holders = [outages.holder() for _ in range(3)]
        disks.slow_down(*run.machines.values())
        disks.watch(leader)
        members = [each.member.availability for each in run.machines.values()]
        for holder in holders:
            assert holder.session_id not in run.reference.ended
            holder.die()

            def has_expired(holder=holder):
                assert not any(each.is_cut_off for each in members)
                return holder.session_id in run.reference.ended

            run._await("expiry", has_expired)

    play(steps)


def test_after_slow_disks_a_hung_leader_is_replaced_as_soon_as_before():
    def steps(run):
        disks = SlowDisks(run, 6)
        disks.slow_down(*run.machines.values())
        disks.fail_over(restarts=True)
        run.disk_faults.mend()
        run.let_pass(8.0)
        assert not any(each.replica._running.node.raft.pace.slack_ticks for each in run.machines.values())
        run.disk_faults.hang_for_long(run.leader())

    play(steps)


@pytest.mark.tier("ci")
def test_a_leader_with_a_full_disk_hands_over_only_to_a_member_with_room():
    def steps(run):
        leader, (full, last) = run.leader(), followers(run)
        term = leader.replica.term
        run.is_quiet = True
        run.let_pass(1.0)
        for machine in (full, last, leader):
            machine.run(lambda: machine.log_thread.on_writable(False))  # noqa: B023  the reserved space takes a vote
            run.let_pass(0.3)
        run.let_pass(20 * ELECTION_S)
        assert leader.leads
        last.run(lambda: last.log_thread.on_writable(True))
        run._await("hand-over", lambda: last.leads)
        assert last.replica.term == term + 1
        for machine in (full, leader):
            machine.run(lambda: machine.log_thread.on_writable(True))  # noqa: B023
        run.is_quiet = False

    play(steps)


@pytest.mark.parametrize("lanes", [(0,), (1,), (0, 1)])
@pytest.mark.parametrize("way", [(1, 2), (2, 1), (2, 3)])
def test_a_stalled_connection_is_replaced(way, lanes):
    def steps(run):
        run.elect(1)
        (link,) = (each for each in run.network.links() if each.way == way)
        for lane in lanes:
            link.connections[lane].stall()
        run.features.blocked_streams.await_new_connections()

    play(steps)
