"""Simulates overloaded servers: with no time budget in a reactor turn, every request waits in the scheduler's queue."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

from twisted.internet.task import Clock

from znoded.net.reactor import scheduler

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with busy servers.
ODDS = 0.15
#: One queued request is served in a turn, which takes so long.
TURN_S = 0.0005


def is_busy(seed: int) -> bool:
    return random.Random(f"{seed} busy").random() < ODDS


def busy_laws(simulation: Simulation) -> list[tuple[Any, str, Any]]:
    def call_soon_of(reactor: Any) -> Any:
        def call_soon(call: Any) -> None:
            simulation.reached["request queued"] += 1
            # The second cluster of a move is outside the simulated time: it answers within one event.
            reactor.callLater(0 if isinstance(reactor, Clock) else TURN_S, call)

        return call_soon

    laws = [(scheduler, "BUDGET_S", 0), (scheduler, "QUANTUM_S", 0), (scheduler, "MAX_SLICE_S", 0)]
    return [*laws, (scheduler, "call_soon_of", call_soon_of)] if is_busy(simulation.seed) else []
