"""Runs the calls in many generated worlds, and prints the smallest world for each kind of failure of each call."""

import argparse
import sys
import traceback
from collections import defaultdict

from tests.contract.access.table import CALLS
from tests.contract.access.worlds import generated


def search(call, seeds):
    """Print how the call fares in the worlds of the seeds, and return whether it kept the properties."""
    successes, failures = 0, defaultdict(list)
    for seed in seeds:
        world = generated(seed)
        try:
            outcome = call.run(world)
        except Exception:
            found = {"an error": traceback.format_exc()}
        else:
            successes += outcome.refusal is None
            found = {each.kind: f"{each} {outcome.refusal or ''}" for each in reversed(outcome.violations)}
        for kind, text in found.items():
            failures[kind].append((len(world.znodes) + len(world.roles), seed, text))
    print(f"{call.name}: succeeded in {successes} of {len(seeds)} worlds", flush=True)
    for cases in failures.values():
        _, seed, text = min(cases)
        print(f"  FAILED in {len(cases)}, such as seed {seed}: {text}\n    {generated(seed)}", flush=True)
    return not failures


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.contract.access", description=__doc__)
    parser.add_argument("--seeds", nargs=2, type=int, default=(0, 100), metavar=("FIRST", "COUNT"))
    parser.add_argument("calls", nargs="*", metavar="CALL", help="Only the calls whose names contain one of these.")
    options = parser.parse_args()
    seeds = range(options.seeds[0], sum(options.seeds))
    chosen = [call for name, call in CALLS.items() if any(part in name for part in options.calls or [""])]
    if not chosen:
        parser.error("no call has such a name")
    return sum(not search(call, seeds) for call in chosen) > 0


if __name__ == "__main__":
    sys.exit(main())
