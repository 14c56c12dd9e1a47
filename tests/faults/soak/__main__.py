"""Three members and a proxy, each under a memory cap, get more load than they can take.

In the steady phase, one follower is away for a fifth of the time, first frozen and then killed, and returns under load.
In the last five minutes, or the second half of a shorter run, a client also fills the tree to its limit and empties it.
The other load pauses during each filling, and runs while the tree is full and being emptied.

The run fails if a process dies, memory, descriptors or disk use still grow in the steady phase's last quarter, the
follower does not catch up in that phase, a full tree was not emptied both by multis and by closing a session, or a
bystander loses its session. Times are only reported.
"""

import argparse
import logging
import math
import os
import re
import shutil
import signal
import sys
import tempfile
import time
from collections import defaultdict
from contextlib import ExitStack, closing, suppress
from itertools import count
from pathlib import Path

from bench.cell import Cluster
from bench.driver import CACHE
from bench.server import ServerError, four_letter_word
from bench.tier import Proxy, large_members
from tests.faults.soak import load
from tests.faults.soak.bystander import Bystander
from tests.faults.soak.filler import Filler
from tests.faults.soak.usage import MB, growth, usage_of

#: By resource, the growth that is noise whatever the level. A log grows and shrinks by whole segments.
SLACK = {"resident MB": 8, "data MB": 8, "descriptors": 4, "log MB": 34, "state MB": 8}
#: So small that the history reaches its limit early in the run.
HISTORY = "[history]\nbytes = 33554432\n"
#: As shares of the steady phase: when the follower is frozen, killed and started, and where the compared windows begin.
FROZEN, KILLED, BACK, EARLIER, LATER = 0.1, 0.2, 0.3, 0.5, 0.75
#: The filling has a phase of its own, because its swings would hide a leak.
FILLING_S = 300
SAMPLE_S = 1
ROWS = 20


class Soak:
    """`servers` are by name, and `absent` is the one that will be away."""

    def __init__(self, servers, absent, filler, seconds):
        self._servers, self._absent, self._seconds = servers, absent, seconds
        self._filler = filler
        self._steady_s = max(seconds / 2, seconds - FILLING_S)
        #: By process and resource, pairs of the share of the steady phase and the value.
        self._samples = defaultdict(list)
        self._steps = [
            (FROZEN, "frozen", lambda: os.kill(absent.pid, signal.SIGSTOP)),
            (KILLED, "killed", absent.kill),
            (BACK, "started", absent.launch),
        ]
        self._zxid = self._row = self._row_s = self._row_writes = 0
        self._has_caught_up = False

    def run(self, counts):
        """Prints a table as it goes, and yields what went wrong."""
        print(f"each row has the peaks since the last, of {' '.join(self._servers)}")
        print(f"{'s':>5} {'writes/s':>8}", *(f"| {resource:<19}" for resource in SLACK))
        began_s = time.monotonic()
        while (now_s := time.monotonic() - began_s) < self._seconds:
            time.sleep(SAMPLE_S)
            if deaths(self._servers):
                yield f"the run was cut short after {now_s:.0f} s"
                return
            self._sample(now_s / self._steady_s)
            if now_s < self._steady_s:
                self._move_follower(now_s)
            elif self._filler.ident is None:
                print(f"{now_s:5.0f} the filling begins")
                self._filler.start()
            if now_s + SAMPLE_S >= (self._row + 1) * self._seconds / ROWS:
                self._print_row(now_s, counts()["writes"])
        if not self._filler.is_alive():
            yield "the filling ended early"
        if self._filler.is_starved:
            yield "the deletion of a full tree does not get through"
        yield from (f"no full tree was emptied by {way}" for way, rounds in self._filler.emptied.items() if not rounds)
        if not self._has_caught_up:
            yield "the follower did not catch up"
        for name, resource in self._samples:
            earlier, later = self._window(name, resource, EARLIER, LATER), self._window(name, resource, LATER, 1)
            if grown := growth(earlier, later, SLACK[resource]):
                yield f"{name} does not level off: {resource} grew by {grown:.0f} from the third quarter to the last"

    def _sample(self, share):
        for name, server in self._servers.items():
            if not server.launched:
                continue
            with suppress(ServerError, OSError):  # it has just died
                usage = usage_of(server)
                for resource in SLACK:
                    self._samples[name, resource].append((share, usage[resource]))

    def _window(self, name, resource, begin, end=math.inf):
        return [value for share, value in self._samples[name, resource] if begin <= share < end]

    def _move_follower(self, now_s):
        if self._steps:
            if now_s >= self._steps[0][0] * self._steady_s:
                _, what, act = self._steps.pop(0)
                act()
                print(f"{now_s:5.0f} the follower is {what}")
        elif not self._has_caught_up:
            # It has what the others had at the sample before.
            self._has_caught_up = 0 < self._zxid <= zxid_of(self._absent)
            self._zxid = max(zxid_of(server) for server in self._servers.values() if server is not self._absent)
            if self._has_caught_up:
                print(f"{now_s:5.0f} the follower has caught up")

    def _print_row(self, now_s, writes):
        def peak(name, resource):
            values = self._window(name, resource, self._row_s / self._steady_s)
            return f"{max(values):4.0f}" if values else "   -"

        rate = (writes - self._row_writes) / max(now_s - self._row_s, SAMPLE_S)
        columns = (" ".join(["|", *(peak(name, resource) for name in self._servers)]) for resource in SLACK)
        print(f"{now_s:5.0f} {rate:8.0f}", *columns)
        self._row, self._row_s, self._row_writes = self._row + 1, now_s, writes


def deaths(servers):
    """A fault for each process that has exited by itself."""
    dead = {name: server for name, server in servers.items() if server.launched and not server.running}
    return [f"{name} died, see {server.log_end()}" for name, server in dead.items()]


def zxid_of(server):
    """0 if it does not serve."""
    found = re.search(rb"Zxid: (0x\w+)", four_letter_word(server.port, b"srvr"))
    return int(found[1], 16) if found else 0


def start(directory, options, running):
    """The servers by their roles at the start."""
    ports = count(options.port)
    members = large_members(directory, ports)
    proxy, cell = Proxy(directory, next(ports), members), Cluster(members)
    for member in members:
        member.limits += HISTORY
    for server in *members, proxy:
        server.memory_limit_bytes = options.memory_mb * MB
        running.callback(shutil.rmtree, server.directory / "data", ignore_errors=True)
        running.callback(server.kill)
    cell.start()
    proxy.start()
    leader = cell.leader()
    follower, absent = (member for member in members if member is not leader)
    return {"leader": leader, "follower": follower, "absent": absent, "proxy": proxy}


def soak(directory, options):
    """What went wrong."""
    seconds = options.minutes * 60
    with ExitStack() as running:
        servers = start(directory, options, running)
        ports = {name: server.port for name, server in servers.items() if name != "absent"}
        load.fill(ports["leader"])
        bystanders = {name: running.enter_context(closing(Bystander(port))) for name, port in ports.items()}
        began_s = time.monotonic()
        with load.running(list(ports.values()), seconds + load.TIMEOUT_S) as (counts, paused):
            faults = list(Soak(servers, servers["absent"], Filler(ports, paused), seconds).run(counts))
            done, elapsed_s = counts(), time.monotonic() - began_s
        print("load:", ", ".join(f"{kind} {total} ({total / elapsed_s:.1f}/s)" for kind, total in done.items()))
        faults += [f"no {kind} were answered" for kind in load.WORK if not done[kind]]
        if died := deaths(servers):
            return faults + died
        for name, bystander in bystanders.items():
            if not bystander.has_its_session():
                faults.append(f"the bystander at the {name} lost its session")
            print(f"bystander at the {name}: {bystander.disconnects} disconnects")
            for kind, latencies_s in bystander.latencies_s.items():
                ordered = sorted(latencies_s) or [0]
                p50, p99, worst = (1000 * ordered[int(share * (len(ordered) - 1))] for share in (0.5, 0.99, 1))
                print(f"  {len(latencies_s)} {kind}s, p50 {p50:.0f} ms, p99 {p99:.0f} ms, worst {worst:.0f} ms")
        return faults + deaths(servers)


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.faults.soak", description=__doc__)
    add = parser.add_argument
    add("--minutes", type=float, default=20, help="at least 1 (default 20)")
    add("--memory-mb", type=int, default=700, help="RLIMIT_DATA of each process (default 700)")
    add("--port", type=int, default=21890, help="first of 10 ports to use (default 21890)")
    options = parser.parse_args()
    if options.minutes < 1:
        parser.error("--minutes must be at least 1")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    CACHE.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(dir=CACHE, prefix="soak-"))
    print(f"the servers' logs are in {directory}")
    if faults := soak(directory, options):
        sys.exit("\n".join(f"FAILED: {fault}" for fault in faults))
    print("passed")


if __name__ == "__main__":
    main()
