"""Gives members little memory for the tree, changes it while they run, and checks the sizes that the log records.

The voters' memory sizes are replicated through the log, and limit the size of the tree. `rules.py` checks each write
against that limit. This module checks:

- logged memory was reported: a voter's logged size is one that it has reported. The size stays logged while the member
  is a voter, whichever member leads, unless the tree is too large for it
- logged memory is current: after the faults, every member has the voters' current sizes and no others. Only a minority
  of voters that the tree nearly fills may be left out
- more memory lifts the limit: when the voters get more memory, the tree can grow again
"""

from __future__ import annotations

import random
from collections import defaultdict
from typing import TYPE_CHECKING

from tests.methods.simulation.reference import Step
from tests.methods.simulation.settings import has_own_settings
from tests.zab_raft.core.history import require
from znoded.tree import memory
from znoded.tree.commands import Command
from znoded.tree.tree import Tree
from znoded.zab_raft.membership.members import Membership

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: Of the runs in which the members' settings differ.
ODDS = 0.5
CHANGE_EVERY_S = 1.0
TINY, PLENTY = 100, 1 << 30
#: 0 is a member that has the limit switched off.
CAPACITIES = (0, 6_000, 9_000, 14_000, PLENTY, PLENTY)


def has_little_memory(seed: int) -> bool:
    return has_own_settings(seed) and random.Random(f"{seed} little memory").random() < ODDS


class Memory:
    """Draws and changes the memory size that each member reports for the tree, and checks the logged sizes."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} memory")
        self.is_limited = simulation.settings_may_differ and has_little_memory(simulation.seed)
        self._capacities: dict[int, int] = {}
        self._reported: defaultdict[int, set[int]] = defaultdict(set)
        self._logged: dict[int, int] = {}
        self._estimate = self._largest_estimate = 0
        #: The limit that the tree was last found within one znode of.
        self._full_at: int | None = None
        self.has_plenty = False

    def capacity_of(self, number: int) -> int:
        if number not in self._capacities:
            self._capacities[number] = PLENTY if self.has_plenty else self._chance.choice(CAPACITIES)
        self._reported[number].add(self._capacities[number])
        return self._capacities[number]

    def shrink(self, number: int) -> None:
        """The member is too small for any tree."""
        self._capacities[number] = TINY

    def unshrink(self) -> None:
        self._capacities = {number: size for number, size in self._capacities.items() if size != TINY}

    def start(self) -> None:
        if self.is_limited:
            self._simulation.world.at(self._chance.expovariate(1 / CHANGE_EVERY_S), "memory", self._change)

    def _change(self) -> None:
        if not self._simulation.is_calm:
            self._capacities.pop(self._chance.choice(list(self._simulation.machines)), None)
            self.start()

    def forget(self) -> None:
        """Forget the logged sizes: a new cluster does not continue from the state after the last command."""
        self._logged, self._full_at = {}, None

    def applied(self, tree: Tree, step: Step) -> None:
        logged, estimate = tree.voter_memory, memory.estimate(tree)
        self._largest_estimate = max(self._largest_estimate, estimate)
        for number, capacity_bytes in logged.items():
            require(
                capacity_bytes in self._reported[number],
                "logged memory was reported",
                f"member {number} never had {capacity_bytes} bytes",
            )
        membership = Membership.decode(tree.membership) if tree.membership and self._logged != logged else Membership()
        for number in self._logged.keys() - logged.keys():
            is_voter = membership.raft_id(number) in membership.voters
            require(
                step.op == Command.SET_MEMORY,
                "logged memory was reported",
                f"the memory of member {number} is lost at zxid {tree.zxid}",
            )
            require(
                not is_voter or min(self._reported[number]) < self._largest_estimate,
                "logged memory was reported",
                f"voter {number} loses its memory limit",
            )
            self._simulation.reached["memory limit ends with its voter"] += not is_voter
        if estimate + memory.ZNODE_BYTES > tree.memory_limit_bytes:
            self._full_at = tree.memory_limit_bytes
        elif self._full_at is not None and estimate > max(self._full_at, self._estimate):
            self._simulation.reached["growth resumes with more memory"] += 1
            self._full_at = None
        self._logged, self._estimate = logged, estimate

    def finish(self) -> None:
        if not self.is_limited:
            return
        simulation = self._simulation
        simulation._await("memory of the voters in the log", self._is_logged)
        self.has_plenty = True
        self._capacities.clear()
        simulation._await(
            "more memory in the log", self._is_logged
        )  # from here on, the check of size limits allows no refusal for it

    def _is_logged(self) -> bool:
        simulation = self._simulation
        if not simulation._has_leader():
            return False
        leader = simulation.leader()
        membership = leader.replica.membership
        voters = [membership.members[each].number for each in membership.voters] or [leader.number]
        wanted = {number: self.capacity_of(number) for number in voters if self.capacity_of(number)}
        left_out = wanted.keys() - leader.tree.voter_memory.keys()
        if 2 * len(left_out) < len(voters):
            least_bytes = memory.estimate(leader.tree) / 0.9
            wanted = {number: size for number, size in wanted.items() if number not in left_out or size >= least_bytes}
        return all(each.tree.voter_memory == wanted for each in simulation.machines.values() if each.is_in_cluster)
