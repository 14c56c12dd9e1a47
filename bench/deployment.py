"""Finds the highest rate of writes at which the recommended deployment keeps p99 under 25 ms.

    python -m bench.deployment
    python -m bench.deployment --server znoded --rates 1000 2000 --rounds 1

Five voters and a proxy (for ZooKeeper, an observer) are a round trip of 2 ms apart, and an fsync takes at least 2 ms.
All connections use mutual TLS. 100 sessions at the proxy write 100 bytes in an open loop. A rate holds if most of its
rounds do. The search bisects a list of rates, and begins at the goal of 2,000 a second.

znoded is measured twice. First its proxy is given all voters and chooses by itself, so it moves to the leader. Then it
is given only a follower, where most proxies of a large tier are. That is one round trip more than an observer has.
"""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
from bisect import bisect_left
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from statistics import median
from typing import Any

from bench.cell import znoded_cell, zookeeper_cell
from bench.driver import (
    CACHE,
    EXIT_VOID,
    FAULTS,
    BackgroundSteady,
    DriverError,
    Result,
    build,
    build_preload,
    driver_cell,
    exit_status,
    load,
    void_reason,
)
from bench.run import VALUE_BYTES, configure_tls, machine, say
from bench.server import ServerError
from bench.table import table
from bench.tier import Proxy
from bench.zookeeper import NOT_MEASURED, can_run_zookeeper, server_jars

SERVERS = {"znoded": "znoded", "zookeeper": "ZooKeeper"}
VOTERS, SESSIONS = 5, 100
ROUND_TRIP_MS, FSYNC_MS, P99_LIMIT_MS = 2, 2, 25
#: The goal is in the middle.
RATES = (100, 250, 500, 750, 1_000, 1_250, 1_500, 2_000, 3_000, 4_000, 6_000, 8_000, 12_000, 16_000, 24_000)
#: So long that a write which bypasses the relay on one of its hops stands out.
PROBE_ROUND_TRIP_MS = 50
#: The modes of the voters whose addresses the proxy is given, by `--upstream`.
UPSTREAMS = {"any": ("leader", "follower"), "follower": ("follower",), "leader": ("leader",)}
#: How long a proxy that chooses by itself gets to move to the leader. After that it is measured where it is.
CHOICE_S = 45

#: The rounds at each rate.
Steps = dict[int, list[Result]]


class Deployment:
    """The processes of one product. They end with `running`."""

    def __init__(self, name: str, upstream: str, options: argparse.Namespace, running: ExitStack) -> None:
        self._name, self._options = name, options
        scratch = running.enter_context(tempfile.TemporaryDirectory(dir=options.directory, prefix="run-"))
        directory, ports = Path(scratch).resolve(), count(options.port)
        if name == "znoded":
            cluster = znoded_cell(directory, ports, relayed=True, voters=VOTERS)
            servers = [*cluster, Proxy(directory, next(ports), [])]
        else:
            cluster = zookeeper_cell(server_jars(), directory, ports, relayed=True, voters=VOTERS, observers=1)
            servers = list(cluster)
        self._cluster = cluster
        *self._voters, self._proxy = servers
        configure_tls(servers, directory, ports)
        self._driver_options = {"certificate": str(self._proxy.tls.key_store), "size": VALUE_BYTES}
        library = build_preload("fsync_floor", directory)
        running.callback(cluster.stop)
        for server in servers:
            server.environment |= {"LD_PRELOAD": str(library), "BENCH_FSYNC_US": str(1000 * FSYNC_MS)}
            running.callback(server.kill)
        cluster.start()
        cluster.relay.delay(ROUND_TRIP_MS)
        if isinstance(self._proxy, Proxy):
            given = [voter.peer_address for voter in cluster if voter.mode() in UPSTREAMS[upstream]]
            self._proxy.upstream = ",".join(given) if upstream == "any" else given[0]
        self._proxy.start()
        until_s = time.monotonic() + CHOICE_S
        while upstream == "any" and self.upstream() != "leader" and time.monotonic() < until_s:
            time.sleep(0.2)
        self.closed_loop("fill", connections=10, depth=16)

    def closed_loop(self, mode: str, **settings: float | str) -> Result:
        return load(self._proxy.ports, mode, True, warm_up=0, **self._driver_options, **settings)

    def upstream(self) -> str:
        """The mode of the voter that the proxy follows now. An observer follows the leader."""
        if not isinstance(self._proxy, Proxy):
            return "leader"
        address = self._proxy.metric(b"mntr", "zk_proxy_upstream")
        return next((voter.mode() for voter in self._voters if voter.peer_address == address), "none")

    def check_relay(self) -> None:
        """Raise ServerError unless a write crosses the relay twice: from the proxy, and between the voters."""
        self._cluster.relay.delay(PROBE_ROUND_TRIP_MS)
        write_ms = self.closed_loop("fill", connections=1, keys=5, prefix="/probe")["p50_ms"]
        self._cluster.relay.delay(ROUND_TRIP_MS)
        if write_ms < 2 * PROBE_ROUND_TRIP_MS:
            raise ServerError(
                f"{self._name} bypasses the relay: {PROBE_ROUND_TRIP_MS} ms apart, a write took {write_ms} ms"
            )

    def fsync_ms(self) -> float:
        """The mean fsync time that the median voter reports. Raises ServerError if any voter's is too short."""
        means_ms = [float(voter.metric(b"mntr", "zk_avg_fsynctime") or 0) for voter in self._voters]
        if min(means_ms) < FSYNC_MS:
            raise ServerError(f"{self._name}'s fsyncs are not slowed to {FSYNC_MS} ms: its voters report {means_ms} ms")
        return median(means_ms)

    def round(self, rate: int) -> Result:
        """Write at this rate, and print the latencies."""
        timing = {"seconds": self._options.seconds, "warm_up": self._options.warm_up}
        with BackgroundSteady(
            self._proxy.ports,
            True,
            sessions=SESSIONS,
            watches=0,
            reads=0,
            writes=rate,
            **timing,
            **self._driver_options,
        ) as driver:
            result = driver.finish()
        faults = "".join(f", {fault}: {result[fault]}" for fault in FAULTS if result[fault])
        p50_ms, p99_ms = result["write_p50_ms"], result["write_p99_ms"]
        figures = f"p50 {p50_ms:.1f} ms, p99 {p99_ms:.1f} ms{faults}"
        say(f"{self._name}, {rate:,}/s: {figures}; driver's CPU {driver_cell([result])}")
        return result


def held(rounds: Sequence[Result]) -> int:
    """Count the rounds in which every write succeeded and p99 was under the limit."""
    return sum(
        each["writes"] > 0 and each["write_p99_ms"] < P99_LIMIT_MS and not any(each[fault] for fault in FAULTS)
        for each in rounds
    )


def holds(rounds: Sequence[Result]) -> bool:
    return 2 * held(rounds) > len(rounds)


def measure_rate(run: Callable[[int], Result], rate: int, max_rounds: int) -> list[Result]:
    """Run rounds until the remaining ones cannot change the majority."""
    rounds: list[Result] = []
    while 2 * held(rounds) <= max_rounds and 2 * (len(rounds) - held(rounds)) < max_rounds:
        rounds.append(run(rate))
    return rounds


def search(run: Callable[[int], Result], max_rounds: int) -> Steps:
    """Bisect `RATES` for the first that does not hold."""
    steps: Steps = {}

    def fails(rate: int) -> bool:
        steps[rate] = measure_rate(run, rate, max_rounds)
        return not holds(steps[rate])

    bisect_left(RATES, True, key=fails)
    return steps


def verdict(steps: Steps) -> str:
    for rate, rounds in sorted(steps.items()):
        if reason := void_reason(rounds):
            return f"void: at {rate:,}/s, {reason}"
    highest = max((rate for rate, rounds in steps.items() if holds(rounds)), default=None)
    if highest is None:
        return f"no rate that was tried keeps write p99 under {P99_LIMIT_MS} ms; the lowest was {min(steps):,}/s"
    failed = ", ".join(f"{rate:,}/s" for rate in sorted(steps) if not holds(steps[rate]))
    limit = f"but not at {failed}" if failed else "the highest rate that was tried"
    return f"write p99 stays under {P99_LIMIT_MS} ms at {highest:,}/s, {limit}"


def measure(name: str, upstream: str, options: argparse.Namespace) -> dict[str, Any]:
    with ExitStack() as running:
        say(f"starting {name}")
        deployment = Deployment(name, upstream, options, running)
        if name == "ZooKeeper" and options.jvm_warm_up:
            say(f"warming {name}")
            deployment.closed_loop("set", connections=SESSIONS, seconds=options.jvm_warm_up)
        deployment.check_relay()
        fsync_ms = deployment.fsync_ms()
        if options.rates:
            steps = {rate: measure_rate(deployment.round, rate, options.rounds) for rate in options.rates}
        else:
            steps = search(deployment.round, options.rounds)
        return {"fsync_ms": fsync_ms, "upstream": deployment.upstream(), "steps": steps}


def summary(name: str, measured: dict[str, Any]) -> str:
    """A table of the medians at each rate, the conditions, and the result."""
    rows = [[f"{name}, writes a second", "p50, ms", "p99, ms", "rounds that held", "driver's CPU"]]
    for rate, rounds in sorted(measured["steps"].items()):
        medians = (f"{median(each[key] for each in rounds):.1f}" for key in ("write_p50_ms", "write_p99_ms"))
        rows.append([f"{rate:,}", *medians, f"{held(rounds)} of {len(rounds)}", driver_cell(rounds)])
    setting = f"mean fsync {measured['fsync_ms']:.1f} ms; upstream at the end: {measured['upstream']}"
    return f"{table(rows)}\n\n{name}: {setting}\n{name}: {verdict(measured['steps'])}\n"


def runs(options: argparse.Namespace) -> list[tuple[str, str, str]]:
    """Return what to measure: the title of each table, the product, and the upstream of its proxy."""
    first, *others = options.upstream
    every = [("znoded", "znoded", first), ("ZooKeeper", "ZooKeeper", "leader")]
    every += [(f"znoded, upstream {each}", "znoded", each) for each in others]
    return [run for run in every if not options.server or run[1] == SERVERS[options.server]]


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.deployment", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--server", type=str.lower, choices=SERVERS, help="measure this product only")
    add(
        "--upstream",
        choices=UPSTREAMS,
        nargs="+",
        default=["any", "follower"],
        help="what znoded's proxy may follow; each is measured (default any and follower)",
    )
    add("--rates", type=int, nargs="+", help="measure each of these rates, instead of the search")
    add("--rounds", type=int, default=5, help="rounds at a rate, at most (default 5)")
    add("--seconds", type=float, default=3.0, help="measured seconds of a round (default 3)")
    add("--warm-up", type=float, default=0.5, help="seconds before them that do not count (default 0.5)")
    add("--jvm-warm-up", type=float, default=75.0, help="seconds of load that ZooKeeper gets first (default 75)")
    add("--port", type=int, default=21890, help="first port to use, of up to 30 in a row (default 21890)")
    add("--directory", type=Path, default=CACHE, help="where the servers keep their data meanwhile")
    add("--json", type=Path, default=CACHE / "deployment.json", help="file for every figure")
    options = parser.parse_args(arguments)
    if min([options.rounds, *(options.rates or ())]) < 1:
        parser.error("--rounds and --rates must be at least 1")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    if not options.server and not can_run_zookeeper():
        say(NOT_MEASURED)
        options.server = "znoded"
    for directory in options.directory, options.json.parent:
        directory.mkdir(parents=True, exist_ok=True)
    report: dict[str, Any] = {"machine": machine()}
    is_void = False
    try:
        build("steady", tls=True)  # a missing compiler or header is reported before any server starts
        for title, name, upstream in runs(options):
            report[title] = measure(name, upstream, options)
            print(summary(title, report[title]), flush=True)
            is_void |= any(map(void_reason, report[title]["steps"].values()))
            options.json.write_text(json.dumps(report, indent=1) + "\n")
    except (DriverError, ServerError) as error:
        say(str(error))
        return exit_status(error)
    say(f"every figure is in {options.json}")
    return EXIT_VOID if is_void else 0


if __name__ == "__main__":
    sys.exit(main())
