"""What clients notice of one sick member, beside ZooKeeper: python -m bench.sick_member [--only CASE ...]

Two readers and two writers begin at each of three members, and know all three. As many know only the proxy, or
ZooKeeper's observer. Reads are each product's default: linearizable at znoded, local at ZooKeeper.
The cases `overload*` and `all-slow` have no member that is worse than the others, so nothing should move.
"""

from __future__ import annotations

import argparse
import asyncio
import gc
import random
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import count, groupby
from pathlib import Path

from bench.driver import CACHE, DriverError, driver_cell, load
from bench.paced_client import PATH, REQUESTS, PacedClient, p99_ms
from bench.run import say
from bench.server import Server, ServerError
from bench.sick_cluster import (
    SickCluster,
    SickZnoded,
    SickZooKeeper,
    own_cpu_cgroup,
    throttled_by_quota,
    throttled_by_signals,
)
from bench.table import table
from bench.tier import cpu_shares
from bench.zookeeper import NOT_MEASURED, can_run_zookeeper, server_jars
from tests.faults.drill.disk import PAUSED_S

SICK_CASES = [
    f"{kind}-{role}" for kind in ("slow-disk", "hung-disk", "cpu", "delay") for role in ("leader", "follower")
]
OTHER_CASES = ["overload", "overload-leader", "overload-follower", "all-slow"]
SLOW_FSYNC_S = 0.25
ROUND_TRIP_MS = 50
CLIENTS_PER_KIND = 2
#: For every client to be served: before a case, and after its fault has ended.
SERVED_TIMEOUT_S = 60
PREFIX = PATH.decode()


def parse_arguments(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m bench.sick_member", description=__doc__)
    add = parser.add_argument
    add("--only", nargs="+", choices=SICK_CASES + OTHER_CASES, default=SICK_CASES, metavar="CASE", help="%(choices)s")
    add("--server", choices=("znoded", "zookeeper"), help="measure only this one")
    add("--seconds", type=float, default=7, help="measured while healthy, and again while sick (default 7)")
    add("--settle", type=float, default=15, help="seconds after the onset that do not count (default 15)")
    add("--rate", type=float, default=5, help="operations a second of each of the 16 clients (default 5)")
    add("--overload-seconds", type=float, default=20, help="length of an overload (default 20)")
    add("--jvm-warm-up", type=float, default=25, help="seconds of load for each new ZooKeeper leader (default 25)")
    add("--signals", action="store_true", help="take the CPU away by SIGSTOP, even if a cgroup can be made")
    add("--port", type=int, default=27_600, help="the first of 21 ports (default 27600)")
    add("--directory", type=Path, default=CACHE, help="where the servers keep their data")
    return parser.parse_args(arguments)


def sickness(case: str, servers: SickCluster, member: Server, by_signals: bool) -> AbstractContextManager[None]:
    """The fault of a case, which lasts while the block does."""
    if case == "all-slow":
        return servers.slow_disks(servers.cluster.members, SLOW_FSYNC_S)
    if "disk" in case:
        return servers.slow_disks([member], PAUSED_S if case.startswith("hung") else SLOW_FSYNC_S)
    if case.startswith("delay"):
        return servers.delayed(member, ROUND_TRIP_MS)
    if case.startswith("cpu"):
        cgroup = None if by_signals else own_cpu_cgroup()
        say(f"  a tenth of a core by {'a cgroup quota' if cgroup else 'SIGSTOP and SIGCONT'}")
        return throttled_by_quota(member.pid, cgroup) if cgroup else throttled_by_signals(member.pid)
    return nullcontext()


def overload(ports: Sequence[int], seconds: float) -> int:
    """Saturate these servers. Returns how often the driver lost a connection or a request, and had to start again."""
    failures, until_s = 0, time.monotonic() + seconds
    while (left_s := until_s - time.monotonic()) > 0.5:
        try:
            result = load(ports, "mixed", prefix=PREFIX, reads=0.5, depth=32, seconds=left_s, warm_up=0)
            figures = f"{result['requests_per_s']:,.0f} requests/s, p99 {result['p99_ms']:.0f} ms"
            say(f"  overload: {figures}; driver's CPU {driver_cell([result])}")
        except DriverError as error:
            say(f"  {error}")
            failures += 1
            time.sleep(0.5)
    return failures


def make_clients(servers: SickCluster) -> Iterator[PacedClient]:
    ports = servers.cluster.ports
    for kind in [*REQUESTS] * CLIENTS_PER_KIND:
        yield PacedClient(kind, servers.proxy.ports)
        for first in ports:
            others = [port for port in ports if port != first]
            yield PacedClient(kind, [first, *random.sample(others, len(others))])


async def until_served(clients: Sequence[PacedClient]) -> None:
    """Wait until each client has finished a new operation. By then it knows whether its session was lost."""
    began_s = time.monotonic()
    while any(each.served_until_s < began_s for each in clients):
        if time.monotonic() > began_s + SERVED_TIMEOUT_S:
            raise DriverError(f"a client was not served for {SERVED_TIMEOUT_S} s, although no member is sick")
        await asyncio.sleep(0.1)


def latencies(
    clients: Sequence[PacedClient], healthy: tuple[float, float], sick: tuple[float, float]
) -> dict[str, str]:
    """The cells with the p99 of reads and of writes in the two spans of time."""
    cells = {}
    for kind in REQUESTS:
        operations = [each for client in clients if client.kind == kind for each in client.operations]
        before_ms, after_ms = p99_ms(operations, *healthy), p99_ms(operations, *sick)
        cells[f"{kind} p99 ms, healthy"] = f"{before_ms:,.1f}"
        cells[f"{kind} p99 ms, sick"] = f"{after_ms:,.1f}"
        cells[f"{kind} ratio"] = f"{after_ms / before_ms:,.1f}"
    return cells


async def observe(
    case: str, servers: SickCluster, clients: Sequence[PacedClient], options: argparse.Namespace
) -> dict[str, str]:
    """Run a case beside running clients. Returns its row, by heading."""
    await until_served(clients)
    began_s = time.monotonic()
    shares = await asyncio.to_thread(cpu_shares, [each.pid for each in servers.cluster], options.seconds)
    healthy = began_s, time.monotonic()
    say(f"  healthy, the members take {', '.join(f'{share:.0%}' for share in shares)} of a core")
    member = servers.follower() if case.endswith("follower") else servers.cluster.leader()
    changes_before, moves_before = servers.leader_changes(), servers.proxy_moves()
    unfit: dict[int, str] = {}
    with sickness(case, servers, member, options.signals):
        from_s = time.monotonic()
        if case.startswith("overload"):
            ports = servers.cluster.ports if case == "overload" else member.ports
            fault = asyncio.create_task(asyncio.to_thread(overload, ports, options.overload_seconds))
        else:
            from_s += options.settle
            fault = asyncio.create_task(asyncio.sleep(options.settle + options.seconds, result=0))
        while case in OTHER_CASES and not fault.done():  # in the other cases, asking would add to the latencies
            unfit |= await asyncio.to_thread(servers.unfit)
            await asyncio.wait([fault], timeout=0.5)
        load_failures = await fault
        sick = from_s, time.monotonic()
        disconnects = load_failures + sum(each.disconnects for each in clients)
        changes, moves = await asyncio.to_thread(servers.leader_changes), await asyncio.to_thread(servers.proxy_moves)
        unfit |= await asyncio.to_thread(servers.unfit)
    await until_served(clients)
    for number, cause in unfit.items():
        say(f"  member {number} was reported unfit: {cause}")
    counted = [each for each in clients if not (case.startswith("delay") and each.ports[0] == member.port)]
    new_leaders = [changes[each] - changes_before[each] for each in changes.keys() & changes_before.keys()]
    return {
        "case": f"{case}, {servers.cluster.name}",
        **latencies(counted, healthy, sick),
        "sessions lost": str(sum(each.sessions_lost for each in clients)),
        "disconnects": str(disconnects),
        "leader changes": str(max(new_leaders, default="?")),
        "proxy moves": "-" if moves is None or moves_before is None else str(moves - moves_before),
        "unfit members": str(len(unfit)) if isinstance(servers, SickZnoded) else "-",
    }


async def measure(case: str, servers: SickCluster, options: argparse.Namespace) -> dict[str, str]:
    say(f"{case}, {servers.cluster.name}")
    clients = list(make_clients(servers))
    async with asyncio.TaskGroup() as tasks:
        running_clients = [tasks.create_task(each.run(options.rate)) for each in clients]
        row = await observe(case, servers, clients, options)
        for each in running_clients:
            each.cancel()
    return row


@contextmanager
def running(jars: Path | None, relayed: bool, options: argparse.Namespace) -> Iterator[SickCluster]:
    """New servers with the znodes of the load: ZooKeeper if there are `jars`, else znoded."""
    options.directory.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=options.directory, prefix="sick-") as scratch:
        directory, ports = Path(scratch).resolve(), count(options.port)
        servers = SickZooKeeper(directory, ports, jars) if jars else SickZnoded(directory, ports)
        with servers.running(relayed):
            load(servers.cluster.ports, "fill", prefix=PREFIX, connections=3, depth=16)
            yield servers


def znoded_rows(options: argparse.Namespace) -> Iterator[dict[str, str]]:
    """Measure each case on a new cluster, which remembers no earlier sickness."""
    for case in options.only:
        with running(None, case.startswith("delay"), options) as servers:
            yield asyncio.run(measure(case, servers, options))


def zookeeper_rows(options: argparse.Namespace) -> Iterator[dict[str, str]]:
    """Measure the cases on shared ensembles, since a JVM takes long to warm up."""
    cases = [case for case in ("all-slow", *SICK_CASES) if case in options.only]
    for relayed, group in groupby(cases, lambda case: case.startswith("delay")):
        with running(server_jars(), relayed, options) as servers:
            warm_leaders = set()
            for case in group:
                servers.cluster.wait_until_it_serves()
                if options.jvm_warm_up and (leader := servers.cluster.leader()) not in warm_leaders:
                    say("warming ZooKeeper")
                    ports = [*servers.cluster.ports, servers.proxy.port]
                    load(ports, "mixed", prefix=PREFIX, reads=0.5, seconds=options.jvm_warm_up, warm_up=0)
                    warm_leaders.add(leader)
                yield asyncio.run(measure(case, servers, options))


def main(arguments: Sequence[str] | None = None) -> int:
    """Print a row for each case and product. After a failure, print those that were measured."""
    options = parse_arguments(arguments)
    rows: list[dict[str, str]] = []
    status = 0
    try:
        if options.server != "zookeeper":
            rows.extend(znoded_rows(options))
        if options.server == "zookeeper" or (options.server is None and can_run_zookeeper()):
            rows.extend(zookeeper_rows(options))
        elif options.server is None:
            say(NOT_MEASURED)
    except* (DriverError, ServerError) as errors:
        say(str(errors.exceptions[0]))
        status = 1
    finally:
        if rows:
            print(table([list(rows[0]), *(list(row.values()) for row in rows)]))
    return status


if __name__ == "__main__":
    gc.disable()  # a collection here would count as the servers' latency
    sys.exit(main())
