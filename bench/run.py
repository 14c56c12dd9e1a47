"""Measures znoded and, if Java and Maven are installed, ZooKeeper 3.9.5 beside it, and prints how they compare.

    python -m bench              every closed-loop and open-loop workload, five rounds of each server in turn
    python -m bench --cell       the same for a cell of three members beside an ensemble of three servers
    python -m bench --traffic    what applications send: ACLs, lists, multis, large values, mutual TLS
    python -m bench --distant    linearizable reads of members that are 1 ms and 10 ms apart
    python -m bench --etcd       three members beside three of etcd instead: idle, on loopback, 1 ms and 10 ms apart
    python -m bench --memory     memory: a million znodes, a restart, pauses beside checkpoints, idle sessions

Both servers run on this machine and on one disk, and only one is under load at a time. Rounds that do not count
come first, so that a Java virtual machine has compiled its code. docs/reference/performance.md describes the method.
"""

from __future__ import annotations

import argparse
import datetime
import json
import os
import platform
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import asdict, replace
from functools import partial
from itertools import count, groupby
from pathlib import Path
from statistics import median
from typing import Any, TypeVar

from bench.cell import Cluster, etcd_cell, znoded_cell, zookeeper_cell
from bench.driver import (
    CACHE,
    EXIT_VOID,
    DriverError,
    NullServer,
    Result,
    build,
    driver_cell,
    exit_status,
    load,
    void_reason,
)
from bench.etcd import EtcdMember, etcd_version
from bench.lock import handovers
from bench.memory import measure_memory, memory_table
from bench.open_loop import CELL_OPEN_LOOPS, OPEN_LOOPS, SETTINGS, OpenLoop, open_loop_table
from bench.server import Server, ServerError, Tls
from bench.table import table
from bench.tier import cpu_shares
from bench.workloads import (
    BESIDE_ETCD,
    CELL_WORKLOADS,
    CLOSED_LOOPS,
    DISTANT_READS,
    JVM_WARM_UP,
    TRAFFIC,
    WORKLOADS,
    Data,
    Workload,
    needs_cell,
)
from bench.znoded import Znoded
from bench.zookeeper import HEAP_MB, NOT_MEASURED, ZooKeeper, can_run_zookeeper, server_jars
from znoded.testing.certificates import make_certificates

Progress = Callable[[str], None]
Measured = Server | Cluster
M = TypeVar("M", bound=Measured)

VALUE_BYTES = 100
MEMORY_ZNODES = 1_000_000
MEMORY_SESSIONS = 10_000
CEILING_S = 0.5
WARM_UP_CONNECTIONS = 20
#: The driver takes no shorter time.
MIN_RUN_S = 0.1


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    with_zookeeper = not options.etcd and can_run_zookeeper()
    options.directory.mkdir(parents=True, exist_ok=True)
    report: dict[str, Any] = {"machine": machine(), "servers": ["znoded", *(["ZooKeeper"] if with_zookeeper else [])]}
    try:
        jars = server_jars() if with_zookeeper else None
        if options.memory:
            with scratch_servers(make_servers, jars, options) as (servers, _):
                znodes, sessions = options.znodes or MEMORY_ZNODES, options.sessions or MEMORY_SESSIONS
                report["memory"] = measure_memory(servers, znodes, sessions, say)
            print(memory_table(report["memory"]))
        elif options.etcd:
            measure_beside_etcd(options, report)
        else:
            measure_workloads(jars, options, report)
    except (DriverError, ServerError) as error:
        print(error, file=sys.stderr)
        return exit_status(error)
    if not with_zookeeper and not options.etcd:
        say(NOT_MEASURED)
    options.json.parent.mkdir(parents=True, exist_ok=True)
    options.json.write_text(json.dumps(report, indent=1) + "\n")
    voids = [
        f"{one['title']}, {server}: void: {reason}"
        for one in (*report.get("speed", ()), *report.get("open_loop", ()))
        for server, runs in one["runs"].items()
        if (reason := void_reason(runs))
    ]
    say("\n".join([*voids, f"every figure is in {options.json}"]))
    return EXIT_VOID if voids else 0


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench", description="Measure znoded, and ZooKeeper beside it.")
    what = parser.add_mutually_exclusive_group()
    what.add_argument("--memory", action="store_true", help="measure memory, restarts and pauses instead of speed")
    what.add_argument("--cell", action="store_true", help="measure the speed of cells of three instead of one server")
    what.add_argument("--traffic", action="store_true", help="measure ACLs, lists, multis, large values and mutual TLS")
    what.add_argument("--distant", action="store_true", help="measure linearizable reads between distant members")
    what.add_argument("--etcd", action="store_true", help="measure a cell of three beside the `etcd` on the PATH")
    parser.add_argument(
        "--only",
        action="append",
        choices=dict.fromkeys(each.name for each in (*CLOSED_LOOPS, *BESIDE_ETCD, *OPEN_LOOPS, *CELL_OPEN_LOOPS)),
        help="measure this workload only; may be repeated",
    )
    parser.add_argument("--closed-loop", action="store_true", help="leave out the open-loop workloads")
    parser.add_argument("--rounds", type=int, default=5, help="rounds that count (default 5)")
    parser.add_argument("--seconds", type=float, default=5.0, help="measured seconds of a round (default 5)")
    parser.add_argument("--warm-up", type=float, default=1.0, help="seconds before them that do not count (default 1)")
    parser.add_argument(
        "--jvm-warm-up", type=float, default=25.0, help="seconds of load for each new ZooKeeper first (default 25)"
    )
    parser.add_argument("--size", type=int, help="bytes of a value (default 100; 1000 in the big tree)")
    parser.add_argument("--threads", type=int, default=1, help="threads of the load driver (default 1)")
    parser.add_argument("--znodes", type=int, help="znodes of the memory measurement or an open-loop workload")
    parser.add_argument("--sessions", type=int, help="sessions of the memory measurement or an open-loop workload")
    parser.add_argument("--watches", type=int, help="watches of each session in an open-loop workload")
    parser.add_argument("--reads", type=int, help="reads a second in an open-loop workload")
    parser.add_argument("--writes", type=int, help="writes a second in an open-loop workload")
    parser.add_argument("--hot-interval", type=float, help="seconds between changes of the key that all sessions watch")
    parser.add_argument(
        "--port", type=int, default=21890, help="first port to use, of up to 25 in a row (default 21890)"
    )
    parser.add_argument("--directory", type=Path, default=CACHE, help="where the servers keep their data meanwhile")
    parser.add_argument("--json", type=Path, default=CACHE / "results.json", help="file for every figure")
    options = parser.parse_args(arguments)
    known = BESIDE_ETCD if options.etcd else (*CLOSED_LOOPS, *OPEN_LOOPS, *CELL_OPEN_LOOPS)
    if others := set(options.only or ()) - {each.name for each in known}:
        parser.error(f"{', '.join(sorted(others))}: measured only {'without' if options.etcd else 'with'} --etcd")
    return options


def chosen_workloads(options: argparse.Namespace) -> tuple[Sequence[Workload], Sequence[OpenLoop]]:
    if options.etcd:
        return [each for each in BESIDE_ETCD if not options.only or each.name in options.only], ()
    if options.only:
        closed = [each for each in CLOSED_LOOPS if each.name in options.only]
        return closed, [each for each in (*OPEN_LOOPS, *CELL_OPEN_LOOPS) if each.name in options.only]
    if options.traffic or options.distant:
        return TRAFFIC if options.traffic else DISTANT_READS, ()
    return (CELL_WORKLOADS, CELL_OPEN_LOOPS) if options.cell else (WORKLOADS, OPEN_LOOPS)


def make_servers(directory: Path, ports: Iterator[int], jars: Path | None, heap_mb: int) -> list[Server]:
    servers: list[Server] = [Znoded(directory / "znoded", next(ports), admin_port=next(ports))]
    if jars is not None:
        servers.append(ZooKeeper(jars, directory / "zookeeper", next(ports), heap_mb))
    return servers


def make_cells(
    directory: Path, ports: Iterator[int], jars: Path | None, heap_mb: int, relayed: bool = False, etcd: bool = False
) -> list[Cluster]:
    cells = [znoded_cell(directory / "znoded", ports, relayed)]
    if jars is not None:
        cells.append(zookeeper_cell(jars, directory / "zookeeper", ports, heap_mb, relayed))
    if etcd:
        cells.append(etcd_cell(directory / "etcd", ports, relayed))
    return cells


def members_of(server: Measured) -> Sequence[Server]:
    return server.members if isinstance(server, Cluster) else [server]


def configure_tls(servers: Sequence[Measured], directory: Path, ports: Iterator[int]) -> None:
    made, key_store = make_certificates(directory), directory / "server.pem"
    key_store.write_bytes(made.server_key.read_bytes() + made.server_certificate.read_bytes())
    for server in servers:
        for member in members_of(server):
            member.tls = Tls(next(ports), key_store, made.ca_certificate)


@contextmanager
def scratch_servers(
    make: Callable[[Path, Iterator[int], Path | None, int], Sequence[M]],
    jars: Path | None,
    options: argparse.Namespace,
    heap_mb: int = HEAP_MB,
    tls: bool = False,
) -> Iterator[tuple[Sequence[M], int]]:
    """Servers with empty directories, not started yet, and a spare port. They are stopped and removed at the end."""
    with tempfile.TemporaryDirectory(dir=options.directory, prefix="run-") as scratch:
        ports = count(options.port)
        servers = make(Path(scratch), ports, jars, heap_mb)
        if tls:
            configure_tls(servers, Path(scratch).resolve(), ports)
        try:
            yield servers, next(ports)
        finally:
            for server in servers:
                server.stop()


def machine() -> dict[str, Any]:
    """What the figures depend on."""
    return {
        "date": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "processors": os.cpu_count(),
        "kernel": platform.release(),
        "python": platform.python_version(),
        "load_average_before": os.getloadavg()[0],
    }


def measure_beside_etcd(options: argparse.Namespace, report: dict[str, Any]) -> None:
    """Print etcd's version, the CPU time of both clusters without clients, and the workloads."""
    report |= {"servers": ["znoded", EtcdMember.name], "etcd_version": etcd_version()}
    print(f"etcd {report['etcd_version']}\n", flush=True)
    with scratch_servers(partial(make_cells, etcd=True), None, options) as (cells, _):
        for cell in cells:
            cell.start()
        time.sleep(options.seconds)  # the work of the start does not count

        def run(cell: Measured) -> Result:
            return {"cpu_share": sum(cpu_shares([member.pid for member in members_of(cell)], options.seconds))}

        report["idle"] = idle = measure_rounds(cells, "idle", run, options)
    shares = medians(list(idle.values()), "cpu_share", "{:.1%}")
    print(table([["three servers", *idle], ["CPU when idle, share of a core", *shares]]), end="\n\n", flush=True)
    measure_workloads(None, options, report)


def measure_workloads(jars: Path | None, options: argparse.Namespace, report: dict[str, Any]) -> None:
    """Measure and print the closed-loop workloads, then the open-loop ones.

    Those over TLS, those through a relay and each open-loop one have new servers.
    """
    make: Callable[..., Sequence[Measured]]
    closed, open_loops = chosen_workloads(options)
    groups = groupby(closed, lambda each: (needs_cell(each.name), each.tls, each.round_trip_ms > 0))
    for (is_cell, tls, relayed), workloads in groups:
        if tls and not options.only and not tls_driver_builds():
            continue
        make = partial(make_cells, relayed=relayed, etcd=options.etcd) if is_cell else make_servers
        with scratch_servers(make, jars, options, tls=tls) as (servers, null_port):
            report.setdefault("speed", []).extend(measure_speed(servers, list(workloads), null_port, options))
    if "speed" in report:
        print(speed_table(report["speed"]), flush=True)
    if options.closed_loop:
        return
    settings = {name: value for name in SETTINGS if (value := getattr(options, name)) is not None}
    for workload in (replace(each, **settings) for each in open_loops):
        make = make_cells if needs_cell(workload.name) else make_servers
        with scratch_servers(make, jars, options, workload.heap_mb) as (servers, _):
            report.setdefault("open_loop", []).append(measure_open_loop(servers, workload, options))
    if "open_loop" in report:
        print(open_loop_table(report["open_loop"]))


def tls_driver_builds() -> bool:
    try:
        build("load", tls=True)
    except DriverError as error:
        say(f"TLS is not measured: its driver needs OpenSSL's headers (Debian: libssl-dev). {error}")
        return False
    return True


def measure_rounds(
    servers: Sequence[M], title: str, run: Callable[[M], Result], options: argparse.Namespace
) -> dict[str, list[Result]]:
    """The rounds of each server by name. They take turns."""
    runs: dict[str, list[Result]] = {server.name: [] for server in servers}
    for number in range(1, options.rounds + 1):
        say(f"{title}: round {number} of {options.rounds}")
        for server in servers:
            runs[server.name].append(run(server))
    return runs


def measure_open_loop(servers: Sequence[Measured], workload: OpenLoop, options: argparse.Namespace) -> dict[str, Any]:
    """The workload's settings, and the runs of each server by name."""
    for server in servers:
        say(f"starting and filling {server.name}")
        server.start()
        workload.fill(server.ports)

    def run(server: Measured) -> Result:
        return workload.run(server.ports, options.seconds, options.warm_up)

    for server in servers:
        warm_at_s = time.monotonic() + (options.jvm_warm_up if server.name == ZooKeeper.name else 0)
        run(server)
        while time.monotonic() < warm_at_s:
            run(server)
    return {**asdict(workload), "runs": measure_rounds(servers, workload.title, run, options)}


def measure_speed(
    servers: Sequence[Measured], workloads: Sequence[Workload], null_port: int, options: argparse.Namespace
) -> list[dict[str, Any]]:
    """For each workload: the runs of each server by name, and the driver's ceiling."""
    warm_up = jvm_warm_up(workloads)
    for server in servers:
        say(f"starting {server.name}")
        server.start()
        for data in dict.fromkeys(each.data for each in (*warm_up, *workloads)):
            fill(server, data, options)
    jvms = [server for server in servers if server.name == ZooKeeper.name]
    for jvm in jvms if options.jvm_warm_up else ():
        say(f"warming {jvm.name}")
        step_s = max(options.jvm_warm_up / len(warm_up), MIN_RUN_S)
        for step in warm_up:
            run_on(step, lasting(step_s, options), jvm)
    measured = []
    for workload in workloads:
        run = partial(run_on, workload, options)
        for peer in servers[1:]:  # an uncounted round
            run(peer)
        measured.append(
            {
                "workload": workload.name,
                "title": workload.title,
                "goal": workload.goal,
                "runs": measure_rounds(servers, workload.title, run, options),
                "ceiling": measure_ceiling(workload, null_port, options),
            }
        )
    return measured


def jvm_warm_up(workloads: Sequence[Workload]) -> Sequence[Workload]:
    """For application traffic, these workloads themselves, each with enough connections to keep the server busy."""
    if not any(each.data for each in workloads):
        return JVM_WARM_UP
    return [replace(each, connections=max(each.connections, WARM_UP_CONNECTIONS), at=None) for each in workloads]


def fill(server: Measured, data: Data | None, options: argparse.Namespace) -> None:
    mode, login = (data.mode, data.is_private) if data else ("fill", False)
    tls = members_of(server)[0].tls
    protocol = {"etcd": 1} if server.name == EtcdMember.name else {"depth": 16, "login": int(login)}
    load(server.ports, mode, tls is not None, connections=10, **protocol, **where(data, tls, options))


def where(data: Data | None, tls: Tls | None, options: argparse.Namespace) -> dict[str, float | str]:
    """The driver's options that are the same for filling and for measuring."""
    found: dict[str, float | str] = {"size": value_bytes(options)}
    if data:
        found |= {"prefix": data.prefix, "keys": data.keys, "size": data.size_bytes or found["size"]}
    if tls:
        found["certificate"] = str(tls.key_store)
    return found


def measure_ceiling(workload: Workload, port: int, options: argparse.Namespace) -> Result | None:
    """A run against the null server, which knows no application traffic, no locks, no other members and no gRPC."""
    if workload.data or workload.mode == "lock" or workload.round_trip_ms or options.etcd:
        return None
    with NullServer(port, value_bytes(options)):
        return run_workload([port], workload, lasting(CEILING_S, options))


def lasting(seconds: float, options: argparse.Namespace) -> argparse.Namespace:
    return argparse.Namespace(**{**vars(options), "seconds": seconds, "warm_up": 0})


def value_bytes(options: argparse.Namespace) -> int:
    return VALUE_BYTES if options.size is None else int(options.size)


def run_on(workload: Workload, options: argparse.Namespace, server: Measured) -> Result:
    ports = server.ports
    if isinstance(server, Cluster):
        if server.relay:
            server.relay.delay(workload.round_trip_ms)
        if workload.at:
            ports = server.leader().ports if workload.at == "leader" else [server.follower_port()]
    serializable = workload.serializable and server.knows_serializable
    is_etcd = server.name == EtcdMember.name
    result = run_workload(ports, workload, options, serializable, members_of(server)[0].tls, is_etcd)
    needs_quorum = workload.mode == "set" or (server.knows_serializable and not serializable)
    if needs_quorum and result["requests"] and result["p50_ms"] < workload.round_trip_ms:
        raise ServerError(f"{server.name} bypasses the relay: {workload.title} took {result['p50_ms']} ms")
    return result


def run_workload(
    ports: list[int],
    workload: Workload,
    options: argparse.Namespace,
    serializable: bool = False,
    tls: Tls | None = None,
    is_etcd: bool = False,
) -> Result:
    timing = {"seconds": options.seconds, "warm_up": options.warm_up} if workload.timed else {}
    if workload.mode == "lock":
        return handovers(ports, workload.connections, **timing)
    threads = 1 if workload.mode == "fanout" else min(options.threads, workload.connections)
    return load(
        ports,
        workload.mode,
        tls is not None,
        connections=workload.connections,
        depth=workload.depth,
        threads=threads,
        serializable=int(serializable),
        login=int(workload.data is not None),
        etcd=int(is_etcd),
        **where(workload.data, tls, options),
        **timing,
    )


def speed_table(measured: Sequence[dict[str, Any]]) -> str:
    """Medians over the rounds, in the form of docs/reference/performance.md. A column that is empty is left out.

    The ratio is of znoded's rate to the other server's, and the range is of the rounds' ratios.
    """
    names = ["znoded", EtcdMember.name if EtcdMember.name in measured[0]["runs"] else ZooKeeper.name]
    figures = ["p50, ms", "p99, ms", *names, "ratio", "range", "goal"]
    rows = [["workload", *figures, "driver's CPU", "driver's ceiling"]]
    for is_cell, group in groupby(measured, lambda one: needs_cell(one["workload"])):
        rows.append(["**Three servers**" if is_cell else "**One server**", *[""] * (len(rows[0]) - 1)])
        rows += (speed_row(one, names) for one in group)
    columns = [column for column in zip(*rows, strict=True) if any(column[1:])]
    return table(list(zip(*columns, strict=True)))


def speed_row(one: dict[str, Any], names: Sequence[str]) -> list[str]:
    both = [one["runs"].get(name, []) for name in names]
    return [
        one["title"],
        *(" / ".join(filter(None, medians(both, figure, "{:.2f}"))) for figure in ("p50_ms", "p99_ms")),
        *medians(both, "requests_per_s", "{:,.0f}/s"),
        *ratio_and_range(*([run["requests_per_s"] for run in runs] for runs in both)),
        f"{one['goal']:.1f}" if one["goal"] else "",
        " / ".join(filter(None, map(driver_cell, both))),
        f"{one['ceiling']['requests_per_s']:,.0f}/s" if one["ceiling"] else "",
    ]


def medians(both: list[list[Result]], figure: str, form: str) -> list[str]:
    return [form.format(median(run[figure] for run in runs)) if runs else "" for runs in both]


def ratio_and_range(ours: list[float], theirs: list[float]) -> list[str]:
    if not theirs or not all(theirs):
        return ["", ""]
    ratios = [our / their for our, their in zip(ours, theirs, strict=True)]
    return [f"{median(ours) / median(theirs):.2f}", f"{min(ratios):.2f} to {max(ratios):.2f}"]


def say(line: str) -> None:
    print(line, file=sys.stderr, flush=True)
