"""Readiness probes, for the check that all members and proxies report ready once the faults have ended."""

from __future__ import annotations

from collections.abc import Iterable
from functools import partial
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.methods.simulation.proxies import Server
    from tests.methods.simulation.simulation import Simulation

ASKS_AGAIN_S = 0.1


class Probes:
    """Polls the readiness of members and proxies, as an orchestrator's probe does, until each reports ready."""

    def __init__(self, simulation: Simulation) -> None:
        self._simulation = simulation
        #: What a member lacks that was asked; None: it has yet to say.
        self._responses: dict[int, str | None] = {}

    def all_ready(self, servers: Iterable[Server]) -> bool:
        """Return whether each of these servers that runs has reported ready, and probe those that are due."""
        running = [machine for machine in servers if machine.runs]
        for machine in running:
            if machine.number not in self._responses:
                self._responses[machine.number] = None
                assert machine.process is not None
                machine.process.run(partial(self._look, machine))
        return all(self._responses[machine.number] == "" for machine in running)

    def _look(self, machine: Server) -> None:
        machine.member.role.readiness().addCallback(partial(self._answered, machine))

    def _answered(self, machine: Server, missing: str) -> None:
        self._responses[machine.number] = missing
        if missing:
            world = self._simulation.world
            world.note(f"{machine.number} is not ready: {missing}")
            world.at(ASKS_AGAIN_S, "asks again", partial(self._responses.pop, machine.number))
