"""Takes each library through the same steps, and prints the table."""

from __future__ import annotations

import argparse
import json
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from contextlib import closing
from functools import partial
from itertools import count
from pathlib import Path
from statistics import median_high

from bench import shards
from bench.driver import CACHE, DriverError, exit_status
from bench.run import machine, say
from bench.server import ServerError
from bench.shards.fleet import Change, Fleet
from bench.shards.libraries import ON_JVM, TITLES, can_run_java, running
from bench.table import table

#: The changes that each step caused, one for each round.
Steps = dict[str, list[Change]]

#: The name by which HelixWorkers.java knows its controller.
CONTROLLER = "controller"
#: After the leader's kill, the shards are watched for a session timeout and so much longer.
FAILOVER_MARGIN_S = 2.0
FIRST_START, WARM_UP, START, LEAVE, JOIN = "first start", "warm-up", "start", "a worker leaves", "a worker joins"
KILL, FAILOVER = "a worker is killed", "the leader is killed"


def measure(library: str, options: argparse.Namespace) -> Steps:
    """Of Helix, only the start is measured."""
    workers = [f"w{number}" for number in range(options.workers)]
    victim, *others = workers
    groups = [[victim], *filter(None, (others[at :: options.processes] for at in range(options.processes)))]
    is_helix = library == "helix"
    controllers = [CONTROLLER] if is_helix else []
    max_spread = options.shards if is_helix else 1  # Helix does not promise even counts
    paths = (f"start-{number}" for number in count())
    steps: Steps = defaultdict(list)

    def step(name: str, action: Callable[[], object], remaining: Sequence[str], at_least_s: float = 0.0) -> None:
        steps[name].append(change := fleet.measure(action, remaining, at_least_s))
        say(f"{TITLES[library]}: {name}: {change.seconds:.2f} s")

    def start(name: str, previous: str | None) -> str:
        """Close the workers of the `previous` path, start them on a new one, and return that."""
        if previous:
            fleet.close_workers(previous, controllers)
            fleet.close_workers(previous, workers)
        path = next(paths)
        fleet.start_workers(path, controllers)
        step(name, partial(fleet.start_workers, path, workers), workers)
        return path

    with (
        tempfile.TemporaryDirectory(dir=options.directory, prefix="run-") as scratch,
        running(library, Path(scratch).resolve(), options) as (cluster, command),
        closing(Fleet(Path(scratch, "workers.log"), options.shards, max_spread)) as fleet,
    ):
        fleet.launch(command, [*groups, controllers] if is_helix else groups)
        warm_s = time.monotonic() + (options.jvm_warm_up if library in ON_JVM else 0)
        path = start(FIRST_START, None)
        while time.monotonic() < warm_s:
            path = start(WARM_UP, path)
        for _ in range(options.rounds):
            path = start(START, path)
        if is_helix:
            return steps
        for _ in range(options.rounds):
            step(LEAVE, partial(fleet.close_workers, path, workers[-1:]), workers[:-1])
            step(JOIN, partial(fleet.start_workers, path, workers[-1:]), workers)
        step(KILL, partial(fleet.kill, victim), others)
        step(FAILOVER, cluster.leader().kill, others, options.session_timeout + FAILOVER_MARGIN_S)
    return steps


def shards_table(results: dict[str, Steps], options: argparse.Namespace) -> str:
    """Times and moved shards are medians over the rounds. Interrupted shards are their sum."""

    def seconds(changes: list[Change]) -> float:
        return median_high(each.seconds for each in changes)

    def row(title: str, cell: Callable[[list[Change]], str], step: str) -> list[str]:
        return [title, *(cell(steps[step]) if step in steps else "" for steps in results.values())]

    def time_row(title: str, step: str) -> list[str]:
        return row(title, lambda changes: f"{seconds(changes):.2f}", step)

    def counts(changes: list[Change]) -> str:
        return f"{median_high(each.moved for each in changes):,} / {sum(each.interrupted for each in changes):,}"

    rows = [[f"{options.shards:,} shards on {options.workers} workers", *map(TITLES.get, results)]]
    rows.append(time_row("from the start until all are served, s", START))
    if "helix" in results:
        helix_s = seconds(results["helix"][START])
        rows.append(row("ratio to Helix", lambda changes: f"{seconds(changes) / helix_s:.2f}", START))
    rows.append(time_row("the first start of new processes, s", FIRST_START))
    for step, detail in (LEAVE, ""), (JOIN, ""), (KILL, f" (session timeout {options.session_timeout:g} s)"):
        rows += [time_row(f"{step}{detail}, s", step), row("shards moved / others interrupted", counts, step)]
    return table([*rows, row(f"{FAILOVER}: shards moved / others interrupted", counts, FAILOVER)])


def faults(steps: Steps) -> list[str]:
    """Return what a library did that znoded's must never do."""
    found = [f"{name}: {each.interrupted} interrupted" for name in steps for each in steps[name] if each.interrupted]
    return found + [f"{FAILOVER}: {each.moved} moved" for each in steps[FAILOVER] if each.moved]


def parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench.shards", description=shards.__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add = parser.add_argument
    add("--shards", type=int, default=1000, help="shards, and Helix's partitions (default 1000)")
    add("--workers", type=int, default=20, help="workers, each with its own session (default 20)")
    add("--processes", type=int, default=2, help="processes that they share; the killed one has its own (default 2)")
    add("--only", action="append", choices=TITLES, help="measure only this library; repeatable")
    add("--rounds", type=int, default=3, help="counted starts, leaves and joins (default 3)")
    add("--session-timeout", type=float, default=10.0, help="in seconds (default 10)")
    add("--jvm-warm-up", type=float, default=60.0, help="seconds of uncounted starts for Java and Helix (default 60)")
    add("--directory", type=Path, default=CACHE, help="where the servers keep their data meanwhile")
    add("--json", type=Path, default=CACHE / "shards.json", help="file for every figure")
    options = parser.parse_args(arguments)
    if not 2 <= options.workers <= options.shards or min(options.processes, options.rounds) < 1:
        parser.error("--workers must be from 2 to --shards, and --processes and --rounds at least 1")
    return options


def main(arguments: Sequence[str] | None = None) -> int:
    options = parse(arguments)
    for directory in options.directory, options.json.parent:
        directory.mkdir(parents=True, exist_ok=True)
    libraries = [each for each in TITLES if each in (options.only or TITLES)]
    if not can_run_java() and set(libraries) & set(ON_JVM):
        say("Java and Helix are not measured: install a JDK and Maven (Debian: default-jdk-headless maven)")
        if options.only:
            return 1
        libraries = [each for each in libraries if each not in ON_JVM]
    report = {"machine": machine()}
    try:
        results = {library: measure(library, options) for library in libraries}
    except (DriverError, ServerError) as error:
        say(str(error))
        return exit_status(error)
    print(shards_table(results, options))
    report["runs"] = {
        library: {name: [each._asdict() for each in changes] for name, changes in steps.items()}
        for library, steps in results.items()
    }
    options.json.write_text(json.dumps(report, indent=1) + "\n")
    found = [f"{TITLES[each]}: {fault}" for each in results if each != "helix" for fault in faults(results[each])]
    say("\n".join([*found, f"every figure is in {options.json}"]))
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
