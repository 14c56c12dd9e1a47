"""Replay more logs than the tests do.

python -m tests.methods.replay --seeds FIRST COUNT [--python PATH] [--release REV]
"""

import argparse
import sys
from contextlib import nullcontext

from tests.contract.upgrade.conftest import COMMITS, LAST
from tests.methods.replay.compare import differences, logs_of, other_ways, release
from znoded.common.feature_level import CURRENT


def main():
    parser = argparse.ArgumentParser(description="Replay generated logs in different processes and compare them.")
    parser.add_argument("--seeds", type=int, nargs=2, metavar=("FIRST", "COUNT"), default=(0, 100))
    parser.add_argument("--python", default=sys.executable, help="compare with this interpreter; it needs znoded")
    parser.add_argument(
        "--release",
        nargs="?",
        const=COMMITS[LAST],
        metavar="REV",
        help="compare with the last release, or with this later git revision, and not across restarts",
    )
    arguments = parser.parse_args()
    first, count = arguments.seeds
    others = other_ways(arguments.python)
    with release(arguments.release) if arguments.release else nullcontext((CURRENT, [])) as (level, theirs):
        logs = logs_of(range(first, first + count), level)
        found = differences(logs, theirs + [each for each in others if each.way.keeps_everything or not theirs])
    print(*found, f"{len(logs)} logs up to feature level {level:d}, {len(found)} differences", sep="\n")
    sys.exit(bool(found))


if __name__ == "__main__":
    main()
