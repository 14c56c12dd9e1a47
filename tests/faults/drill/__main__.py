"""The drill for cells.

    python -m tests.faults.drill --kills 200 --pauses 50 --cuts 50     what happens to leaders
    python -m tests.faults.drill --proxy-faults 100                    proxies die, pause, lag, are cut off and drain
    python -m tests.faults.drill --wipes 20                            members lose their data, and come back unaided
    python -m tests.faults.drill --slow-disks 20 --disk-pauses 10      fsyncs are slow, or do not return; needs gcc
    python -m tests.faults.drill --membership 5                        members join and leave, so many times around
    python -m tests.faults.drill --catch-up 1000000                    a member comes back, or anew, to so many znodes
    python -m tests.faults.drill --reference                           five voters lose zones under an elected scheduler

All of it under load, with real processes; see `load` for what is checked. Ends with status 1 when something is wrong,
and keeps data and logs of the members then.
"""

from __future__ import annotations

import argparse
import asyncio
import random
import shutil
import sys
import tempfile
from collections import Counter
from itertools import cycle, islice
from pathlib import Path

from tests.faults.drill.catch_up import drill_catch_up
from tests.faults.drill.disk_faults import DISK_PAUSES, SLOW_DISKS, WIPES
from tests.faults.drill.faults import chance
from tests.faults.drill.leaders import drill_leaders
from tests.faults.drill.membership import drill_membership
from tests.faults.drill.proxy_faults import PROXY_FAULTS
from tests.faults.drill.reference.drill import drill_reference


def main() -> None:
    parser = argparse.ArgumentParser(description="A drill for a cell of real processes under load.")
    parser.add_argument("--kills", type=int, default=0, help="how often the leader is killed")
    parser.add_argument("--pauses", type=int, default=0, help="how often the leader is stopped for 5 s")
    parser.add_argument("--cuts", type=int, default=0, help="how often the leader is cut off from the others")
    parser.add_argument("--proxy-faults", type=int, default=0, help="how many faults hit a proxy, each kind in turn")
    parser.add_argument("--wipes", type=int, default=0, help="how often the leader or a follower loses its data")
    parser.add_argument("--slow-disks", type=int, default=0, help="how often fsyncs are slow, at one member or all")
    parser.add_argument("--disk-pauses", type=int, default=0, help="how often the disks of a majority pause for 25 s")
    parser.add_argument("--membership", type=int, default=0, help="how often members join and leave, all around")
    parser.add_argument("--catch-up", type=int, default=0, metavar="ZNODES", help="how much a wiped member has to get")
    parser.add_argument("--reference", action="store_true", help="the reference deployment loses one zone, and two")
    parser.add_argument("--base-port", type=int, default=26_000, help="the drill takes some of the 500 ports from here")
    parser.add_argument("--seed", type=int, default=random.randrange(10**6), help="of the faults and their order")
    arguments = parser.parse_args()
    random.seed(arguments.seed)
    chance.seed(arguments.seed)
    print(f"seed {arguments.seed}", flush=True)
    directory = Path(tempfile.mkdtemp(prefix="cell-drill-"))
    try:
        faults = {"kill": arguments.kills, "pause": arguments.pauses, "cut": arguments.cuts}
        for kinds, count in (
            (PROXY_FAULTS, arguments.proxy_faults),
            (WIPES, arguments.wipes),
            (SLOW_DISKS, arguments.slow_disks),
            (DISK_PAUSES, arguments.disk_pauses),
        ):
            faults |= Counter(islice(cycle(kinds), count))
        if any(faults.values()):
            asyncio.run(drill_leaders(directory / "leaders", arguments.base_port, faults))
        if arguments.membership:
            asyncio.run(drill_membership(directory / "membership", arguments.base_port, arguments.membership))
        if arguments.catch_up:
            asyncio.run(drill_catch_up(directory / "catch-up", arguments.base_port, arguments.catch_up))
        if arguments.reference and not drill_reference(directory):
            print(f"data and logs in {directory}")
            return
    except BaseException as error:
        print(f"seed {arguments.seed}, data and logs in {directory}", file=sys.stderr)
        if isinstance(error, AssertionError):
            sys.exit(f"the cell failed: {error}")
        raise
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
