"""What an operation costs each process of a cluster: CPU microseconds, at a steady rate.

    python -m bench.costs

The cluster has three voters, a learner and a proxy. One follower is the proxy's upstream, and the other feeds none.
What a process takes without clients is subtracted. Costs fall as rates rise, since batches grow.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

from bench.cell import MEMBERS, Cell
from bench.driver import CACHE, FAULTS, BackgroundSteady, DriverError, load
from bench.run import machine, say
from bench.server import Server, ServerError
from bench.table import table
from bench.tier import Proxy, cpu_shares, large_members, start_all

ROLES = ("leader", "follower", "upstream", "learner", "proxy")
#: Where clients connect.
SERVING = ("leader", "follower", "learner", "proxy")
#: The sessions that read and write.
BUSY_SESSIONS = 1_000
#: So many proxies follow the upstream when the cost of one more is measured.
ATTACHED_PROXIES = 5
WARM_UP_S = 1.0
#: In multiples of `--seconds`: an idle cluster is measured when a checkpoint has taken the new sessions.
IDLE_SETTLE, IDLE_LENGTH = 1.5, 2.5
HOT_INTERVAL_S = 1.0
MICROSECONDS = 1_000_000


class Meter:
    """Loads one of `servers`, which are given by role, and measures all of them."""

    def __init__(self, servers: dict[str, Server], seconds: float) -> None:
        self._servers = servers
        self._seconds = seconds
        self._unloaded = cpu_shares(list(servers.values()), seconds)

    def operations(self, title: str, at: str, kind: str, **settings: float) -> dict[str, Any]:
        """`kind` is what is counted: "read", "write" or "event"."""
        shares, result = self._measure(title, at, WARM_UP_S, self._seconds, settings)
        if not result[f"{kind}s"]:
            raise DriverError(f"{title}: no {kind} was measured; raise --seconds")
        return self._row(title, shares, result[f"{kind}s"] / self._seconds) | {"p99_ms": result[f"{kind}_p99_ms"]}

    def idle(self, title: str, at: str, sessions: int) -> dict[str, Any]:
        """The operation is a second in the life of a session that pings every 10 s."""
        timing = IDLE_SETTLE * self._seconds, IDLE_LENGTH * self._seconds
        return self._row(title, self._measure(title, at, *timing, {"sessions": sessions})[0], sessions)

    def _measure(
        self, title: str, at: str, warm_up_s: float, seconds: float, settings: dict[str, float]
    ) -> tuple[list[float], dict[str, Any]]:
        say(title)
        settings = {"sessions": BUSY_SESSIONS, "watches": 0, "reads": 0, "writes": 0, **settings}
        with BackgroundSteady(self._servers[at].ports, warm_up=warm_up_s, seconds=seconds, **settings) as driver:
            time.sleep(warm_up_s)
            shares = cpu_shares(list(self._servers.values()), seconds)
            result = driver.finish()
        if counted := {fault: result[fault] for fault in FAULTS if result[fault]}:
            raise DriverError(f"{title}: {counted}")
        return shares, result

    def _row(self, title: str, shares: list[float], rate: float) -> dict[str, Any]:
        costs = [(share - base) * MICROSECONDS / rate for share, base in zip(shares, self._unloaded, strict=True)]
        return {"title": title, "per_second": rate, "microseconds": dict(zip(self._servers, costs, strict=True))}


def measure(directory: Path, options: argparse.Namespace, running: ExitStack) -> Iterator[dict[str, Any]]:
    """The rows of the table. The processes end with `running`."""
    ports = count(options.port)
    members = large_members(directory, ports, learners=1)
    cell = Cell(members)
    running.callback(cell.stop)
    cell.start()
    leader = cell.leader()
    follower, upstream = (member for member in members[:MEMBERS] if member is not leader)
    proxy, *more_proxies = proxies = [Proxy(directory, next(ports), [upstream]) for _ in range(ATTACHED_PROXIES)]
    for each in proxies:
        running.callback(each.stop)
    proxy.start()
    load(leader.ports, "fill", depth=16)
    servers = dict(zip(ROLES, (leader, follower, upstream, members[MEMBERS], proxy), strict=True))
    meter = Meter(servers, options.seconds)
    for at in options.at or SERVING:
        yield from _rows_at(meter, at, options)
    start_all(more_proxies)
    meter = Meter(servers, options.seconds)
    for writes in options.writes:
        row = meter.operations("write: one more proxy at the upstream", "leader", "write", writes=writes)
        costs = row["microseconds"]
        yield row | {"microseconds": {"upstream": (costs["upstream"] - costs["follower"]) / ATTACHED_PROXIES}}


def _rows_at(meter: Meter, at: str, options: argparse.Namespace) -> Iterator[dict[str, Any]]:
    yield meter.operations(f"linearizable read at the {at}", at, "read", reads=options.reads)
    yield meter.operations(f"serializable read at the {at}", at, "read", reads=options.reads, serializable=1)
    for writes in options.writes:
        yield meter.operations(f"write at the {at}", at, "write", writes=writes)
    if at in ("follower", "proxy"):
        yield meter.idle(f"idle session at the {at}, each second", at, options.sessions)
        hot_key = {"sessions": options.sessions, "watches": 1, "hot_interval": HOT_INTERVAL_S}
        yield meter.operations(f"event at the {at}, and the read that watches again", at, "event", **hot_key)


def costs_table(rows: Sequence[dict[str, Any]]) -> str:
    """A p99 of seconds shows that the machine did not keep up with the rate."""
    lines = [["CPU microseconds", "a second", "p99 ms", *ROLES]]
    for row in rows:
        costs = row["microseconds"]
        p99 = f"{row['p99_ms']:.1f}" if "p99_ms" in row else ""
        cells = (f"{costs[role]:z.2f}" if role in costs else "" for role in ROLES)
        lines.append([row["title"], f"{row['per_second']:,.0f}", p99, *cells])
    return table(lines)


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.costs", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--at", action="append", choices=SERVING, help="connect the clients here only; may be repeated")
    add("--reads", type=int, default=20_000, help="reads a second (default 20000)")
    add("--writes", type=int, nargs="+", default=[2_000, 10_000], help="rates of writes (default 2000 10000)")
    add("--sessions", type=int, default=15_000, help="idle sessions, and watchers (default 15000)")
    add("--seconds", type=float, default=4.0, help="measured seconds of a row (default 4)")
    add("--port", type=int, default=21890, help="first port to use, of up to 26 in a row (default 21890)")
    add("--directory", type=Path, default=CACHE, help="where the servers keep their data meanwhile")
    add("--json", type=Path, default=CACHE / "costs.json", help="file for every figure")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    for directory in options.directory, options.json.parent:
        directory.mkdir(parents=True, exist_ok=True)
    report: dict[str, Any] = {"machine": machine()}
    try:
        with tempfile.TemporaryDirectory(dir=options.directory, prefix="run-") as scratch, ExitStack() as running:
            report["costs"] = list(measure(Path(scratch), options, running))
    except (DriverError, ServerError) as error:
        say(str(error))
        return 1
    print(costs_table(report["costs"]))
    options.json.write_text(json.dumps(report, indent=1) + "\n")
    say(f"every figure is in {options.json}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
