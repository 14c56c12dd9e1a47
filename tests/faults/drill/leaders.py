"""The drill in which leaders and proxies are killed, paused and cut off, and disks fail, in any order."""

from __future__ import annotations

import time
from collections import defaultdict
from collections.abc import Mapping
from functools import partial
from pathlib import Path

from tests.faults.drill.cell import DrillCell
from tests.faults.drill.disk_faults import DISK_PAUSE_S, DISK_PAUSES, SLOW_DISKS, WIPES
from tests.faults.drill.faults import Fault, chance, cut, kill, pause
from tests.faults.drill.gaps import format_gaps
from tests.faults.drill.load import Load, Result
from tests.faults.drill.proxy_faults import PROXY_FAULTS

FAULTS: dict[str, Fault] = {"kill": kill, "pause": pause, "cut": cut}
FAULTS |= PROXY_FAULTS | WIPES | SLOW_DISKS | DISK_PAUSES
PROXIES = 2


async def drill_leaders(directory: Path, base_port: int, times: Mapping[str, int]) -> None:
    """Each fault so many times, on a cell of three with two proxies. Raises AssertionError when the cell fails."""
    names = [name for name, count in times.items() for _ in range(count)]
    chance.shuffle(names)
    results: dict[str, list[Result]] = defaultdict(list)
    began_s = time.monotonic()
    has_disk_faults = any(name in SLOW_DISKS or name in DISK_PAUSES for name in names)
    async with DrillCell(directory, base_port, proxies=PROXIES, has_disk_faults=has_disk_faults) as cell:
        load = Load(cell.ports)
        await load.start()
        for number, name in enumerate(names, 1):
            what, result = await load.round(cell, partial(FAULTS[name], cell))
            if name in DISK_PAUSES:
                assert result.longest_gap_s > DISK_PAUSE_S / 2, f"{what}, and writes were acknowledged meanwhile"
            results[name].append(result)
            print(f"{number}/{len(names)} {what}: {format_round(result)}", flush=True)
        await load.stop()
    every = [result for some in results.values() for result in some]
    for name, some in results.items():
        print(f"{len(some)} times {name}: longest write gap {format_gaps([result.longest_gap_s for result in some])}")
    print(
        f"{sum(each.writes for each in every)} acknowledged writes, none lost; "
        f"{sum(each.register_operations for each in every)} operations on registers, linearizable; "
        f"{sum(each.sequential_names for each in every)} sequential names, unique and increasing; "
        f"{sum(each.events for each in every)} watch events, none missing; "
        f"{load.reconnects} reconnects, no session expired; {time.monotonic() - began_s:.0f} s"
    )


def format_round(result: Result) -> str:
    return f"write gap {result.longest_gap_s:.3f} s, {result.writes} writes, {result.events} events"
