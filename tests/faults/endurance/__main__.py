"""Three members and two proxies live through many retentions of their history, each of one second.

The load is light and the tree keeps its size, but every session, login, ACL, path and watch is new. Every 35 retentions
there is a verified backup, two handovers, a killed leader and a restarted proxy. Member 1 and proxy 1 are never
restarted and never load a snapshot, since that would free what they leak.

The run fails if a process dies, a history does not expire, a resident client loses its session, znodes are left over,
or memory, descriptors, threads or disk use still grow in the last quarter. Caches take some 5,000 visits to fill.
A short run, or one on a starved machine, fails for their growth unless it has had those by its middle.
"""

import argparse
import http.client
import json
import logging
import os
import shutil
import signal
import sys
import tempfile
import time
from contextlib import ExitStack, closing, redirect_stdout
from functools import partial
from itertools import count
from pathlib import Path
from statistics import mean

from bench.cell import Cluster
from bench.driver import CACHE
from bench.server import LOOPBACK
from bench.tier import Proxy, large_members
from tests.faults.endurance import load
from tests.faults.endurance.verdict import SLACK, leaks
from tests.faults.soak.__main__ import deaths, zxid_of
from tests.faults.soak.usage import usage_of
from tests.support.socket_client import RawClient
from tests.support.waiting import wait_until
from znoded import command
from znoded.command_dispatch import INTERRUPTED

#: The shortest that can be set.
RETENTION_S = 1
#: The other intervals are short to match, and the buffers so small that they fill early.
SETTINGS = f"""\
[history]
retention_ms = {RETENTION_S * 1000}
[proxy]
backlog_bytes = {2 << 20}
"""
#: Continues the table `[limits]`.
MEMBER_SETTINGS = f"""\
session_timeout_min_ms = {load.SESSION_TIMEOUT_MS}
[tree]
sweep_interval_ms = 500
[log]
checkpoint_interval_ms = 250
segment_bytes = {1 << 18}
[cluster]
log_tail_bytes = {1 << 19}
[backup]
destination = "../backups"
interval_ms = 10000
keep = 2
"""
#: The retentions after which the backups, elections and restarts repeat.
CYCLE = 35
#: The processes that run from the start to the end.
LASTING = ("member 1", "proxy 1")
POLL_S = 0.1


class ShortHistoryProxy(Proxy):
    """A proxy with `SETTINGS` and an admin listener."""

    def prepare(self):
        command = super().prepare()
        self._config_path.write_text(self._config_path.read_text() + SETTINGS)
        return [*command, f"--admin=tcp:{self.admin_port}:interface={LOOPBACK}"]


class Endurance:
    """`servers` are by name."""

    def __init__(self, directory, cluster, servers):
        self._directory, self._cluster, self._servers = directory, cluster, servers
        self._zxid = 0  # at the start of the last retention
        #: By process, its usage after each retention in which it served.
        self.samples = {name: [] for name in servers}

    def run(self, retentions, visits):
        """Prints a table as it goes. Stops if a process has died. Raises AssertionError if a step fails."""
        print(f"each row has the means of the last {CYCLE} samples, of {', '.join(self._servers)}")
        print("retention     s visits", *(f"| {resource:<29}" for resource in SLACK))
        began_s = time.monotonic()
        for retention in range(1, retentions + 1):
            if deaths(self._servers):
                return
            serving = {name: server for name, server in self._servers.items() if name in LASTING or server.serves()}
            self._outlive_retention(serving)
            for name, server in serving.items():
                if server.running:
                    self.samples[name].append(usage_of(server))
            if event := self._events(retention // CYCLE).get(retention % CYCLE):
                event()
            if retention % CYCLE == 0:
                progress = f"{retention:9} {time.monotonic() - began_s:5.0f} {visits()[load.COMPLETE]:6}"
                print(progress, *map(self._column, SLACK))

    def _column(self, resource):
        means = (mean(each[resource] for each in samples[-CYCLE:]) for samples in self.samples.values())
        return "|" + "".join(f"{each:6.1f}" for each in means)

    def _outlive_retention(self, servers):
        """Lets a retention pass, and waits until every history has dropped what came before the previous one."""
        expired, self._zxid = self._zxid, wait_until(lambda: zxid_of(self._cluster[0]), "member 1 serves")
        time.sleep(RETENTION_S)
        for name, server in servers.items():
            wait_until(
                lambda server=server: not server.running or oldest_revision(server) > expired,
                f"the history of {name} expires",
                ignoring=OSError,
                min_pause_s=POLL_S,
            )

    def _events(self, cycle):
        """By retention of the cycle, what happens after it. Members 2 and 3 take turns to lead and be killed."""
        number, proxy = 2 + cycle % 2, self._servers["proxy 2"]
        return {
            1: partial(self._hand_over, 1),
            5: self._back_up,
            8: lambda: [admin_page(server, "/metrics") for server in self._servers.values()],
            11: proxy.wait_until_it_serves,
            12: proxy.kill if cycle % 2 else proxy.stop,
            13: proxy.launch,
            17: self._cluster.wait_until_it_serves,
            18: partial(self._hand_over, number),
            26: self._cluster[number - 1].kill,
            29: self._cluster[number - 1].launch,
        }

    def _hand_over(self, number):
        """A handover that fails is repeated: it has a time limit, which a busy machine may miss."""
        wait_until(lambda: succeeds("transfer-leader", str(number), *self._access), f"a handover to member {number}")

    def _back_up(self):
        file = str(self._directory / "backup")
        assert succeeds("backup", file, *self._access), "a backup was not taken"
        assert succeeds("backup", "--verify", file), "a backup cannot be restored"

    @property
    def _access(self):
        return f"--admin={self._cluster[0].admin_url}", f"--data-dir={self._cluster[0].data_dir}"


def succeeds(*arguments):
    """Runs the `znoded` command in this process, and shows only its errors."""
    with open(os.devnull, "w") as nowhere, redirect_stdout(nowhere):
        status = command.main(list(arguments))
    if status == INTERRUPTED:
        raise KeyboardInterrupt
    return status == 0


def admin_page(server, path):
    """Raises OSError."""
    with closing(http.client.HTTPConnection(LOOPBACK, server.admin_port, timeout=60)) as connection:
        connection.request("GET", path)
        return connection.getresponse().read().decode()


def oldest_revision(server):
    """The oldest that its history has, or 0 if it does not serve. Raises OSError."""
    return json.loads(admin_page(server, "/znode/revision")).get("oldest_revision", 0)


def start(directory, first_port, running):
    """The cluster, and all servers by name."""
    ports = count(first_port)
    cluster = Cluster(large_members(directory, ports))
    proxies = [ShortHistoryProxy(directory, next(ports), cluster.members) for _ in range(2)]
    for member in cluster:
        member.limits += MEMBER_SETTINGS + SETTINGS
    for server in *cluster, *proxies:
        server.environment["TMPDIR"] = str(server.directory)
        running.callback(shutil.rmtree, server.data_dir, ignore_errors=True)
        running.callback(server.kill)
    cluster.start()
    for proxy in proxies:
        proxy.start()
    kinds = {"member": cluster, "proxy": proxies}
    return cluster, {f"{kind} {number}": each for kind in kinds for number, each in enumerate(kinds[kind], 1)}


def endure(directory, options):
    """What went wrong."""
    with ExitStack() as running:
        cluster, servers = start(directory, options.port, running)
        with closing(RawClient(cluster[0].port, load.SESSION_TIMEOUT_MS)) as client:
            client.create(load.PARENT)
        restarted = [server.port for name, server in servers.items() if name not in LASTING]
        residents = {
            name: running.enter_context(closing(load.Resident(server.port, *(() if name in LASTING else restarted))))
            for name, server in servers.items()
        }
        endurance = Endurance(directory, cluster, servers)
        with load.visiting([server.port for server in servers.values()]) as visits:
            try:
                endurance.run(options.retentions, visits)
            except AssertionError as error:
                return [*deaths(servers), str(error)]
        print("visits:", ", ".join(f"{visits()[outcome]} {outcome}" for outcome in load.OUTCOMES))
        if died := deaths(servers):
            return died
        faults = [] if visits()[load.COMPLETE] else ["no visit was complete"]
        for name, resident in residents.items():
            print(f"resident of {name}: {resident.disconnects} disconnects")
            if not resident.has_its_session():
                faults.append(f"the resident of {name} lost its session")
        with closing(RawClient(cluster[0].port, load.SESSION_TIMEOUT_MS)) as client:
            wait_until(lambda: not client.children(load.PARENT), "all znodes of the visitors are deleted")
        if "installed the snapshot" in servers["member 1"].log():
            faults.append("member 1 has loaded a snapshot, which may hide a leak")
        if servers["proxy 1"].metric(b"mntr", "zk_proxy_snapshots") != "1":
            faults.append("proxy 1 has loaded a second snapshot, which may hide a leak")
        for name, samples in endurance.samples.items():
            faults += [
                f"{name} does not level off: {resource} grew by {grown:.2f} from the third quarter to the last"
                for resource, grown in leaks(samples, is_restarted=name not in LASTING).items()
            ]
        return faults


def main():
    parser = argparse.ArgumentParser(prog="python -m tests.faults.endurance", description=__doc__)
    add = parser.add_argument
    add("--retentions", type=int, default=700, help=f"at least {CYCLE} (default 700)")
    add("--port", type=int, default=21870, help="first of 11 ports to use (default 21870)")
    options = parser.parse_args()
    if options.retentions < CYCLE:
        parser.error(f"--retentions must be at least {CYCLE}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    sys.stdout.reconfigure(line_buffering=True)
    logging.getLogger("kazoo").setLevel(logging.CRITICAL)
    CACHE.mkdir(parents=True, exist_ok=True)
    directory = Path(tempfile.mkdtemp(dir=CACHE, prefix="endurance-"))
    print(f"the servers' logs are in {directory}")
    if faults := endure(directory, options):
        sys.exit("\n".join(f"FAILED: {fault}" for fault in faults))
    print("passed")


if __name__ == "__main__":
    main()
