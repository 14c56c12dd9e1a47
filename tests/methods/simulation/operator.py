"""The simulated operator: resizes the cluster, takes backups, loses disks, and repairs the damage as the manual says.

All of this happens during the random faults. After those, members must heal by themselves: `tidy` steps in only where
the manual says that a person is needed.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

from tests.methods.simulation.clusters import Cluster
from tests.methods.simulation.config import server_line
from tests.methods.simulation.disasters import Disasters
from tests.methods.simulation.machine import Machine
from tests.methods.simulation.reference import Step
from znoded.common.feature_level import Level
from znoded.member import file_membership
from znoded.member.membership import configured_membership
from znoded.member.operator_changes import ChangeFailed
from znoded.tree.commands import Command
from znoded.tree.reconfig import BY_FILES
from znoded.tree.tree import Tree
from znoded.zab_raft.membership.file_changes import differences
from znoded.zab_raft.membership.members import Membership
from znoded.zab_raft.membership.server_lines import Role
from znoded.zab_raft.peers.identity import is_successor

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of seeds in which the operator does more than `reconfig`, and the share of those that begin standalone.
OPERATION_ODDS = 0.45
STANDALONE_ODDS = 0.25
#: Machines have numbers up to this.
MACHINES = 5
#: So long a member or proxy gets to come back by itself in a calm cluster.
TIMEOUT_S = 1.0
#: The same for a leader.
LEADER_TIMEOUT_S = 2.5
#: Edited files take effect within this time: a member compares its file, then reports it, and the leader decides.
FILES_S = 3 * file_membership.TICK_S + 0.3

#: The members in a configuration file, by number: "voter" or "learner". A standalone server's has none.
Roles = dict[int, str]
#: It yields how long to wait before its next step.
Procedure = Iterator[float]


def has_operations(seed: int) -> bool:
    return random.Random(f"{seed} operations").random() < OPERATION_ODDS


class Operator:
    """Keeps the members' configuration files, changes the membership, and starts the procedures of `Disasters`.

    A procedure is a generator that yields the seconds to wait before its next step. One runs at a time, and single
    commands may run beside it. Unless `is_wanted`, the operator starts no random operations of its own.
    """

    def __init__(self, simulation: Simulation, is_wanted: bool) -> None:
        self._simulation = simulation
        self._world = simulation.world
        self.chance = chance = random.Random(f"{simulation.seed} operator")
        self.is_wanted = is_wanted
        self.begins_standalone = is_wanted and chance.random() < STANDALONE_ODDS
        self.allows_reconfig = not is_wanted or chance.random() < 0.4
        self.disasters = disasters = Disasters(simulation, self)
        self._pause_s = chance.choice((0.3, 0.6))
        self._weights: dict[Callable[[], object], int] = {
            disasters.back_up: 1,
            partial(self.follow, disasters.restore): chance.choice((0, 0, 1)),
            partial(self.follow, disasters.recover): chance.choice((0, 0, 1)),
            disasters.lose_disk: (wipes := chance.choice((0, 1, 2))),
            self.replace_one: wipes,
            self.resize_by_command: chance.choice((0, 2, 5)),
            partial(self.follow, self.resize_by_files): chance.choice((0, 2, 2)),
        }
        self.files: dict[int, Roles] = {}
        self._procedure: Procedure | None = None
        self._commands: list[tuple[Machine, object]] = []
        self._has_edited = False
        #: Machines that stay off, as they are no members.
        self._removed: set[int] = set()
        #: Since when each member or proxy has been missing from a calm cluster.
        self._missing_s: dict[int, float] = {}
        self._led_s = self._replaced_s = 0.0
        self._settled: tuple[object, float] = (None, 0.0)

    def _applied(self, _tree: Tree, step: Step) -> None:
        is_by_files = step.op == Command.DECIDED_RECONFIG and BY_FILES[1] in step.command
        self._simulation.reached["resize by files"] += is_by_files and not step.result[3]

    def start(self) -> None:
        if self.is_wanted:
            self.disasters.back_up()
            self._act_later()

    def _act_later(self) -> None:
        self._world.at(self.chance.expovariate(1 / self._pause_s), "the operator", self._act)

    def _act(self) -> None:
        if not self._simulation.is_calm:
            if self.chance.random() < 0.2:
                self.follow(self.disasters.grow)
            self.chance.choices(list(self._weights), list(self._weights.values()))[0]()
            self._act_later()

    def follow(self, procedure: Callable[[], Procedure]) -> None:
        """Begin it, unless another one is under way."""
        if self._procedure is None:
            self._procedure = procedure()
            self._next_step()

    def _next_step(self) -> None:
        assert self._procedure is not None
        delay_s = next(self._procedure, None)
        if delay_s is None:
            self._procedure = None
        else:
            self._world.at(delay_s, "the operator goes on", self._next_step)

    @property
    def is_busy(self) -> bool:
        return self._procedure is not None

    # ---- files and machines

    def members(self) -> Roles:
        """The newest membership that any member has applied; empty while there is no cluster of members."""
        reference = self._simulation.reference
        if self._simulation.clusters.current is None or not reference.last:
            return {}
        encoded = reference.state(reference.last).membership
        membership = Membership.decode(encoded) if encoded else Membership()
        return {
            number: "voter" if each.role is Role.VOTER else "learner" for number, each in membership.by_number.items()
        }

    def voters_with_data(self) -> set[int]:
        """Empty members do not bootstrap a cluster as long as their files list one of these as a voter."""
        simulation = self._simulation
        voters = [simulation.machine(number) for number, role in self.members().items() if role == "voter"]
        cluster = simulation.clusters.current
        return {each.number for each in voters if each.cluster is cluster and each.last_voter.applied_index}

    def edit(self, number: int, roles: Roles) -> None:
        """List these members in the machine's configuration file. That takes effect at its next start."""
        self.files[number] = dict(roles)

    def empty(self, machine: Machine, roles: Roles) -> None:
        """Wipe the machine, and list these members in its file, and itself."""
        machine.end()
        machine.wipe()
        self.edit(machine.number, {machine.number: "voter", **roles})

    def _prepare_newcomer(self, number: int, members: Roles) -> Machine:
        """A machine that left is wiped, or keeps its directory. An empty one may get a backup."""
        machine = self._simulation.machine(number)
        is_former = machine.cluster is not None and not machine.cluster.is_given_up
        if not is_former or not self.is_wanted or self.chance.random() < 0.5:
            self.empty(machine, members)
            self.disasters.maybe_leave_backup_on(machine)
        return machine

    def _free_numbers(self) -> list[int]:
        """Return the numbers of the machines that are safe to wipe and add as new members.

        That excludes a member that any member knows of, even if the leader does not yet, and the outgoing voters of a
        joint configuration, which are needed until it has ended.
        """
        simulation = self._simulation
        entered = [each for each in simulation.machines.values() if each.is_in_cluster]
        known = {number for machine in entered for number in machine.replica.membership.by_number}
        outgoing = {raft_id for machine in entered for raft_id in machine.replica.configuration.outgoing}
        known |= {each.number for each in simulation.machines.values() if each.last_voter.id in outgoing}
        max_number = MACHINES if self.is_wanted else simulation.trouble.members + 2
        return [number for number in range(1, max_number + 1) if number not in known and number not in self.members()]

    # ---- resizing

    def resize_by_reconfig(self) -> None:
        if change := self._prepare_change():
            self._simulation.reached["reconfig"] += 1
            joining, leaving = (",".join(map(str, each)).encode() or None for each in change)
            self._simulation.admin.ask_reconfig(joining, leaving)

    def resize_by_command(self) -> None:
        if change := self._prepare_change():
            self.command("resize by command", add=change[0], remove=change[1])

    def _prepare_change(self) -> tuple[list[str], list[int]] | None:
        """The server lines that are new or changed, and the numbers that leave. The new machines are started."""
        members = self.members()
        if not members or self._simulation.leader() is None:
            return None
        wish = self._drawn_wish(members, max_leaving=self.chance.choice((0, 1, len(members) - 1)))
        for number in sorted(wish.keys() - members.keys()):
            self._prepare_newcomer(number, members).start()
        sites = self._simulation.features.addresses.sites
        lines = [server_line(each, role, sites[each]) for each, role in wish.items() if members.get(each) != role]
        leaving = sorted(members.keys() - wish.keys())
        self._simulation.reached["change of several members"] += len(lines) + len(leaving) > 1
        return (lines, leaving) if lines or leaving else None

    def replace_one(self) -> None:
        if emptied := [number for number in self.members() if self._simulation.machine(number).has_lost_disk]:
            self.command("replacement", replace=[self.chance.choice(emptied)])

    def command(self, what: str, **lists: list[int] | list[str]) -> None:
        """`znoded members`, at any member. It may be refused, or never answered."""
        serving = [each for each in self._simulation.machines.values() if each.serves and each.is_in_cluster]
        if not serving:
            return
        machine = self.chance.choice(serving)
        command = machine, machine.process
        self._commands.append(command)
        self._world.note(f"znoded members at {machine.number}: {lists}")

        def ended(result: object) -> None:
            self._commands.remove(command)
            if not isinstance(result, Failure):
                self._simulation.reached[what] += 1
            elif result.check(ChangeFailed):
                self._world.note(f"znoded members fails: {result.getErrorMessage()}")
            else:
                self._world.fault = result.getTraceback()

        change = machine.changes.by_token(**{"add": [], "remove": [], "replace": [], **lists})
        machine.run(lambda: Deferred.fromCoroutine(change).addBoth(ended))

    def resize_by_files(self, wish: Roles | None = None) -> Procedure:
        """Edit all files, start the new members, and restart the others one at a time."""
        members = self.members()
        if not members or self.allows_reconfig:
            return
        wish = wish or self._drawn_wish(members, max_leaving=len(members) // 2)
        self._world.note(f"the files are edited: {wish}")
        self.expect_change_by_files()
        for number in wish.keys() - members.keys():
            self._prepare_newcomer(number, wish).start()
        for number in wish:
            self.edit(number, wish)
        for number in self.chance.sample(sorted(wish), len(wish)):
            if number in members:
                yield from self._simulation.machine(number).restart()
                yield self.chance.uniform(0.0, 0.5)

    def expect_change_by_files(self) -> None:
        """Have `is_done` wait until edited files are applied."""
        if not self._has_edited:
            self._simulation.reference.observers.append(self._applied)
        self._has_edited = True

    def _drawn_wish(self, members: Roles, max_leaving: int) -> Roles:
        chance, free = self.chance, self._free_numbers()
        leaving = chance.sample(sorted(members), chance.randint(0, max_leaving))
        wish = {number: role for number, role in members.items() if number not in leaving}
        for number in chance.sample(free, min(len(free), chance.randint(not leaving, 2))):
            wish[number] = chance.choice(("voter", "voter", "learner"))
        if wish and chance.random() < 0.2:
            wish[chance.choice(sorted(wish))] = chance.choice(("voter", "learner"))
        return wish if any(wish[number] == "voter" for number in self.voters_with_data() if number in wish) else members

    # ---- when the trouble has ended

    def tidy(self) -> None:
        """Members that exit are started again, as by a supervisor. Removed ones are switched off, for good."""
        simulation, now_s = self._simulation, self._world.now_s
        leader = simulation.leader()
        if self.is_busy or not self._led_s:
            self._led_s = now_s
        elif leader is not None and not leader.replica.configuration.joint:
            self._led_s = now_s
            self._tidy_members(leader)
        elif now_s - self._led_s > LEADER_TIMEOUT_S:
            self._led_s = now_s
            self.follow(self.disasters.get_over_lost_quorum)
        if not self.is_busy:
            self._removed -= self.members().keys()
            for machine in simulation.machines.values():
                if machine.number not in self._removed:
                    machine.start()

    def start_late_members(self) -> None:
        """Start the machines that `tidy` switched off while the change that adds them was still under way."""
        for number in sorted(self._removed & self.members().keys()):
            self._removed.remove(number)
            self._simulation.machine(number).start()

    def _tidy_members(self, leader: Machine) -> None:
        membership = leader.replica.membership
        numbers = set(membership.by_number) or {leader.number}
        for machine in self._simulation.machines.values():
            if machine.number not in numbers | self.members().keys():
                machine.end()
                self._removed.add(machine.number)
                continue
            is_in = machine is leader or (machine.is_in_cluster and machine.last_voter.id in membership.members)
            is_overdue = self._is_overdue(machine.number, is_in)
            if is_overdue and self._cannot_know_better(machine):
                self._simulation.reached["emptied by the operator"] += 1
                self.empty(machine, self.members())
            elif is_overdue and self._has_missed_move(machine, leader):
                machine.end()  # it starts again with the new addresses
        self.replace_moved()
        for host in self._simulation.proxies.hosts.values():
            if self._is_overdue(host.number, self._simulation.proxies.can_follow(host, numbers)):
                host.upstreams = sorted(numbers)
                host.end()

    def _has_missed_move(self, machine: Machine, leader: Machine) -> bool:
        """It became a member while all others moved, so that neither side's file has the other's address."""
        addresses = self._simulation.features.addresses
        if not machine.runs or addresses.of(machine.number) not in leader.replica.placement.avoided:
            return False
        listed = machine.member.config.cluster.members
        return all(listed[each].peer != addresses.of(each) for each in listed if each != machine.number)

    def replace_moved(self) -> None:
        """Replace a member without data whose new address the membership lacks, where the leader does not do that."""
        leader, addresses = self._simulation.leader(), self._simulation.features.addresses
        if leader is None or self._world.now_s - self._replaced_s < TIMEOUT_S:
            return
        self._replaced_s = self._world.now_s
        for number, role in self.members().items():
            machine, recorded = self._simulation.machine(number), leader.replica.membership.by_number.get(number)
            has_moved = recorded is not None and recorded.peer != addresses.of(number)
            lacks_data = machine.cluster is None or machine.is_former_member or machine.has_lost_log
            if has_moved and lacks_data and not self._is_left_to(leader, machine):
                line = server_line(number, role, addresses.sites[number])
                self.command("replacement at a new address", replace=[number], add=[line])

    def _is_left_to(self, leader: Machine, machine: Machine) -> bool:
        """Whether the machine is empty, and its file differs from the membership only in its own line."""
        entering = machine.runs and machine.replica.waits_for_peers and machine.peers._joiner
        if not entering or entering.table.has_data or entering.table.has_old_files or leader.tree.level < Level.SAFETY:
            return False
        file = configured_membership(machine.member.config).by_number
        return differences(file, leader.replica.membership.by_number) == [machine.number]

    def _is_overdue(self, number: int, is_in: bool) -> bool:
        now_s = self._world.now_s
        is_overdue = not is_in and now_s - self._missing_s.setdefault(number, now_s) > TIMEOUT_S
        if is_in or is_overdue:
            self._missing_s.pop(number, None)
        return is_overdue

    def _cannot_know_better(self, machine: Machine) -> bool:
        """Return whether this member cannot rejoin until the operator wipes it.

        Only these members need an operator. docs/internals/simulation-limits.md names each case.
        """
        cluster, current = machine.cluster, self._simulation.clusters.current
        assert current is not None
        if cluster is None:  # a backup at a member that missed the bootstrap may be newer than the cluster's data
            return machine.has_rehearsed and not any(
                each.number == machine.number and each.incarnation
                for each in self._simulation.leader().replica.members()
            )
        is_foreign = cluster is not current and not is_successor(bytes.fromhex(current.id), bytes.fromhex(cluster.id))
        return is_foreign or machine.is_broken or (cluster is not current and self._had_removed_survivor(cluster))

    def _had_removed_survivor(self, given_up: Cluster) -> bool:
        """A removed member cannot give up the cluster that it has left: that may be alive, and has newer data."""
        survivors = self._simulation.clusters.current.configurations_since(0)[0].voters
        return any(latest.has_left(each) for latest in given_up.configurations_since(1 << 62) for each in survivors)

    @property
    def is_done(self) -> bool:
        """No change of the members is still to come. Only asked while there is a leader."""
        leader, now_s = self._simulation.leader(), self._world.now_s
        assert leader is not None
        if self.is_busy or self._missing_s.keys() - self._removed:
            return False
        if any(machine.process is process for machine, process in self._commands):
            return False
        if not self._has_edited:
            return True
        processes = [machine.process for machine in self._simulation.machines.values()]
        state = leader.replica.term, leader.tree.config_version, processes
        if state != self._settled[0] or leader.is_applying_files:
            self._settled = state, now_s
        return now_s - self._settled[1] > FILES_S
