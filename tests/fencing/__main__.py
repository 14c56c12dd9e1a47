"""Runs the fencing drill: rounds of faults on a real cluster of three, with real workers."""

from __future__ import annotations

import argparse
import asyncio
import tempfile
import time
from pathlib import Path

from tests.faults.drill.faults import chance
from tests.fencing.drill import run_drill


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seed", type=int, help="for the faults")
    parser.add_argument("--rounds", type=int, metavar="COUNT", required=True)
    parser.add_argument("--port", type=int, default=27000, help="the first of 400 free ports")
    options = parser.parse_args()
    began_s = time.monotonic()
    chance.seed(options.seed)
    if options.rounds:
        with tempfile.TemporaryDirectory(prefix="fencing-drill-") as directory:
            counts = asyncio.run(
                run_drill(Path(directory), options.port, options.rounds, lambda line: print(line, flush=True))
            )
        print(f"{options.rounds} rounds of seed {options.seed}: {summary(counts)}; {time.monotonic() - began_s:.0f} s")


def summary(counts: dict[str, int]) -> str:
    return ", ".join(f"{count} {what}" for what, count in counts.items())


if __name__ == "__main__":
    main()
