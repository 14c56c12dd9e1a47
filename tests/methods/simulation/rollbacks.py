"""Rolls data directories back to older disk snapshots, as a hypervisor can. No write may be lost; no operator helps.

That is guaranteed only if a rolled-back member reaches a witness when it starts: a running member that knows the lost
entries to be committed. So the simulation keeps the member off while it has no witness, and kills it if all witnesses
are gone before it has heard from one.
"""

from __future__ import annotations

import random
import shutil
from collections.abc import Collection
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple

from tests.methods.simulation.clusters import Voter, end_of
from tests.methods.simulation.lost_data import has_role
from tests.methods.simulation.versions import LAST_RELEASED
from tests.methods.simulation.world import Process
from tests.zab_raft.core.simulated_member import Disk as Durable

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with rollbacks.
ODDS = 0.35
PAUSE_S = 0.5
WATCH_S = 0.05


def has_rollbacks(seed: int) -> bool:
    return random.Random(f"{seed} has rollbacks").random() < ODDS


class DiskSnapshot(NamedTuple):
    """A copy of a member's data directory at `path`, with its raft id, durable state and membership at that time."""

    path: Path
    voter: Voter
    durable: Durable
    members: frozenset[int]


class Rollbacks:
    """Takes disk snapshots of members, and rolls members back to them.

    During the random faults it rolls back one member at a time. Afterwards, it may roll back all except one voter.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} rollbacks")
        self._is_on = simulation.may_have_operations and has_rollbacks(simulation.seed)
        self._snapshots: dict[Machine, DiskSnapshot] = {}

    def start(self) -> None:
        if self._is_on:
            self._act_later()

    def _act_later(self) -> None:
        self._simulation.world.at(self._chance.expovariate(1 / PAUSE_S), "rollbacks", self._act)

    def _act(self) -> None:
        simulation, chance = self._simulation, self._chance
        if simulation.is_calm:
            return
        self._act_later()
        candidates, leader = self._candidates(), simulation.leader()
        if candidates and len(leader.replica.configuration.voters) >= 3 and chance.random() < 0.5:
            self.roll_back([chance.choice(candidates)])
        for machine in simulation.machines.values():
            if machine.is_rolled_back:
                machine.start()
            elif not self._has_snapshot(machine) or chance.random() < 0.1:
                self.take_snapshot(machine)

    def take_snapshot(self, machine: Machine) -> None:
        """Copy the directory of a running member, as a hypervisor does."""
        if has_role(machine) and machine is not self._simulation.disk_faults.victim:
            path, voter = machine.path.with_name(f"snapshot-{machine.number}"), machine.last_voter
            shutil.rmtree(path, ignore_errors=True)
            shutil.copytree(machine.path, path)
            durable = replace(voter.disk, entries=[*voter.disk.entries])
            self._snapshots[machine] = DiskSnapshot(
                path, voter, durable, frozenset(machine.replica.membership.by_number)
            )

    def _has_snapshot(self, machine: Machine) -> bool:
        return machine in self._snapshots and self._snapshots[machine].voter is machine.last_voter

    def _members(self) -> list[Machine]:
        return [self._simulation.machine(number) for number in self._simulation.operator.members()]

    def _candidates(self) -> list[Machine]:
        """The members with a snapshot that are not ahead of the leader's term, if all members have their data."""
        members, leader = self._members(), self._simulation.leader()
        if leader is None or self._simulation.operator.is_busy or not self._simulation.has_all_voters():
            return []
        if not all(each.has_its_data and each.level >= LAST_RELEASED for each in members):
            return []
        candidates = filter(self._has_snapshot, members)
        return [each for each in candidates if each.last_voter.disk.hard_state.term <= leader.replica.term]

    def roll_back(self, machines: Collection[Machine]) -> None:
        """Switch these machines off, put their snapshots in place, and start them."""
        simulation, numbers = self._simulation, {each.number for each in machines}
        if any(
            self._snapshots[each].members.union(simulation.operator.files[each.number]) <= numbers for each in machines
        ):
            return  # it would know of no member that could tell it
        simulation.world.note(f"{[each.number for each in machines]} are rolled back")
        simulation.reached["rolled-back directory"] += len(machines)
        simulation.reached["rolled-back majority"] += 2 * len(machines) > len(self._members())
        for machine in machines:
            machine.end(is_heard=self._chance.random() < 0.7)
            snapshot = self._snapshots.pop(machine)
            simulation.features.lost_data.forget(machine)
            shutil.rmtree(machine.path)
            snapshot.path.rename(machine.path)
            snapshot.voter.roll_back(snapshot.durable)
        for machine in machines:
            machine.start()

    def lets_start(self, machine: Machine) -> bool:
        return not machine.is_rolled_back or bool(self._witnesses(machine))

    def started(self, machine: Machine) -> None:
        if machine.is_rolled_back:
            self._watch(machine, machine.process, [each.process for each in self._witnesses(machine)])

    def _watch(self, machine: Machine, process: Process | None, at_start: list[Process | None]) -> None:
        if machine.process is not process or not machine.is_rolled_back:
            return
        links = [each for each in self._simulation.network.links() if each.other.process is process]
        if any(each.received_bytes for link in links if link.owner.process in at_start for each in link.connections):
            return
        if any(each.process in at_start for each in self._witnesses(machine)):
            self._simulation.world.at(WATCH_S, "witnesses", partial(self._watch, machine, process, at_start))
        else:
            machine.end()

    def _witnesses(self, machine: Machine) -> list[Machine]:
        network, lost = self._simulation.network, machine.last_voter.promised
        ways = {*network.cuts, *network.blocks}
        return [
            each
            for each in self._members()
            if _knows_committed(each, lost) and ways.isdisjoint({(each.host, machine.host), (machine.host, each.host)})
        ]

    def roll_back_beside(self, witness: Machine, machines: Collection[Machine]) -> None:
        """Roll these back as soon as the witness knows all their entries to be committed."""
        simulation = self._simulation
        simulation._await("witness", lambda: all(_knows_committed(witness, each.last_voter.disk) for each in machines))
        self.roll_back(machines)

    def await_roles(self) -> None:
        self._simulation._await("role for every member", self._have_roles)

    def _have_roles(self) -> bool:
        for machine in self._members():
            machine.start()  # as its supervisor would
        self._simulation.operator.replace_moved()
        return self._simulation.has_all_voters() and all(map(has_role, self._members()))

    def finish(self) -> None:
        """In a calm cluster with busy clients, roll back any number of members but one voter."""
        if not self._is_on or len(self._members()) < 2:
            return
        self.await_roles()
        for machine in self._members():
            if not self._has_snapshot(machine):
                self.take_snapshot(machine)
        self._simulation.let_pass(PAUSE_S)
        voters = [number for number, role in self._simulation.operator.members().items() if role == "voter"]
        witness = self._simulation.machine(self._chance.choice(voters))
        if others := [each for each in self._candidates() if each is not witness]:
            count = self._chance.choice((len(others), self._chance.randint(1, len(others))))
            self.roll_back_beside(witness, self._chance.sample(others, count))
            self.await_roles()


def _knows_committed(machine: Machine, disk: Durable) -> bool:
    """Whether this member runs, and has committed up to the end of that log, in that disk's term or a later one."""
    if not machine.is_in_cluster or machine.process.is_paused or machine.is_stopping or machine.level < LAST_RELEASED:
        return False
    log = machine.last_voter.alive.raft.log
    term = log.term(log.committed) or 0
    return term >= disk.hard_state.term and (term, log.committed) >= end_of(disk)
