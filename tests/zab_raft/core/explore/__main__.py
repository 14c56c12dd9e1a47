"""Runs the model checker's searches, in one process for each processor.

    python -m tests.zab_raft.core.explore            all of them, and then list the core's branches that none ran
    python -m tests.zab_raft.core.explore NAME ..    some

The first counterexample ends the run. A search that is cut off or misses a situation fails it at the end.
"""

from __future__ import annotations

import argparse
import multiprocessing
import os
import sys
import time
from typing import NamedTuple

from tests.zab_raft.core.explore.branches import Arcs, arcs_of, unrun_branches
from tests.zab_raft.core.explore.search import Counterexample, Explorer, SearchFailed
from tests.zab_raft.core.explore.searches import LARGE, SMALL

SEARCHES = {search.name: search for search in SMALL + LARGE}
LIVENESS_SAMPLES = 25
#: Two searches at a time stay within 4 GB.
MAX_JOBS = 2
#: If no search ends for this long, the core loops or a process was killed.
TIMEOUT_S = 900
ROW = "{:27} {:>9} {:>5} {:>10} {:>7}  {}"


class Result(NamedTuple):
    """What a process reports of one search."""

    report: str
    states: int = 0
    arcs: Arcs | None = None
    is_counterexample: bool = False


def explore(name: str) -> Result:
    explorer, began_s = Explorer(SEARCHES[name]), time.monotonic()
    try:
        counts = explorer.run(LIVENESS_SAMPLES)
    except SearchFailed as failure:
        return Result(f"FAILED {name}: {failure}", is_counterexample=isinstance(failure, Counterexample))
    arcs = arcs_of(explorer.transitions)
    seconds = f"{time.monotonic() - began_s:.1f}"
    report = ROW.format(name, f"{counts.states:,}", counts.depth, f"{counts.steps:,}", seconds, explorer.search.bounds)
    return Result(report, counts.states, arcs)


def main() -> None:
    parser = argparse.ArgumentParser(description="Try every order of events on the Raft core, within bounds.")
    parser.add_argument("names", nargs="*", metavar="NAME", help="a search of searches.py")
    parser.add_argument("--jobs", type=int, default=min(os.cpu_count() or 1, MAX_JOBS), help="searches at a time")
    arguments = parser.parse_args()
    if unknown := set(arguments.names) - SEARCHES.keys():
        parser.error(f"no such search: {', '.join(sorted(unknown))}")
    if arguments.jobs < 1:
        parser.error("--jobs must be at least 1")
    results = run(list(dict.fromkeys(arguments.names or SEARCHES)), arguments.jobs)
    if failed := [result.report for result in results if result.arcs is None]:
        sys.exit("\n".join(["", *failed]))
    if not arguments.names:
        total, covered, lines = unrun_branches(result.arcs for result in results)
        print("", f"The searches ran {covered} of the core's {total} branches. Left out:", *lines, "", sep="\n")
    print(f"{len(results)} searches are complete, with {sum(each.states for each in results):,} states")


def run(names: list[str], jobs: int) -> list[Result]:
    """Run the searches and print a line for each. A process runs only one, so that its memory is freed."""
    print(ROW.format("search", "states", "depth", "core calls", "seconds", "bounds"), flush=True)
    results = []
    # Only a fork has this module's functions, and the bugs that a test has planted.
    with multiprocessing.get_context("fork").Pool(jobs, maxtasksperchild=1) as pool:
        ended = pool.imap_unordered(explore, names)
        for _ in names:
            try:
                results.append(result := ended.next(TIMEOUT_S))
            except multiprocessing.TimeoutError:
                sys.exit(f"FAILED: no search has ended for {TIMEOUT_S} s: the core loops, or a process was killed")
            print(result.report, flush=True)
            if result.is_counterexample:
                sys.exit(1)
    return results


if __name__ == "__main__":
    main()
