"""python -m tests.faults.partitions [--workers N] [--tls] [SCENARIO ...]

Needs Linux with iproute2, nftables and util-linux, and root or user namespaces. It changes only namespaces that it
makes itself. Ends with status 1 when a check fails, and keeps the servers' data and logs then.
"""

from __future__ import annotations

import argparse
import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.faults.partitions.cluster import SERVERS, running_cluster
from tests.faults.partitions.network import TOOLS, Router, isolated
from tests.faults.partitions.scenarios import SCENARIOS
from tests.faults.partitions.trial import Trial


def _parse() -> argparse.Namespace:
    listed = "\n".join(f"  {name:20}{each.text}" for name, each in SCENARIOS.items())
    parser = argparse.ArgumentParser(
        usage=__doc__, epilog=f"scenarios:\n{listed}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("scenarios", nargs="*", default=list(SCENARIOS), help="by default, all")
    parser.add_argument("--workers", type=int, default=0, help="how many each server has")
    parser.add_argument("--tls", action="store_true", help="between the servers")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if unknown := sorted(set(arguments.scenarios) - SCENARIOS.keys()):
        parser.error(f"no such scenario: {', '.join(unknown)}; see --help")
    return arguments


def _run_all(arguments: argparse.Namespace) -> bool:
    """Within the new namespaces. Whether all scenarios passed."""
    router, passed = Router(arguments.inside, SERVERS), True
    for place, name in enumerate(arguments.scenarios, 1):
        directory = arguments.inside / f"{place}-{name}"
        try:
            with running_cluster(directory, router.hosts, arguments.workers, arguments.tls) as servers:
                print(f"ok {name}: {asyncio.run(Trial(router, servers, SCENARIOS[name]).run())}", flush=True)
        except* (AssertionError, TimeoutError) as failures:
            print(f"FAILED {name}: {'; '.join(map(repr, failures.exceptions))}", flush=True)
            passed = False
    return passed


def main() -> None:
    arguments = _parse()
    if arguments.inside:
        sys.exit(0 if _run_all(arguments) else 1)
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if missing := [tool for tool in TOOLS if not shutil.which(tool)]:
        sys.exit(f"{', '.join(missing)} not found: install util-linux, iproute2 and nftables")
    if subprocess.run(isolated(["true"]), check=False).returncode:
        sys.exit("cannot make namespaces: run this as root, or allow user namespaces")
    directory = tempfile.mkdtemp(prefix="znoded-partitions-")
    command = [sys.executable, "-m", "tests.faults.partitions", *sys.argv[1:], f"--inside={directory}"]
    if subprocess.run(isolated(command), check=False).returncode:
        sys.exit(f"data and logs are in {directory}")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
