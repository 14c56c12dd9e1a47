"""A simulated cluster without random faults, for tests that inject their own."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import replace

from tests.methods.simulation import calls
from tests.methods.simulation.connected import IdleHolder
from tests.methods.simulation.proxies import has_proxies
from tests.methods.simulation.simulation import Simulation
from tests.methods.simulation.trouble import Trouble

SEED = next(filter(has_proxies, itertools.count()))

PLACES: dict[str, Callable[[Simulation, int], bool]] = {
    "leader": lambda simulation, number: simulation.proxies.server(number) is simulation.leader(),
    "follower": lambda simulation, number: number in simulation.machines and not simulation.machines[number].leads,
    "proxy": lambda simulation, number: number in simulation.proxies.hosts,
}


class Calm(Simulation):
    """Three voters, two clients and proxies, with no random faults. Call `begin` to start them.

    There are proxies only if the seed has them, as `SEED` does.
    """

    may_have_operations = may_have_tenant = settings_may_differ = False

    def _drawn_trouble(self) -> Trouble:
        drawn = Trouble.drawn(self.chance)
        return replace(drawn, members=3, learners=0, clients=2, think_s=0.06, write_s=0.001, skew=1.0)

    def begin(self) -> None:
        self.is_calm = True
        self.versions.finish()
        for machine in self.machines.values():
            machine.start()
        self._await("leader", self._has_leader)
        self.proxies.start()
        for client in self.clients:
            client.start()

    def holder_at(self, place: str, is_serializable: bool = False) -> IdleHolder:
        holder = IdleHolder(self, 7)
        holder.timeout_ms, holder.is_serializable = 1500, is_serializable
        holder.start()
        self._await("holder", lambda: holder.is_idle)
        while not PLACES[place](self, holder.line.machine_number):
            holder.leave()
            self._await("holder", lambda: holder.is_idle)
        return holder

    def silence(self, place: str, obstacle: str, is_serializable: bool) -> None:
        self.begin()
        holder = self.holder_at(place, is_serializable)
        holder._ask(calls.add_watch(b"/", calls.WatchKind.RECURSIVE))  # events are signs of life to a client
        self.let_pass(0.5)
        line = holder.line
        self.features.blocked_streams.silence(holder, obstacle)
        self._await("holder", lambda: holder.is_idle)
        self.has_lost_connection = holder.line is not line


class Alone(Calm):
    """A `Calm` cluster with a single voter."""

    def _drawn_trouble(self) -> Trouble:
        return replace(super()._drawn_trouble(), members=1)


class Standalone(Alone):
    """A `Calm` run with a standalone server: its configuration lists no members."""

    def config_of(self, number: int):
        self.operator.files[number] = {}
        return super().config_of(number)
