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

from bench.cell import MEMBERS, Cluster
from bench.driver import CACHE, FAULTS, BackgroundSteady, DriverError, Result, VoidRun, driver_cell, exit_status, load
from bench.run import machine, say
from bench.server import Server, ServerError
from bench.table import table
from bench.tier import Proxy, cpu_shares, large_members
from bench.znoded import Znoded
from znoded.testing.local_cluster import LocalCluster

ROLES = ("leader", "follower", "upstream", "learner", "proxy")
#: Where clients connect.
SERVING = ("leader", "follower", "learner", "proxy", "worker")
#: The sessions that read and write.
BUSY_SESSIONS = 1_000
#: So many proxies follow the upstream when the cost of one more is measured.
ATTACHED_PROXIES = 5
WARM_UP_S = 1.0
#: Measuring begins this much before the load does, so that it includes all events of a change.
EARLY_S = 0.1
#: In multiples of `--seconds`: the wait for the checkpoint that takes new sessions, and how long they are measured.
SETTLE, IDLE_LENGTH = 1.5, 2.5
#: An event is measured over this time at most, so that few pings fall into it.
EVENT_S = 1.0
MICROSECONDS = 1_000_000

Row = dict[str, Any]


class Meter:
    """Loads a server and measures the processes of `pids`, which are given by role."""

    def __init__(self, pids: dict[str, int], seconds: float) -> None:
        self._pids = pids
        self._seconds = seconds
        self._unloaded = cpu_shares(list(pids.values()), seconds)

    def requests(self, title: str, at: Server, kind: str, share: float = 1, **settings: float) -> Row:
        """`kind` is what is counted, "read" or "write", and `share` the part of it that the measured processes get."""
        shares, result = self._measure(title, at, WARM_UP_S, self._seconds, settings)
        if not result[f"{kind}s"]:
            raise DriverError(f"{title}: no {kind} was measured; raise the rate or --seconds")
        rate = share * result[f"{kind}s"] / self._seconds
        return self._row(title, shares, self._unloaded, rate, result) | {"p99_ms": result[f"{kind}_p99_ms"]}

    def sessions(self, role: str, at: Server, sessions: int) -> Iterator[Row]:
        """A second in the life of a session that pings every 10 s; and an event, without the pings beside it."""
        settle_s, event_s = SETTLE * self._seconds, min(EVENT_S, self._seconds)
        title = f"idle session at the {role}, each second"
        idle, result = self._measure(title, at, settle_s, IDLE_LENGTH * self._seconds, {"sessions": sessions})
        yield self._row(title, idle, self._unloaded, sessions, result)
        title = f"event at the {role}"
        one_change = {"sessions": sessions, "watches": 1, "hot_interval": event_s + 1, "rewatch_delay": event_s}
        shares, result = self._measure(title, at, settle_s, event_s, one_change)
        yield self._row(title, shares, idle, result["events"] / event_s, result) | {"p99_ms": result["event_p99_ms"]}

    def _measure(
        self, title: str, at: Server, warm_up_s: float, seconds: float, settings: dict[str, float]
    ) -> tuple[list[float], Result]:
        say(title)
        settings = {"sessions": BUSY_SESSIONS, "watches": 0, "reads": 0, "writes": 0, **settings}
        with BackgroundSteady(at.ports, warm_up=warm_up_s + EARLY_S, seconds=seconds, **settings) as driver:
            time.sleep(warm_up_s)
            shares = cpu_shares(list(self._pids.values()), seconds)
            result = driver.finish()
        if result["void"]:
            raise VoidRun(f"{title}: void: {result['void']}")
        if counted := {fault: result[fault] for fault in FAULTS if result[fault]}:
            raise DriverError(f"{title}: {counted}")
        return shares, result

    def _row(self, title: str, shares: list[float], bases: list[float], rate: float, result: Result) -> Row:
        costs = [(share - base) * MICROSECONDS / rate for share, base in zip(shares, bases, strict=True)]
        by_role = dict(zip(self._pids, costs, strict=True))
        return {"title": title, "per_second": rate, "microseconds": by_role, "driver_cpu": driver_cell([result])}


def measure(directory: Path, options: argparse.Namespace, running: ExitStack) -> Iterator[Row]:
    """The rows of the table. The processes end with `running`."""
    ports = count(options.port)
    members = large_members(directory, ports, learners=1)
    cell = Cluster(members)
    running.callback(cell.stop)
    cell.start()
    leader, learner = cell.leader(), members[MEMBERS]
    follower, upstream = (member for member in members[:MEMBERS] if member is not leader)
    proxy, *more_proxies = proxies = [Proxy(directory, next(ports), [upstream]) for _ in range(ATTACHED_PROXIES)]
    for each in proxies:
        running.callback(each.stop)
    proxy.start()
    load(leader.ports, "fill", depth=16)
    servers = dict(zip(ROLES, (leader, follower, upstream, learner, proxy), strict=True))
    places = options.at or SERVING
    meter = Meter({role: server.pid for role, server in servers.items()}, options.seconds)
    for role in (role for role in ROLES if role in places):
        at = servers[role]
        yield from _reads(meter, role, at, options.reads)
        for writes in options.writes:
            yield meter.requests(f"write at the {role}", at, "write", writes=writes)
        if role in ("follower", "proxy"):
            yield from meter.sessions(role, at, options.sessions)
    if "worker" in places:
        yield from _worker_rows(learner, leader, options)
    learner.stop()  # to leave the cores to the proxies
    LocalCluster(more_proxies).start()
    meter = Meter({"upstream": upstream.pid, "follower": follower.pid}, options.seconds)
    for writes in options.writes:
        row = meter.requests("write: one more proxy at the upstream", leader, "write", writes=writes)
        costs = row["microseconds"]
        yield row | {"microseconds": {"upstream": (costs["upstream"] - costs["follower"]) / ATTACHED_PROXIES}}
    if cell.leader() is not leader:
        raise ServerError("the leader has changed, so the roles are wrong; use an idle machine")


def _reads(meter: Meter, role: str, at: Server, reads: int, share: float = 1) -> Iterator[Row]:
    yield meter.requests(f"linearizable read at the {role}", at, "read", share, reads=reads)
    yield meter.requests(f"serializable read at the {role}", at, "read", share, reads=reads, serializable=1)


def _worker_rows(parent: Znoded, leader: Server, options: argparse.Namespace) -> Iterator[Row]:
    """The parent is started again with one worker, which gets every second connection."""
    parent.stop()
    parent.arguments = ["--workers=1"]
    parent.start()
    parent.wait_until_ready()
    (worker,) = parent.child_pids()
    meter = Meter({"worker": worker}, options.seconds)
    yield from _reads(meter, "worker", parent, options.reads, share=0.5)
    for writes in options.writes:
        yield meter.requests("write at the leader, applied by a worker", leader, "write", writes=writes)


def costs_table(rows: Sequence[Row]) -> str:
    """A p99 of seconds shows that the machine did not keep up with the rate."""
    columns = (*ROLES, "worker")
    lines = [["CPU microseconds", "a second", "p99 ms", *columns, "driver's CPU"]]
    for row in rows:
        costs = row["microseconds"]
        p99 = f"{row['p99_ms']:.1f}" if "p99_ms" in row else ""
        cells = (f"{costs[role]:z.2f}" if role in costs else "" for role in columns)
        lines.append([row["title"], f"{row['per_second']:,.0f}", p99, *cells, row["driver_cpu"]])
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
        return exit_status(error)
    print(costs_table(report["costs"]))
    options.json.write_text(json.dumps(report, indent=1) + "\n")
    say(f"every figure is in {options.json}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
