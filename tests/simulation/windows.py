"""Members at which every write is heavy: one is under way at a time, and the others wait there and take turns."""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

from znoded.member import application as flows
from znoded.zab_raft.replica.loop import throttle

if TYPE_CHECKING:
    from tests.simulation.simulation import Simulation

#: The share of runs with such members.
ODDS = 0.15


def has_narrow_window(seed: int) -> bool:
    return random.Random(f"{seed} window").random() < ODDS


def window_laws(simulation: Simulation) -> list[tuple[Any, str, Any]]:
    return [(flows, "SMALL_BYTES", 0), (throttle, "WINDOW_WEIGHT", 1)] if has_narrow_window(simulation.seed) else []
