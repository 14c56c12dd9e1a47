"""Shrinks the servers' write windows (their limits on writes in flight) in some runs, so that writes have to queue.

With a narrow window, every write counts as costly, so a member proposes one at a time and the sessions take turns. Some
other runs only start with a window so small that a few clients fill it.
"""

from __future__ import annotations

import random
from typing import TYPE_CHECKING, Any

from znoded.proxy import copy
from znoded.server import limiter
from znoded.tree import cost, create, delete, large_znodes, set_data
from znoded.tree.commands import ATTACH, HEAD
from znoded.zab_raft.replica.loop import throttle

if TYPE_CHECKING:
    from tests.methods.simulation.simulation import Simulation

#: The share of runs with such members.
ODDS = 0.15
#: The share of runs whose front ends start with a write window that a few clients fill.
SMALL_WINDOW_ODDS = 0.2


def has_narrow_window(seed: int) -> bool:
    return random.Random(f"{seed} window").random() < ODDS


def window_laws(simulation: Simulation) -> list[tuple[Any, str, Any]]:
    if not has_narrow_window(simulation.seed):
        is_small = random.Random(f"{simulation.seed} small window").random() < SMALL_WINDOW_ODDS
        return [(limiter, "MIN_WINDOW_WRITES", 1)] if is_small else []
    all_are_large = [(module, "LARGE_BYTES", 0) for module in (copy, cost, create, delete, large_znodes, set_data)]
    one_at_a_time = (throttle, "WINDOW_COST_BYTES", 1)
    return [(cost, "SMALL_BYTES", 0), (cost.CommandCosts, "are_light", _are_attaches), one_at_a_time, *all_are_large]


def _are_attaches(_costs: cost.CommandCosts, commands: list[bytes]) -> bool:
    """Keeps attaches light: they have a fixed, small size, so no real load makes one wait for the window."""
    return all(HEAD.unpack_from(command)[4] == ATTACH for command in commands)
