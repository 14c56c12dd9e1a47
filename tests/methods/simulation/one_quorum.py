"""Checks liveness while only one quorum is healthy: all other members stay broken, and no operator helps.

- quorum makes progress: each member of that quorum is ready, and a client that uses only that member can write and read
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from tests.methods.simulation.blocked_streams import MAX_FRAME_BYTES
from tests.methods.simulation.readiness import Probes
from tests.methods.simulation.sick_members import SICKNESSES, TimedClient

if TYPE_CHECKING:
    from tests.methods.simulation.machine import Machine
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with this check.
ODDS = 0.6


class OneQuorum:
    """In some runs, picks a random quorum, gives every other member a lasting fault, and waits for progress."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self._chance = random.Random(f"{simulation.seed} one quorum")
        self._healthy: list[Machine] = []

    def check(self) -> bool:
        """Run the check after the random faults. Return True if it ran: the caller must then end its faults."""
        simulation = self._simulation
        if self._chance.random() >= ODDS or simulation.operator.is_busy or not self._choose():
            return False
        others = [each for each in simulation.machines.values() if each not in self._healthy]
        simulation.world.note(f"only {[each.number for each in self._healthy]} are healthy")
        for machine in others:
            self._break(machine)
        probes = Probes(simulation)
        clients = {each: TimedClient(simulation, each, stays=True) for each in self._healthy}
        simulation._await(
            "progress of one quorum", lambda: not self._is_quorum() or self._has_progressed(probes, clients)
        )
        for client in clients.values():
            client.close()
        simulation.reached["progress beside broken members"] += bool(others) and self._is_quorum()
        return True

    def _choose(self) -> bool:
        """Add random members until they are a quorum; False if they never are. Skip one that may have corrupt data."""
        machines = self._simulation.machines.values()
        whole = [each for each in machines if each.has_its_data and each is not self._simulation.disk_faults.victim]
        for machine in self._chance.sample(whole, len(whole)):
            self._healthy.append(machine)
            if self._is_quorum():
                return True
        return False

    def _is_quorum(self) -> bool:
        """Return whether the chosen members are a quorum of each configuration from the newest one they applied.

        A membership change in progress may make this false later.
        """
        cluster = self._simulation.clusters.current
        applied_index = max(each.last_voter.applied_index for each in self._healthy)
        if cluster is None or not applied_index:
            return False
        ids = {each.last_voter.id for each in self._healthy}
        halves = [half for each in cluster.configurations_since(applied_index) for half in (each.voters, each.outgoing)]
        return all(2 * len(half & ids) > len(half) for half in halves if half)

    def _break(self, machine: Machine) -> None:
        simulation, number = self._simulation, machine.number
        network, disks = simulation.network, simulation.disk_faults
        outbound = [(number, other) for other in simulation.machines if other != number]
        inbound = [(other, number) for _, other in outbound]
        faults: dict[str, Callable[[], object]] = {
            "is off": partial(machine.end, is_heard=False),
            "is paused": lambda: machine.runs and machine.pause(),
            "has a full disk": partial(disks.fill, machine),
            "is cut off": partial(network.cut, *outbound, *inbound),
            "is not heard": partial(network.block, outbound, 0),
            "hears nobody": partial(network.block, inbound, 0),
            "loses large frames": partial(network.block, outbound, MAX_FRAME_BYTES[0]),
        } | {f"is sick ({each})": partial(simulation.features.sick.sicken, machine, each) for each in SICKNESSES}
        name = self._chance.choice(list(faults))
        simulation.world.note(f"{number} {name} from now on")
        faults[name]()

    def _has_progressed(self, probes: Probes, clients: dict[Machine, TimedClient]) -> bool:
        members = [each for each in self._healthy if not each.is_former_member]  # a change under way may remove one
        for machine in members:
            machine.start()  # as its supervisor would
        return all(clients[each].has_written_and_read for each in members) and probes.all_ready(members)
