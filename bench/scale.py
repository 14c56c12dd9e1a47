"""Very many sessions on three voters: through proxies, connected directly, or on ZooKeeper.

    python -m bench.scale                                 every run of `STANDARD`
    python -m bench.scale --sessions 100000 --proxies 6   one cluster, through all phases

idle     The sessions have no watches and only ping: CPU time and memory.
load     They have watches, and read and write at a steady rate.
events   A tenth of that load. A key that all of them watch changes regularly, and each reads and watches it again.
         It waits before that, since the clients here take their CPU time from the servers that still send events.
kill     The same, while a proxy and then the leader are killed. Each is started again at once, as by a supervisor.

The exit status is 1 if a session expired, an event was lost or a request failed. A phase in which the driver fell
behind is void, and so are its faults. The exit status is then 3, unless a valid phase had a fault.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import asdict, dataclass, replace
from itertools import count
from pathlib import Path
from statistics import mean
from typing import Any

from bench.cell import MEMBERS, Cluster, zookeeper_cell
from bench.driver import CACHE, EXIT_VOID, FAULTS, BackgroundSteady, DriverError, Result, VoidRun, load, steady
from bench.run import machine, say
from bench.server import Server, ServerError
from bench.table import table
from bench.tier import Proxy, cpu_shares, large_members
from bench.zookeeper import NOT_MEASURED, can_run_zookeeper, server_jars
from znoded.testing.local_cluster import LocalCluster

PHASES = ("idle", "load", "events", "kill")
ZOOKEEPER_HEAP_MB = 2_000
LOAD_BESIDE_EVENTS = 0.1
#: Before an idle cluster is measured, as a share of `--seconds`: by default, time for a checkpoint.
SETTLE = 0.4
#: The kill phase lasts so many times `--seconds`. By default that leaves more than a session timeout after each kill.
KILL_LENGTH = 3
#: When the proxy is killed, as a share of `--seconds`. The leader is killed after `--seconds`.
PROXY_KILL_AT = 0.25


@dataclass(frozen=True, slots=True)
class Run:
    """One cluster and what it is put through. Without proxies, the sessions connect to the voters."""

    sessions: int
    proxies: int
    phases: Sequence[str]
    zookeeper: bool = False

    @property
    def title(self) -> str:
        where = "ZooKeeper" if self.zookeeper else f"{self.proxies} proxies" if self.proxies else "direct"
        return f"{self.sessions:,} sessions, {where}"


#: Each process stays below 20,000 open files.
STANDARD = (
    Run(50_000, 0, ("idle", "load", "events"), zookeeper=True),
    Run(50_000, 0, ("idle", "load", "events")),
    Run(50_000, 3, ("idle",)),
    Run(80_000, 6, ("kill",)),
    Run(100_000, 6, ("idle", "load", "events")),
    Run(200_000, 12, ("idle", "events")),
)


class Deployment:
    """The processes of one run. They end with `running`."""

    def __init__(self, run: Run, options: argparse.Namespace, running: ExitStack) -> None:
        self._run, self._options = run, options
        self._directory = Path(running.enter_context(tempfile.TemporaryDirectory(dir=options.directory, prefix="run-")))
        self._free_ports = count(options.port)
        self._running = running
        self._members = [] if run.zookeeper else large_members(self._directory, self._free_ports)
        if run.zookeeper:
            self._cell = zookeeper_cell(server_jars(), self._directory, self._free_ports, ZOOKEEPER_HEAP_MB)
        else:
            self._cell = Cluster(self._members)
        running.callback(self._cell.stop)
        self._cell.start()
        self._proxies = self._start_proxies(run.proxies)
        self._ports = [server.port for server in self._proxies or self._cell.members]
        load(self._ports, "fill", depth=16)
        if run.zookeeper:
            warm_up_jvms(self._ports, options.jvm_warm_up)

    def _start_proxies(self, number: int) -> list[Server]:
        proxies: list[Server] = [Proxy(self._directory, next(self._free_ports), self._members) for _ in range(number)]
        for proxy in proxies:
            self._running.callback(proxy.stop)
        LocalCluster(proxies).start()
        return proxies

    def idle(self) -> Result:
        """Every proxy has a copy of every session. One more proxy, without clients, shows what that copy weighs."""
        sessions, seconds = self._run.sessions, self._options.seconds
        pids, settle_s = [server.pid for server in (*self._cell.members, *self._proxies)], seconds * SETTLE
        time.sleep(settle_s)
        empty = cpu_shares(pids, seconds / 2)
        spares = self._start_proxies(1 if self._proxies else 0)
        servers = [*self._cell.members, *self._proxies, *spares]
        before = [server.anonymous_bytes() for server in servers]
        with BackgroundSteady(
            self._ports, sessions=sessions, watches=0, reads=0, writes=0, warm_up=settle_s, seconds=seconds + 0.5
        ) as driver:
            time.sleep(settle_s)
            grown = [server.anonymous_bytes() - size for server, size in zip(servers, before, strict=True)]
            for spare in spares:
                spare.kill()
            shares = cpu_shares(pids, seconds)
            result = driver.finish() | self._cpu(shares)
        result["voters_cpu_without_sessions"] = sum(empty[:MEMBERS])
        result["voters_cpu_for_sessions"] = result["voters_cpu"] - result["voters_cpu_without_sessions"]
        if not self._run.zookeeper:  # the size of a Java heap says little about what is in it
            result["voter_bytes_per_session"] = mean(grown[:MEMBERS]) / sessions
        if spares:
            connections = sessions / len(self._proxies)
            result["proxy_bytes_per_session"] = grown[-1] / sessions
            result["proxy_bytes_per_connection"] = (mean(grown[MEMBERS:-1]) - grown[-1]) / connections
            result["proxy_bytes_in_all_per_connection"] = mean(grown[MEMBERS:-1]) / connections
        return result

    def load(self) -> Result:
        options = self._options
        with self._watchers(reads=options.reads, writes=options.writes, seconds=options.seconds) as driver:
            shares = cpu_shares([server.pid for server in (*self._cell.members, *self._proxies)], options.seconds)
            return driver.finish() | self._cpu(shares)

    def events(self) -> Result:
        with self._hot_key(seconds=self._options.seconds) as driver:
            return driver.finish()

    def kill(self) -> Result:
        seconds = self._options.seconds
        with self._hot_key(seconds=KILL_LENGTH * seconds, reconnect=1) as driver:
            time.sleep(PROXY_KILL_AT * seconds)
            if self._proxies:
                _kill_and_launch(self._proxies[-1])
            time.sleep((1 - PROXY_KILL_AT) * seconds)
            _kill_and_launch(self._cell.leader())
            result = driver.finish()
        for server in (*self._cell.members, *self._proxies):
            server.wait_until_it_serves()
        return result

    def _hot_key(self, **more: float) -> BackgroundSteady:
        options = self._options
        reads, writes = options.reads * LOAD_BESIDE_EVENTS, options.writes * LOAD_BESIDE_EVENTS
        timing = {"hot_interval": options.hot_interval, "rewatch_delay": options.rewatch_delay}
        return self._watchers(reads=reads, writes=writes, **timing, **more)

    def _watchers(self, **more: float) -> BackgroundSteady:
        return BackgroundSteady(self._ports, sessions=self._run.sessions, watches=self._options.watches, **more)

    def _cpu(self, shares: Sequence[float]) -> Result:
        """In cores, of all voters and of all proxies that have clients."""
        proxies = shares[MEMBERS : MEMBERS + len(self._proxies)]
        return {"voters_cpu": sum(shares[:MEMBERS]), **({"proxies_cpu": sum(proxies)} if proxies else {})}


def warm_up_jvms(ports: Sequence[int], seconds: float) -> None:
    """Send ZooKeeper reads, writes and watches for so long, so that its JVMs compile their code."""
    if seconds:
        steady(ports, reads=10_000, writes=1_000, hot_interval=0.2, seconds=seconds)


def _kill_and_launch(server: Server) -> None:
    server.kill()
    server.launch()


def measure(run: Run, options: argparse.Namespace) -> dict[str, Any]:
    """The run's settings, and the result of each of its phases."""
    measured: dict[str, Any] = {"title": run.title, **asdict(run)}
    with ExitStack() as running:
        cluster = Deployment(run, options, running)
        for phase in run.phases:
            say(f"{run.title}: {phase}")
            measured[phase] = getattr(cluster, phase)()
    return measured


#: For each phase: the title of a row, the figure and its format.
ROWS = {
    "idle": (
        ("opening the sessions, s", "open_s", ".1f"),
        ("CPU of the voters, share of a core", "voters_cpu", ".1%"),
        ("the same without sessions", "voters_cpu_without_sessions", ".1%"),
        ("the difference", "voters_cpu_for_sessions", ".1%"),
        ("CPU of all proxies", "proxies_cpu", ".1%"),
        ("bytes in a voter, per session of the cluster", "voter_bytes_per_session", ",.0f"),
        ("bytes in a proxy, per session of the cluster", "proxy_bytes_per_session", ",.0f"),
        ("bytes in a proxy, per own connection", "proxy_bytes_per_connection", ",.0f"),
        ("both together, per own connection", "proxy_bytes_in_all_per_connection", ",.0f"),
    ),
    "load": (
        ("write p50, ms", "write_p50_ms", ",.1f"),
        ("write p99, ms", "write_p99_ms", ",.1f"),
        ("read p50, ms", "read_p50_ms", ",.1f"),
        ("read p99, ms", "read_p99_ms", ",.1f"),
        ("CPU of the voters", "voters_cpu", ".0%"),
        ("CPU of all proxies", "proxies_cpu", ".0%"),
    ),
    "events": (
        ("event p50, ms", "event_p50_ms", ",.0f"),
        ("event p99, ms", "event_p99_ms", ",.0f"),
        ("write p99, ms", "write_p99_ms", ",.0f"),
    ),
    "kill": (
        ("connections lost", "lost_connections", ","),
        ("sessions expired", "expired_sessions", ","),
        ("events lost", "missed_events", ","),
        ("reconnect p99, ms", "reconnect_p99_ms", ",.0f"),
        ("event p99, ms", "event_p99_ms", ",.0f"),
        ("write p99, ms", "write_p99_ms", ",.0f"),
    ),
}
#: The rows that end each phase.
DRIVER_ROWS = (
    ("CPU of the driver, worst 5 s", "driver_cores", ".0%"),
    ("of its busiest process", "driver_cpu_share", ".0%"),
    ("longest wait of a process for a core, share of 5 s", "driver_wait_share", ".0%"),
    ("the driver was late by, ms", "driver_late_ms", ",.0f"),
)


def scale_table(measured: Sequence[dict[str, Any]]) -> str:
    """A column for each run; rows that no run has are left out."""
    rows = [["", *(run["title"] for run in measured)]]
    for phase, lines in ROWS.items():
        for title, figure, form in (*lines, *DRIVER_ROWS):
            values = [run.get(phase, {}).get(figure) for run in measured]
            if any(value is not None for value in values):
                rows.append([f"{phase}: {title}", *("" if value is None else f"{value:{form}}" for value in values)])
        marks = ["void" if run.get(phase, {}).get("void") else "" for run in measured]
        if any(marks):
            rows.append([f"{phase}: the driver fell behind", *marks])
    return table(rows)


def faults(measured: Sequence[dict[str, Any]]) -> list[str]:
    """A line for each count that should be 0 and is not, in the phases that are not void."""
    return [
        f"{run['title']}, {phase}: {fault}: {run[phase][fault]}"
        for run in measured
        for phase in run["phases"]
        for fault in FAULTS
        if run[phase][fault] and not run[phase]["void"]
    ]


def void_phases(measured: Sequence[dict[str, Any]]) -> list[str]:
    """A line for each phase in which the driver fell behind."""
    return [
        f"{run['title']}, {phase}: void: {run[phase]['void']}"
        for run in measured
        for phase in run["phases"]
        if run[phase]["void"]
    ]


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.scale", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--sessions", type=int, help="measure one cluster with so many sessions, instead of the standard runs")
    add("--proxies", type=int, default=0, choices=range(17), metavar="0..16", help="its proxies (default 0)")
    add("--zookeeper", action="store_true", help="that cluster is a ZooKeeper ensemble")
    add("--only", action="append", choices=PHASES, help="run this phase only; may be repeated")
    add("--watches", type=int, default=5, help="watches of each session (default 5)")
    add("--reads", type=int, default=10_000, help="reads a second (default 10000)")
    add("--writes", type=int, default=1_000, help="writes a second (default 1000)")
    add("--hot-interval", type=float, default=7.0, help="seconds between changes of the hot key (default 7)")
    add("--rewatch-delay", type=float, default=2.0, help="seconds from an event to the read, at least (default 2)")
    add("--seconds", type=float, default=20.0, help="measured seconds of a phase; thrice that with kills (default 20)")
    add("--jvm-warm-up", type=float, default=20.0, help="seconds of load that ZooKeeper gets first (default 20)")
    add("--port", type=int, default=21890, help="first port to use, of up to 26 in a row (default 21890)")
    add("--directory", type=Path, default=CACHE, help="where the servers keep their data meanwhile")
    add("--json", type=Path, default=CACHE / "scale.json", help="file for every figure")
    options = parser.parse_args(arguments)
    if options.sessions is None and (options.proxies or options.zookeeper):
        parser.error("--proxies and --zookeeper describe one cluster: add --sessions")
    if options.zookeeper and options.proxies:
        parser.error("ZooKeeper has no proxies: leave out --proxies")
    return options


def chosen_runs(options: argparse.Namespace) -> list[Run]:
    runs = [Run(options.sessions, options.proxies, PHASES, options.zookeeper)] if options.sessions else STANDARD
    return [
        replace(run, phases=phases)
        for run in runs
        if (phases := [phase for phase in run.phases if phase in (options.only or PHASES)])
        and (not run.zookeeper or options.zookeeper or can_run_zookeeper())
    ]


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    for directory in options.directory, options.json.parent:
        directory.mkdir(parents=True, exist_ok=True)
    report: dict[str, Any] = {"machine": machine(), "runs": []}
    errors, voids = [], []
    if not can_run_zookeeper():
        say(NOT_MEASURED)
    for run in chosen_runs(options):
        try:
            report["runs"].append(measure(run, options))
        except (DriverError, ServerError) as error:
            (voids if isinstance(error, VoidRun) else errors).append(f"{run.title}: {error}")
    print(scale_table(report["runs"]))
    options.json.write_text(json.dumps(report, indent=1) + "\n")
    errors += faults(report["runs"])
    voids += void_phases(report["runs"])
    say("\n".join([*errors, *voids, f"every figure is in {options.json}"]))
    return 1 if errors else EXIT_VOID if voids else 0


if __name__ == "__main__":
    sys.exit(main())
