"""A live migration from three ZooKeeper servers to three members, under load: python -m bench.migration

It measures how fast the cell follows what is written at ZooKeeper, what a write through the cell costs meanwhile, and
the longest that a write waits around the cutover. The load is as much as ZooKeeper takes, so the first figure is no
higher than ZooKeeper's own on this machine, which all six servers share.
"""

from __future__ import annotations

import argparse
import json
import re
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path

from bench.cell import MEMBERS, Cluster, ZnodedMember, ZooKeeperMember
from bench.driver import CACHE, BackgroundLoad, DriverError, Result, load
from bench.server import LOOPBACK, ServerError, four_letter_word
from bench.zookeeper import server_jars
from znoded.admin.responses.migration import CUTOVER
from znoded.cli.connection.admin_client import admin_client
from znoded.cli.migrate.client import MigrationClient

WRITES_PER_S_GOAL, PAUSE_MS_GOAL = 5_000, 500
CONNECTIONS, DEPTH = 30, 16
FIRST_OLD_ID = 11
SAMPLE_S, MAX_CATCH_UP_S = 0.1, 120.0


class FollowingMember(ZnodedMember):
    zoo_cfg: Path

    def configuration(self) -> str:
        return f"{super().configuration()}[migrate]\nzoo_cfg = {json.dumps(str(self.zoo_cfg))}\n"


def old_servers(jars: Path, directory: Path, ports: Iterator[int]) -> list[ZooKeeperMember]:
    numbers = range(FIRST_OLD_ID, FIRST_OLD_ID + MEMBERS)
    lines = "".join(f"server.{number}={LOOPBACK}:{next(ports)}:{next(ports)}\n" for number in numbers)
    return [ZooKeeperMember(jars, directory / str(number), number, next(ports), lines) for number in numbers]


def new_members(zoo_cfg: Path, directory: Path, ports: Iterator[int]) -> list[FollowingMember]:
    clients, peers = ([next(ports) for _ in range(MEMBERS)] for _ in range(2))
    members = [FollowingMember(directory / str(n), n, clients, peers, next(ports)) for n in range(1, MEMBERS + 1)]
    for member in members:
        member.zoo_cfg = zoo_cfg
    return members


def zxid_at(port: int) -> int:
    found = re.search(rb"^Zxid: (0x[0-9a-f]+)", four_letter_word(port, b"srvr", timeout_s=10), re.MULTILINE)
    if found is None:
        raise ServerError(f"the server at port {port} has stopped serving")
    return int(found[1], 16)


def follow(old: Cluster, new: Cluster, seconds: float) -> tuple[float, str]:
    """Txns a second that the slowest member applied, counted until it had them all, and a line about the run."""
    first_zxid, began_s, peak_lag = zxid_at(old.ports[0]), time.monotonic(), 0
    writing = BackgroundLoad(old.ports, "set", connections=CONNECTIONS, depth=DEPTH, seconds=seconds, warm_up=0)
    while writing.running:
        peak_lag = max(peak_lag, zxid_at(old.ports[0]) - min(map(zxid_at, new.ports)))
        time.sleep(SAMPLE_S)
    result, ended_s, last_zxid = writing.finish(), time.monotonic(), max(map(zxid_at, old.ports))
    while min(map(zxid_at, new.ports)) < last_zxid:
        if time.monotonic() - ended_s > MAX_CATCH_UP_S:
            raise ServerError(f"the cell has not caught up after {MAX_CATCH_UP_S:.0f} s")
        time.sleep(SAMPLE_S / 10)
    caught_up_s = time.monotonic()
    rate = (last_zxid - first_zxid) / (caught_up_s - began_s)
    return rate, (
        f"ZooKeeper took {result['requests_per_s']:,} writes/s, the cell followed {rate:,.0f}/s; it was at most "
        f"{peak_lag:,} txns behind, and had all {(caught_up_s - ended_s) * 1000:.0f} ms after the last"
    )


def cut_over(new: Cluster, member: FollowingMember, seconds: float) -> Result:
    """With `force`, as the old client ports stay open here. The switch is the same: the checks come before it."""
    writing = BackgroundLoad(new.ports, "set", connections=CONNECTIONS, seconds=seconds, warm_up=0)
    time.sleep(seconds / 2)
    admin = admin_client(f"{LOOPBACK}:{member.admin_port}", None, str(member.data_dir))
    MigrationClient(lambda: admin).request(CUTOVER, force=True)
    is_measured, result = writing.running, writing.finish()
    if not is_measured:
        raise DriverError("the load ended before the cutover did; give it more --seconds")
    return result


def measure(jars: Path, directory: Path, port: int, seconds: float) -> bool:
    """Whether both goals are met."""
    ports = count(port)
    servers = old_servers(jars, directory, ports)
    members = new_members(servers[0].directory / "zoo.cfg", directory, ports)
    old, new = Cluster(servers), Cluster(members)
    with ExitStack() as running:
        running.callback(old.stop)
        running.callback(new.stop)
        old.start()
        load(old.ports, "fill")
        load(old.ports, "set", connections=CONNECTIONS, depth=DEPTH, seconds=seconds)  # for the JIT compiler
        new.start()
        rate, line = follow(old, new, seconds)
        print(f"following: {line} (goal: {WRITES_PER_S_GOAL:,}/s)", flush=True)
        for name, cell in (("ZooKeeper", old), ("the following cell", new)):
            result = load(cell.ports, "set", connections=CONNECTIONS, seconds=seconds)
            print(f"writes at {name}: {result['requests_per_s']:,}/s, median {result['p50_ms']:.1f} ms", flush=True)
        pause_ms: float = cut_over(new, members[0], seconds)["max_ms"]
        print(f"cutover: the slowest write around it took {pause_ms:.0f} ms (goal: under {PAUSE_MS_GOAL} ms)")
    return rate >= WRITES_PER_S_GOAL and pause_ms < PAUSE_MS_GOAL


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m bench.migration", description=__doc__)
    parser.add_argument("--seconds", type=float, default=10.0, help="of each load (default: 10)")
    parser.add_argument("--port", type=int, default=12_000, help="the first of 18 free ports (default: 12000)")
    options = parser.parse_args()
    CACHE.mkdir(parents=True, exist_ok=True)
    try:
        with tempfile.TemporaryDirectory(dir=CACHE) as directory:
            are_met = measure(server_jars(), Path(directory), options.port, options.seconds)
    except (DriverError, ServerError) as error:
        sys.exit(str(error))
    print("both goals are met" if are_met else "a goal is missed")


if __name__ == "__main__":
    main()
