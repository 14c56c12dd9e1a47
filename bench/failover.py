"""The failover of three servers with many sessions: znoded, and ZooKeeper beside it if Java and Maven are there.

The sessions are spread over the servers. They ping, hold watches, and read and write at a steady rate. A key that
all of them watch changes regularly. In each round the leader is killed with SIGKILL, and stays down until the round
ends. The two clusters take turns, and ZooKeeper is warmed up before each round, since one of its JVMs is new.

The clients are the same for both. Before each attempt to resume its session, a client waits for a random time of up
to a second, as ZooKeeper's Java client does. It tries the servers in turn, each for a third of the session timeout.

The exit status is 1 if a session expired, an event was lost or a request failed. A round in which the driver fell
behind is void, and so are its faults. The exit status is then 3, unless a valid round had a fault.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from statistics import median

from bench.cell import Cluster, zookeeper_cell
from bench.driver import (
    CACHE,
    EXIT_VOID,
    FAULTS,
    BackgroundSteady,
    DriverError,
    Result,
    driver_cell,
    exit_status,
    load,
)
from bench.run import machine, measure_rounds, say, scratch_servers
from bench.scale import ZOOKEEPER_HEAP_MB, warm_up_jvms
from bench.server import ServerError
from bench.table import table
from bench.tier import large_members
from bench.zookeeper import NOT_MEASURED, ZooKeeper, can_run_zookeeper, server_jars

#: When the leader is killed, as a share of `--seconds`.
KILL_AT = 0.25
#: The watched key changes so long after the kill, while sessions have no connection and could miss the event.
CHANGE_AFTER_KILL_S = 0.5
#: A session reads the changed key again after one to two times this delay.
REWATCH_DELAY_S = 1.0
#: A single process of the driver can get too little CPU time beside ZooKeeper's threads to reconnect on time.
SESSIONS_PER_PROCESS = 2_500

#: The title of a row, and its figure in the driver's result.
ROWS = (
    ("longest gap in acknowledged writes, ms", "write_gap_ms"),
    ("sessions that had to reconnect", "disconnected_sessions"),
    ("reconnect p50, ms", "reconnect_p50_ms"),
    ("reconnect p99, ms", "reconnect_p99_ms"),
    ("until the last session is back, ms", "all_resumed_ms"),
    ("reads and writes that met no connection", "interrupted"),
    ("p99 of the other writes, ms", "write_p99_ms"),
    ("sessions expired", "expired_sessions"),
    ("sessions not back at the end", "lost_sessions"),
    ("events missed", "missed_events"),
    ("the driver was late by, ms", "driver_late_ms"),
)


def make_cells(directory: Path, ports: Iterator[int], jars: Path | None, heap_mb: int) -> list[Cluster]:
    cells = [Cluster(large_members(directory / "znoded", ports))]
    if jars is not None:
        cells.append(zookeeper_cell(jars, directory / "zookeeper", ports, heap_mb))
    return cells


def fail_over(options: argparse.Namespace, cell: Cluster) -> Result:
    """Run one round, and start the killed server again. Returns the driver's result."""
    if cell.name == ZooKeeper.name:
        warm_up_jvms(cell.ports, options.jvm_warm_up)
    kill_s = KILL_AT * options.seconds
    with BackgroundSteady(
        cell.ports,
        sessions=options.sessions,
        sessions_per_process=SESSIONS_PER_PROCESS,
        watches=options.watches,
        reads=options.reads,
        writes=options.writes,
        session_timeout_ms=options.session_timeout * 1000,
        hot_interval=kill_s + CHANGE_AFTER_KILL_S,
        rewatch_delay=REWATCH_DELAY_S,
        reconnect=1,
        warm_up=0,
        seconds=options.seconds,
    ) as driver:
        time.sleep(kill_s)
        cell.leader().kill()
        result = driver.finish()
    cell.start()
    return result


def failover_table(runs: dict[str, list[Result]]) -> str:
    """A column for each cluster, with the median of its rounds and their range."""

    def cell(values: list[float]) -> str:
        middle, least, most = (f"{pick(values):,.0f}" for pick in (median, min, max))
        return middle if least == most else f"{middle} ({least} to {most})"

    rows = [[title, *(cell([run[figure] for run in rounds]) for rounds in runs.values())] for title, figure in ROWS]
    cores = (max(run["driver_cores"] for run in rounds) for rounds in runs.values())
    rows.append(["CPU of the driver, worst 5 s", *map("{:.0%}".format, cores)])
    rows.append(["of its busiest process", *map(driver_cell, runs.values())])
    return table([["", *runs], *rows])


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.failover", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--sessions", type=int, default=10_000, help="sessions of each cluster (default 10000)")
    add("--session-timeout", type=float, default=10.0, help="their timeout in seconds (default 10)")
    add("--watches", type=int, default=5, help="watches of each session (default 5)")
    add("--reads", type=int, default=1_000, help="reads a second (default 1000)")
    add("--writes", type=int, default=500, help="writes a second (default 500)")
    add("--rounds", type=int, default=5, help="failovers of each cluster (default 5)")
    add("--seconds", type=float, default=20.0, help="seconds of a round; the kill is after a quarter (default 20)")
    add("--jvm-warm-up", type=float, default=20.0, help="seconds of load before each round of ZooKeeper (default 20)")
    add("--port", type=int, default=21890, help="first port to use, of up to 18 in a row (default 21890)")
    add("--directory", type=Path, default=CACHE, help="where the servers keep their data meanwhile")
    add("--json", type=Path, default=CACHE / "failover.json", help="file for every figure")
    return parser.parse_args(arguments)


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    for directory in options.directory, options.json.parent:
        directory.mkdir(parents=True, exist_ok=True)
    if not can_run_zookeeper():
        say(NOT_MEASURED)
    report = {"machine": machine()}
    try:
        jars = server_jars() if can_run_zookeeper() else None
        with scratch_servers(make_cells, jars, options, ZOOKEEPER_HEAP_MB) as (cells, _):
            for cell in cells:
                cell.start()
                load(cell.ports, "fill", depth=16)
            report["runs"] = runs = measure_rounds(cells, "failover", partial(fail_over, options), options)
    except (DriverError, ServerError) as error:
        say(str(error))
        return exit_status(error)
    print(failover_table(runs))
    options.json.write_text(json.dumps(report, indent=1) + "\n")
    rounds = {f"{name}, round {number}": run for name in runs for number, run in enumerate(runs[name], 1)}
    voids = [f"{title}: void: {run['void']}" for title, run in rounds.items() if run["void"]]
    valid = {title: run for title, run in rounds.items() if not run["void"]}
    faults = [f"{title}: {fault}: {run[fault]}" for title, run in valid.items() for fault in FAULTS if run[fault]]
    say("\n".join([*faults, *voids, f"every figure is in {options.json}"]))
    return 1 if faults else EXIT_VOID if voids else 0


if __name__ == "__main__":
    sys.exit(main())
