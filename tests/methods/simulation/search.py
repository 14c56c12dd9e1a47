"""Searches for simulator seeds that reach given situations or expose a planted bug.

The seeds saved in `first_seeds.toml` are tried first. A seed's run changes with the code, so that file only saves time
and never decides the result. `make seeds` updates it.
"""

from __future__ import annotations

import os
import tomllib
from collections.abc import Callable, Iterable
from pathlib import Path

FIRST_SEEDS = Path(__file__).with_name("first_seeds.toml")
SAVE_VARIABLE = "ZNODED_SAVE_FIRST_SEEDS"


def unreached(
    name: str, wanted: set[str], reached_by: Callable[[int], Iterable[str]], seeds: Iterable[int]
) -> set[str]:
    """Run seeds until together they have reached all that is wanted. Returns what none of them reaches."""
    first = tomllib.loads(FIRST_SEEDS.read_text()).get(name, [])
    reached: dict[int, set[str]] = {}
    for seed in sorted(seeds, key=lambda seed: seed not in first):
        reached[seed] = wanted.intersection(reached_by(seed))
        if not wanted.difference(*reached.values()):
            if os.environ.get(SAVE_VARIABLE):
                _save(name, _needed(reached))
            break
    return wanted.difference(*reached.values())


def any_seed(name: str, succeeds: Callable[[int], object], seeds: Iterable[int]) -> bool:
    """Run seeds until one succeeds."""
    return not unreached(name, {name}, lambda seed: [name] if succeeds(seed) else [], seeds)


def _needed(reached: dict[int, set[str]]) -> list[int]:
    """Return the seeds, leaving out those that reach nothing that the others do not."""
    kept = dict(reached)
    for seed, own in reached.items():
        del kept[seed]
        if own.difference(*kept.values()):
            kept[seed] = own
    return sorted(kept)


def _save(name: str, seeds: list[int]) -> None:
    table = tomllib.loads(FIRST_SEEDS.read_text()) | {name: seeds}
    FIRST_SEEDS.write_text("".join(f"{key} = {table[key]}\n" for key in sorted(table)))
