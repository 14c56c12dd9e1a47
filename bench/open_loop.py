"""Open-loop workloads: a fixed rate of requests, and the latency that clients see at that rate."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median
from typing import Any

from bench.driver import Ports, Result, driver_cell, load, steady
from bench.table import table
from bench.zookeeper import HEAP_MB

#: ZooKeeper's heap beyond its default, as a multiple of the data, so that its collector is not what is measured.
HEAP_PER_DATA = 3
LATENCIES = ("write_p50_ms", "write_p99_ms", "read_p99_ms", "event_p99_ms")


@dataclass(frozen=True, slots=True)
class OpenLoop:
    """`reads` and `writes` a second from `sessions` with `watches` each, on `znodes` of `size` bytes.

    One watch of each session is on the hot key, which changes every `hot_interval` seconds; 0 is never.
    """

    name: str
    title: str
    reads: int
    writes: int
    sessions: int = 1_000
    watches: int = 5
    hot_interval: float = 0.0
    znodes: int = 1_000
    size: int = 100

    @property
    def heap_mb(self) -> int:
        """The heap that ZooKeeper gets."""
        return HEAP_MB + HEAP_PER_DATA * self.znodes * self.size // 1_000_000

    @property
    def prefix(self) -> str:
        return f"/{self.name}"

    def fill(self, ports: Ports) -> None:
        """Create its znodes."""
        load(ports, "fill", keys=self.znodes, size=self.size, connections=8, depth=64, prefix=self.prefix)

    def run(self, ports: Ports, seconds: float, warm_up_s: float) -> Result:
        """One round. Raises DriverError if a request failed, or a session or an event was lost in a valid one."""
        return steady(
            ports,
            sessions=self.sessions,
            watches=self.watches,
            reads=self.reads,
            writes=self.writes,
            hot_interval=self.hot_interval,
            keys=self.znodes,
            size=self.size,
            prefix=self.prefix,
            seconds=seconds,
            warm_up=warm_up_s,
        )


#: What the command line can change.
SETTINGS = ("reads", "writes", "sessions", "watches", "hot_interval", "znodes", "size")

OPEN_LOOPS = (
    OpenLoop("steady", "small tree", 10_000, 2_000),
    OpenLoop("big-tree", "big tree", 10_000, 2_000, znodes=1_000_000, size=1_000),
    OpenLoop("hot-key", "hot key", 1_000, 100, sessions=10_000, hot_interval=1.0),
)
CELL_OPEN_LOOPS = (
    OpenLoop("cell-steady", "small tree", 25_000, 2_000),
    OpenLoop("cell-hot-key", "hot key", 1_000, 100, sessions=30_000, hot_interval=2.0),
)


def open_loop_table(measured: Sequence[dict[str, Any]]) -> str:
    """Medians over the rounds, and for each latency the ratio of znoded's to ZooKeeper's."""
    rows = [["open-loop workload", *(name.replace("_", " ") for name in LATENCIES), "driver's CPU"]]
    for one in measured:
        medians = {
            server: [median(run[name] for run in runs) for name in LATENCIES] for server, runs in one["runs"].items()
        }
        for server, figures in medians.items():
            cells = (f"{figure:.2f}" if figure else "" for figure in figures)
            rows.append([f"{one['title']}, {server}", *cells, driver_cell(one["runs"][server])])
        if len(medians) == 2:
            pairs = zip(*medians.values(), strict=True)
            ratios = (f"{ours / theirs:.2f}" if theirs else "" for ours, theirs in pairs)
            rows.append([f"{one['title']}, ratio", *ratios, ""])
    return table(rows)
