"""Moves one member, or all members, to new peer addresses as the manual describes. They keep their data directories."""

from __future__ import annotations

import itertools
import random
from typing import TYPE_CHECKING

from tests.methods.simulation.config import FIRST_SITE, peer_address
from tests.methods.simulation.proxies import FIRST_PROXY

if TYPE_CHECKING:
    from tests.methods.simulation.operator import Procedure
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with changes of address.
ODDS = 0.25
PAUSE_S = 2.5


def has_new_addresses(seed: int) -> bool:
    return random.Random(f"{seed} new addresses").random() < ODDS


class Addresses:
    """Tracks each member's peer address and, in some runs, moves members at random times. No address is used twice.

    A member's `site` is the last part of its IP address.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} addresses")
        #: By member number: where it is, and where all files list it from their member's next start.
        self.sites = dict.fromkeys(range(1, FIRST_PROXY), FIRST_SITE)
        for number in self.sites:
            simulation.network.assign(self.of(number), number)
        self._free_sites = itertools.count(FIRST_SITE + 1)

    def of(self, number: int) -> str:
        return peer_address(number, self.sites[number])

    def start(self) -> None:
        if self._simulation.may_have_operations and has_new_addresses(self._simulation.seed):
            self._move_later()

    def _move_later(self) -> None:
        self._simulation.world.at(self._chance.expovariate(1 / PAUSE_S), "new addresses", self._move_some)

    def _move_some(self) -> None:
        operator = self._simulation.operator
        if self._simulation.is_calm:
            return
        self._move_later()
        if members := sorted(operator.members()):
            operator.follow(lambda: self.move(self._chance.choice((members, [self._chance.choice(members)]))))

    def move(self, numbers: list[int]) -> Procedure:
        """Stop these members, edit all configuration files, start them at new addresses, and restart the others."""
        simulation, chance, site = self._simulation, self._chance, next(self._free_sites)
        members = simulation.operator.members()
        others = sorted(members.keys() - numbers)
        simulation.world.note(f"{numbers} move to site {site}")
        simulation.reached["member moved" if others else "cluster moved"] += 1
        simulation.operator.expect_change_by_files()
        for number in members:
            simulation.operator.edit(number, members)
        for number in numbers:
            simulation.machine(number).end(is_heard=chance.random() < 0.7)
            self.sites[number] = site
            simulation.network.assign(self.of(number), number)
        for number in chance.sample(numbers, len(numbers)):
            yield chance.uniform(0.0, 0.3)
            simulation.machine(number).start()
        for number in chance.sample(others, len(others)):
            yield chance.uniform(0.0, 0.5)
            yield from simulation.machine(number).restart()

    def relocate(self, number: int) -> None:
        """Give a stopped machine a new address. Each other member's file lists it from that member's next start."""
        self._simulation.operator.expect_change_by_files()
        self.sites[number] = next(self._free_sites)
        self._simulation.network.assign(self.of(number), number)

    def are_recorded(self) -> bool:
        """Return whether the leader's membership has every member's current address."""
        leader = self._simulation.leader()
        members = leader.replica.membership.by_number if leader else {}
        return bool(members) and all(each.peer == self.of(number) for number, each in members.items())
