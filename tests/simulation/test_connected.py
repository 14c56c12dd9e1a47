"""A lock holder that the leader does not hear is disconnected before its session expires, at any kind of server."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests.simulation import calls
from tests.simulation.blocked_streams import OBSTACLES
from tests.simulation.connected import IdleHolder, ping_late
from tests.simulation.laws import simulated
from tests.simulation.planted import planted
from tests.simulation.proxies import has_proxies
from tests.simulation.simulation import Simulation
from tests.simulation.trouble import Trouble
from tests.zab_raft.core.history import Violation

SEED = next(filter(has_proxies, itertools.count()))
PLACES: dict[str, Callable[[Simulation, int], bool]] = {
    "leader": lambda simulation, number: simulation.proxies.server(number) is simulation.leader(),
    "follower": lambda simulation, number: number in simulation.machines and not simulation.machines[number].leads,
    "proxy": lambda simulation, number: number in simulation.proxies.hosts,
}


class Calm(Simulation):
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


def silence(directory: Path, place: str, obstacle: str, is_serializable: bool = False) -> Calm:
    simulation = Calm(SEED, directory)
    with simulated(simulation):
        simulation.silence(place, obstacle, is_serializable)
    return simulation


@pytest.mark.parametrize("obstacle", OBSTACLES)
@pytest.mark.parametrize("place", PLACES)
def test_x9_a_holder_is_disconnected_before_its_session_expires(tmp_path: Path, place: str, obstacle: str) -> None:
    assert silence(tmp_path, place, obstacle).has_lost_connection


@pytest.mark.parametrize("silent_share", [0.45, 0.7, 0.9])
@pytest.mark.parametrize("place", PLACES)
def test_x9_a_late_ping_keeps_no_connection_past_its_session(tmp_path: Path, place: str, silent_share: float) -> None:
    simulation = Calm(SEED, tmp_path)
    with simulated(simulation):
        simulation.begin()
        holder = simulation.holder_at(place)
        line = holder.line
        ping_late(simulation, holder, silent_share)
        assert holder.line is not line


def test_x9_holds_for_a_client_with_serializable_reads(tmp_path: Path) -> None:
    assert silence(tmp_path, "follower", "its server's uplink", is_serializable=True).has_lost_connection


@pytest.mark.parametrize(
    ("bug", "place", "obstacle"),
    [
        ("clients-stay-without-a-lease", "follower", "its server's uplink"),
        ("silent-clients-stay-connected", "proxy", "its own uplink"),
    ],
)
def test_x9_fails_without_the_rule(tmp_path: Path, bug: str, place: str, obstacle: str) -> None:
    with planted(bug), pytest.raises(Violation, match="X9"):
        silence(tmp_path, place, obstacle, is_serializable=True)
