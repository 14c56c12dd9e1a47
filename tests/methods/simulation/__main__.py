"""The simulation's command line: runs many seeds and reports those that fail, or prints every event of one.

To see one run:   python -m tests.methods.simulation SEED
To try many:      python -m tests.methods.simulation --seeds FIRST COUNT
"""

from __future__ import annotations

import argparse
import gc
import sys
import time
from collections.abc import Callable
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context

from tests.methods.simulation.proxies import has_proxies
from tests.methods.simulation.simulation import Simulation, run
from tests.zab_raft.core.history import Violation


def main(run: Callable[..., Simulation]) -> None:
    parser = argparse.ArgumentParser(description="Run simulated cells with their clients.")
    parser.add_argument("seed", type=int, nargs="?", help="show every event of this run")
    parser.add_argument("--seeds", type=int, nargs=2, metavar=("FIRST", "COUNT"))
    parser.add_argument("--stop", action="store_true", help="at the first seed that fails")
    parser.add_argument("--proxies", action="store_true", help="skip the seeds that have no proxies")
    parser.add_argument("--jobs", type=int, default=1, help="share the seeds between so many processes")
    arguments = parser.parse_args()
    if arguments.seed is not None:
        simulation = run(arguments.seed, show=True)
        print(f"seed {arguments.seed}: nothing found; {dict(simulation.reached)}")
    else:
        first, count = arguments.seeds or (0, 100)
        seeds = [seed for seed in range(first, first + count) if not arguments.proxies or has_proxies(seed)]
        shares = [(run, seeds[job :: arguments.jobs], arguments.stop) for job in range(arguments.jobs)]
        with ProcessPoolExecutor(arguments.jobs, get_context("fork")) as pool:
            sys.exit(any([*pool.map(try_seeds, *zip(*shares, strict=True))]))


def try_seeds(run: Callable[..., Simulation], seeds: list[int], stop: bool) -> bool:
    """Run these seeds, and say which fail. True if any did."""
    failed = 0
    began_s = time.process_time()
    gc.freeze()  # each run collects garbage, and need not look at the modules
    for seed in seeds:
        try:
            run(seed)
        except Violation as violation:
            failed += 1
            print(str(violation).splitlines()[-2][:300], f"(seed {seed})", flush=True)
            if stop:
                break
    took_s = time.process_time() - began_s
    print(f"{len(seeds)} seeds, {failed} failed, {took_s:.0f} s of CPU")
    return bool(failed)


if __name__ == "__main__":
    main(run)
