"""Replay more logs than the tests do: `python -m tests.replay --seeds FIRST COUNT [--python INTERPRETER]`."""

import argparse
import sys

from tests.replay.compare import LOG_LENGTH, differences
from tests.replay.generator import Generator


def main():
    parser = argparse.ArgumentParser(description="Replay generated logs in different processes and compare them.")
    parser.add_argument("--seeds", type=int, nargs=2, metavar=("FIRST", "COUNT"), default=(0, 100))
    parser.add_argument("--python", default=sys.executable, help="compare with this interpreter; it needs znoded")
    arguments = parser.parse_args()
    first, count = arguments.seeds
    logs = {seed: Generator(seed).generate(LOG_LENGTH) for seed in range(first, first + count)}
    found = differences(logs, arguments.python)
    print(*found, f"{count} logs, {len(found)} differences", sep="\n")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
