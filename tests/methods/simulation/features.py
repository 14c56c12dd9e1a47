"""Collects a run's workloads, faults and checks beyond plain reads and writes, such as tenants, copies and rollbacks.

Each of these parts draws its faults from its own random generator, derived from the seed, so that it does not use up
the random numbers of the others.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from tests.methods.simulation.addresses import Addresses
from tests.methods.simulation.api_holders import ApiHolders
from tests.methods.simulation.backpressure import Backpressure
from tests.methods.simulation.blocked_streams import BlockedStreams
from tests.methods.simulation.catch_up import CatchUp
from tests.methods.simulation.config import at_sites
from tests.methods.simulation.connected import ConnectedWitness, IdleHolder
from tests.methods.simulation.copies import Copies
from tests.methods.simulation.handshakes import Handshakes
from tests.methods.simulation.lost_data import LostData
from tests.methods.simulation.memory import Memory
from tests.methods.simulation.moves import Moves
from tests.methods.simulation.outages import Outages
from tests.methods.simulation.rollbacks import Rollbacks
from tests.methods.simulation.rules import Rules
from tests.methods.simulation.settings import Settings
from tests.methods.simulation.sick_members import SickMembers
from tests.methods.simulation.tenants import Tenant
from znoded.config import Config

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: Above the numbers of the busy clients.
IDLE_HOLDERS = (7, 8)


class Features:
    """Creates a run's further workloads, faults and checks, and tells them of each stage of the run.

    The stages are `start`, `end_trouble` when the random faults end, and `finish` once the cluster has a leader again.
    """

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        self.idle_holders: list[IdleHolder] = []
        self.connected = ConnectedWitness(simulation)
        self.blocked_streams = BlockedStreams(simulation)
        self.handshakes = Handshakes(simulation)
        self.lost_data = LostData(simulation)
        self.addresses = Addresses(simulation)
        self.copies = Copies(simulation)
        self.rollbacks = Rollbacks(simulation)
        self.catch_up = CatchUp(simulation)
        self.backpressure = Backpressure(simulation)
        self.api = ApiHolders(simulation)
        self.settings = Settings(simulation, simulation.settings_may_differ)
        self.memory = Memory(simulation)
        self.sick = SickMembers(simulation)
        self.rules = Rules(simulation)
        self.tenant = Tenant(simulation, self.rules, simulation.may_have_tenant)
        self.moves = Moves(simulation, self.rules, self.tenant.exists)
        simulation.reference.observers += (
            each.applied for each in (self.rules, self.moves, self.settings, self.memory, self.connected)
        )

    def configured(self, number: int, config: Config) -> Config:
        """The configuration with which this member would start now."""
        return self.settings.of(number, at_sites(config, self.addresses.sites))

    def start(self) -> None:
        """Start the parts' workloads and faults. Called once the ordinary clients have started."""
        self.idle_holders = [IdleHolder(self._simulation, number) for number in IDLE_HOLDERS]
        faults = self.blocked_streams, self.catch_up, self.lost_data, self.backpressure
        faults += self.addresses, self.copies, self.rollbacks, self.handshakes
        for part in (*self.idle_holders, self.api, self.settings, self.memory, self.moves, *faults):
            part.start()

    def history_lost(self) -> None:
        """The cluster goes on from an earlier state, as after a restore."""
        self.connected.forget()
        self.api.restart()
        self.rules.forget()
        self.memory.forget()
        self.moves.give_up()

    def end_trouble(self) -> None:
        self.blocked_streams.end_trouble()
        self.catch_up.mend()
        self.sick.mend()

    def finish(self) -> None:
        """After the random faults, let the parts complete their work and run their final tests."""
        self.lost_data.check()
        self.copies.finish()
        self.rollbacks.finish()
        self.memory.finish()
        self.moves.finish()
        self.sick.await_preferred_leader()
        self.blocked_streams.finish()
        Outages(self._simulation).finish()
