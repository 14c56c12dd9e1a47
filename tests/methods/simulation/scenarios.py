"""Scripted simulator runs for situations that random seeds rarely reach, such as lost disks, restores and resizing.

The seed varies only the setup and timing, not the steps. All of the simulator's invariants are checked.

To see one run:  python -m tests.methods.simulation.scenarios NAME [SEED]
"""

from __future__ import annotations

import sys
import tempfile
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from tests.methods.simulation.clusters import Source
from tests.methods.simulation.config import server_line
from tests.methods.simulation.disk_faults import NOTED_S
from tests.methods.simulation.machine import Machine, quick_directory
from tests.methods.simulation.operator import Procedure
from tests.methods.simulation.simulation import Simulation
from tests.methods.simulation.trouble import Trouble
from tests.zab_raft.core.history import require

#: Time for an election and some writes.
WHILE_S = 2.0
#: A silent process has given way to the next by then, which is before its connections time out.
GIVES_WAY_S = 3.6


class Script(NamedTuple):
    """The steps of a scenario, and the cluster that it starts with.

    `voters` is 0 for a standalone server. `cuts` are the (from, to) links that are down from the start. If `is_unused`,
    the clients connect but write nothing.
    """

    steps: Callable[[Scenario], None]
    voters: int = 3
    cuts: tuple[tuple[int, int], ...] = ()
    is_unused: bool = False


class Scenario(Simulation):
    """A simulation with busy clients and no random faults. Its script injects faults through the methods here."""

    may_have_proxies = False
    may_have_operations = False
    may_have_tenant = False
    settings_may_differ = False

    def __init__(self, name: str, seed: int, directory: Path, show: bool = False) -> None:
        self.module = f"tests.methods.simulation.scenarios {name}"
        self._script = SCRIPTS[name]
        super().__init__(seed, directory, show)
        self.disasters = self.operator.disasters
        self.operator.allows_reconfig = False
        if not self._script.voters:
            self.operator.edit(1, {})

    def _drawn_trouble(self) -> Trouble:
        voters = self._script.voters or 1
        return replace(Trouble.drawn(self.chance), members=voters, learners=0, clients=2, think_s=0.1, write_s=0.001)

    def _run(self) -> None:
        self.versions.finish()
        self.is_quiet = self._script.is_unused
        self.network.cut(*self._script.cuts)
        for machine in self.machines.values():
            machine.start()
        self._await("leader", self.leader)
        for client in self.clients:
            client.start()
        self.let_pass(0.5)
        self.back_up()
        self._script.steps(self)
        self._end_trouble()
        self._await("leader", self._has_leader)
        self._await("equal members", self._settles)
        self._check_end()

    def repeat(self, what: str, act: Callable[[], object], until: Callable[[], object]) -> None:
        for _ in range(20):
            if until():
                return
            act()
            self.let_pass(1.0, until)
        require(False, "liveness", f"no {what}")

    def reach(self, what: str, act: Callable[[], object] = lambda: None) -> None:
        before = self.reached[what]
        self.repeat(what, act, lambda: self.reached[what] > before)

    def back_up(self) -> None:
        self.reach("backup", self.disasters.back_up)
        self.let_pass(0.3)

    def carry_out(self, procedure: Callable[[], Procedure]) -> None:
        self.operator.follow(procedure)
        self._await("end of the procedure", lambda: not self.operator.is_busy)

    def elect(self, number: int) -> Machine:
        def hand_over() -> None:
            if leader := self.leader():
                leader.run(partial(leader.replica.transfer_leadership, number))

        self.repeat("hand-over", hand_over, lambda: self.machines[number].leads)
        self.let_pass(0.3)
        return self.machines[number]

    def add(self, number: int) -> None:
        machine = self.machine(number)
        self._change(number, True, add=[server_line(number, "voter")])
        machine.start()

    def remove(self, number: int) -> None:
        self._change(number, False, remove=[number])

    def _change(self, number: int, is_member: bool, **lists: Any) -> None:
        command = partial(self.operator.command, "resize by command", **lists)
        self.repeat("change", command, lambda: (number in self.operator.members()) is is_member)

    def await_voters(self, *numbers: int) -> None:
        def are_voters() -> bool:
            machines = [self.machines[number] for number in numbers]
            ids = {each.last_voter.id for each in machines}
            return all(each.is_in_cluster and each.replica.configuration.all_voters == ids for each in machines)

        self._await(f"voters {numbers}", are_voters)

    def damage(self, machine: Machine, outcome: str) -> None:
        self.reach(outcome, partial(self.disk_faults.damage_log, machine))


def _wiped_member_meets_a_stranger(run: Scenario) -> None:
    """Members 2 and 3 have never met. Member 3 acknowledges writes that 2 lacks, and loses its disk."""
    first = run.elect(1)
    run.network.cut((1, 2), (2, 1))
    run.let_pass(1.0)
    first.end()
    run.operator.empty(run.machines[3], run.operator.members())
    run.network.heal()
    run.machines[3].start()
    run.let_pass(WHILE_S)


def _given_up_members_restart(run: Scenario) -> None:
    """The members that a quorum-loss recovery dropped learn of it, and restart while the survivor is down."""
    *old, survivor = run.machines.values()
    run.carry_out(partial(run.disasters.recover, survivor))
    for machine in old:
        run.repeat("word of the recovery", machine.start, lambda: machine.knows_it_is_given_up)  # noqa: B023
    run.let_pass(0.1)
    survivor.end()
    for machine in old:
        machine.start()
    run.let_pass(WHILE_S)


def _all_logs_lose_their_end(run: Scenario) -> None:
    """Every member loses its last log record, sets its files aside, and waits for the operator to accept the loss."""
    machines, faults = list(run.machines.values()), run.disk_faults
    run.let_pass(WHILE_S)
    run.is_quiet = True
    run._await("quiet logs", lambda: all(run.world.now_s - each.log_thread.busy_s > NOTED_S for each in machines))
    stored_zxid = run.disasters.backups[-1].zxid
    for machine in faults.cut_all_power():
        faults.damage_last_record(machine)
        for _ in range(2):
            machine.start()
            run.let_pass(0.2)
    run.let_pass(WHILE_S)
    require(run.leader() is None, "acknowledged entries are durable", "a member without the last write is elected")
    run.carry_out(run.disasters.recover)
    run.is_quiet = False
    run._await("leader", run.leader)
    (gap,) = run.leader().tree.jumps.gaps
    require(gap.last_kept >= stored_zxid, "bootstrap keeps the data", f"only zxid {gap.last_kept} is kept")


def _grow_by_command(run: Scenario) -> None:
    run.add(2)
    run.await_voters(1, 2)
    run.add(3)
    run.await_voters(1, 2, 3)


def _damage_after_growing(run: Scenario) -> None:
    """Damage the log of member 1, whose configuration file still lists only itself."""
    _grow_by_command(run)
    run.damage(run.machines[1], "repair")


def _damage_after_shrinking(run: Scenario) -> None:
    """Damage the log of the only voter left, whose configuration file still lists two more members."""
    run.remove(3)
    run.await_voters(1, 2)
    run.machines[3].end()
    run.remove(2)
    run.await_voters(1)
    run.machines[2].end()
    run.damage(run.machines[1], "damage at the only voter")


def _wiped_founder_lists_only_itself(run: Scenario) -> None:
    _grow_by_command(run)
    run.operator.empty(run.machines[1], {})
    run.machines[1].start()
    run.let_pass(2 * WHILE_S)


def _damage_at_one_of_two_voters(run: Scenario) -> None:
    """Damage the log of the leader while it has entries that the other voter lacks."""
    leader = run.elect(1)
    run.network.cut((1, 2), (2, 1))
    leader.run(partial(leader.replica.propose, [leader.application.leader.new_term()]))
    run.let_pass(0.1)
    leader.run(partial(leader.replica.propose, [leader.application.leader.new_term()]))
    run.let_pass(0.1)
    run.damage(leader, "repair")


def _growth_beside_a_rehearsal(run: Scenario) -> None:
    """The restore that was tried on a new machine has higher zxids than the real data."""
    run.carry_out(partial(run.disasters.grow, voters=3, rehearsal_on=2))


def _grow_unused(run: Scenario, procedure: Callable[[], Procedure]) -> None:
    run.disasters.backups.clear()
    run.carry_out(procedure)
    run._await("clients after the growth", lambda: all(each.is_idle for each in run.clients))
    require({each.sessions for each in run.clients} == {1}, "bootstrap keeps the data", "a growth ends sessions")
    run.is_quiet = False


def _unused_server_grows(run: Scenario) -> None:
    _grow_unused(run, partial(run.disasters.grow, voters=3))


def _unused_sole_member_grows(run: Scenario) -> None:
    _grow_unused(run, partial(run.operator.resize_by_files, dict.fromkeys((1, 2, 3), "voter")))


def _newest_backup_at_a_late_observer(run: Scenario) -> None:
    """The voter bootstraps from an older backup. The observer starts later with a newer one, and must not join."""
    run.back_up()
    older, newer = run.disasters.backups
    roles = {1: "voter", 2: "learner"}
    run.clusters.replace_by(Source("restore", zxid=older.zxid))
    for number, backup in (1, older), (2, newer):
        run.operator.empty(run.machine(number), roles)
        run.disasters.restore_on(run.machine(number), backup)
    run.machines[1].start()
    run._await("leader", run.leader)
    late = run.machines[2]
    late.has_rehearsed = True
    late.start()
    run.let_pass(WHILE_S)
    require(not late.has_joined, "bootstrap keeps the data", "the newest backup is set aside")


def _installed_members_lose_all_data(run: Scenario) -> None:
    """All disks are wiped, and no empty cluster may start, although the rebuilt member 1 alone would allow it."""
    for number, machine in run.machines.items():
        machine.is_installed = number != 1
        run.operator.empty(machine, dict.fromkeys(run.machines, "voter"))
    run.let_pass(WHILE_S)
    for machine in run.machines.values():
        machine.start()
    run.let_pass(2 * WHILE_S)
    has_entered = any(machine.has_joined for machine in run.machines.values())
    require(not has_entered, "bootstrap keeps the data", "installed members bootstrap an empty cluster")
    run.carry_out(partial(run.disasters.restore, voters=3))


def _rejoin(run: Scenario) -> None:
    run.elect(1)
    run.network.cut((3, 1), (1, 3), (3, 2), (2, 3))
    run.remove(3)
    run.await_voters(1, 2)
    run.add(3)
    run.reach("rejoin", run.network.heal)


def _rejoining_member_is_left_alone(run: Scenario) -> None:
    """The others lose their disks while a member rejoins. Neither its old state nor an empty one may take over."""
    _rejoin(run)
    for number in (1, 2):
        run.operator.empty(run.machines[number], run.operator.files[3])
        run.machines[number].start()
    run.let_pass(2 * WHILE_S)
    run.carry_out(run.disasters.restore)


def _five_by_files_and_back(run: Scenario) -> None:
    for voters in (5, 3):
        numbers = range(1, voters + 1)
        run.carry_out(partial(run.operator.resize_by_files, dict.fromkeys(numbers, "voter")))
        run.await_voters(*numbers)


def _older_backup_after_a_newer_one(run: Scenario) -> None:
    """Restore the newer backup to a standalone server, grow that into a cluster, then restore the older backup."""
    run.back_up()
    older, newer = run.disasters.backups
    for procedure in (
        partial(run.disasters.restore, 0, newer),
        run.disasters.grow,
        partial(run.disasters.restore, 3, older),
    ):
        run.carry_out(procedure)
        run.repeat("leader", run.operator.tidy, run.leader)
        run.let_pass(1.0)


def _majority_of_disks_is_lost(run: Scenario) -> None:
    for number in (1, 2):
        run.disasters.lose_disk(run.machines[number])


def _second_processes(run: Scenario) -> None:
    """Start a duplicate of the leader at another address, then one of a follower with that follower's configuration."""
    leader, copies = run.elect(1), run.features.copies
    term = leader.replica.term
    for number, has_own_address in (1, True), (2, False):
        copy = copies.copy_member(run.machines[number], has_own_address)
        run.let_pass(15.0, until=lambda: not copy.runs)  # noqa: B023
        require(copy.knows_it_is_a_copy, "a copy stops", f"the second process of member {number} does not")
    require(leader.leads and leader.replica.term == term, "copies stay apart", "a second process causes an election")


def _copied_cluster_beside_a_member_that_is_down(run: Scenario) -> None:
    run.elect(1)
    run.machines[3].end()
    run.features.copies.copy_cluster(is_cut_off=False)
    run.let_pass(WHILE_S)
    for copy in run.features.copies.machines[:2]:
        require(copy.knows_it_is_a_copy, "a copy stops", f"the copy of member {copy.number} does not")
    run.machines[3].start()
    run.features.copies.finish()


def _copied_cluster_is_reached_later(run: Scenario) -> None:
    """A partitioned copy of the cluster elects its own leader. It lacks member 3, the only original still running."""
    copies = run.features.copies
    copies.copy_cluster(is_cut_off=True)
    copies.machines[2].end()
    run.reach("copied cluster has a leader")
    for number in (1, 2):
        run.machines[number].end()
    copies.finish()


def _roll_back(run: Scenario, *numbers: int) -> None:
    """Member 1 leads, and these members lose a second of writes."""
    rollbacks, machines = run.features.rollbacks, [run.machines[number] for number in numbers]
    run.elect(1)
    for machine in machines:
        rollbacks.take_snapshot(machine)
    run.let_pass(1.0)
    rollbacks.roll_back_beside(run.machines[max(run.machines.keys() - numbers)], machines)
    rollbacks.await_roles()


def _rolled_back_follower(run: Scenario) -> None:
    _roll_back(run, 2)


def _rolled_back_leader_and_follower(run: Scenario) -> None:
    _roll_back(run, 1, 2)


def _rolled_back_followers(run: Scenario) -> None:
    _roll_back(run, 2, 3)


def _only_a_learner_has_the_writes(run: Scenario) -> None:
    """The only voter is rolled back, and has to wait for the operator."""
    rollbacks, (voter, learner) = run.features.rollbacks, run.machines.values()
    run.elect(1)
    run.reach("demotion", partial(run.operator.command, "demotion", add=[server_line(2, "learner")]))
    run.let_pass(1.0)
    rollbacks.take_snapshot(voter)
    run.let_pass(1.0)
    rollbacks.roll_back_beside(learner, [voter])
    run.let_pass(3 * WHILE_S)
    run.carry_out(partial(run.disasters.recover, learner))


def _new_addresses(run: Scenario) -> None:
    addresses = run.features.addresses
    for numbers in [2], [1, 2, 3]:
        run.carry_out(partial(addresses.move, numbers))
        run._await("new addresses in the membership", addresses.are_recorded)
        run.let_pass(1.0)


def _restart_behind_half_open_connections(run: Scenario) -> None:
    """Nothing resets the connections of the old process, and the quorum needs the new one."""
    run.elect(1)
    run.machines[3].end()
    run.features.blocked_streams.stall(run.network.links())
    run.machines[2].end(is_heard=False)
    run.machines[2].start()
    run.let_pass(GIVES_WAY_S)
    require(run.machines[2].peers.connected(1), "liveness", "a half-open connection keeps a restarted member out")
    index = run.machines[1].replica.last_index
    run._await("commit", lambda: run.machines[2].replica.applied_index > index)


#: With what each has to reach.
_SCRIPTS: list[tuple[Script, set[str]]] = [
    (Script(_wiped_member_meets_a_stranger, cuts=((2, 3), (3, 2))), {"back after a lost disk"}),
    (Script(_given_up_members_restart), {"recovery", "given-up member is back", "given-up member is told"}),
    (Script(_damage_after_growing, voters=1), {"resize by command", "repair"}),
    (Script(_damage_after_shrinking), {"damage at the only voter", "restore"}),
    (Script(_wiped_founder_lists_only_itself, voters=1), {"back after a lost disk"}),
    (Script(_damage_at_one_of_two_voters, voters=2), {"repair"}),
    (Script(_growth_beside_a_rehearsal, voters=0), {"standalone", "rehearsal", "growth"}),
    (Script(_unused_server_grows, voters=0, is_unused=True), {"standalone", "growth"}),
    (Script(_unused_sole_member_grows, voters=1, is_unused=True), {"growth"}),
    (Script(_newest_backup_at_a_late_observer, voters=1), {"restore"}),
    (Script(_installed_members_lose_all_data), {"restore"}),
    (Script(_rejoin), {"rejoin"}),
    (Script(_rejoining_member_is_left_alone), {"rejoin", "restore"}),
    (Script(_five_by_files_and_back), {"resize by files"}),
    (Script(_older_backup_after_a_newer_one), {"restore", "standalone", "growth"}),
    (Script(_majority_of_disks_is_lost), {"wipe", "lost quorum", "recovery"}),
    (Script(_second_processes), {"second process", "copy stops"}),
    (Script(_copied_cluster_beside_a_member_that_is_down), {"copied cluster", "copy stops"}),
    (Script(_copied_cluster_is_reached_later), {"copied cluster has a leader"}),
    (Script(_rolled_back_follower), {"rolled-back member rejoins"}),
    (Script(_rolled_back_leader_and_follower), {"rolled-back majority"}),
    (Script(_rolled_back_followers), {"rolled-back majority"}),
    (Script(_only_a_learner_has_the_writes, voters=2), {"rolled-back directory", "recovery"}),
    (Script(_all_logs_lose_their_end), {"accepted loss", "recovery"}),
    (Script(_new_addresses), {"member moved", "cluster moved"}),
    (Script(_restart_behind_half_open_connections), set()),
]
SCRIPTS = {script.steps.__name__.strip("_").replace("_", "-"): script for script, _ in _SCRIPTS}
REACHES = dict(zip(SCRIPTS, (reaches for _, reaches in _SCRIPTS), strict=True))


def run_scenario(name: str, seed: int, show: bool = False) -> Scenario:
    with tempfile.TemporaryDirectory(dir=quick_directory()) as directory:
        scenario = Scenario(name, seed, Path(directory), show)
        scenario.run()
        return scenario


if __name__ == "__main__":
    print(dict(run_scenario(sys.argv[1], int(sys.argv[2]) if sys.argv[2:] else 0, show=True).reached))
