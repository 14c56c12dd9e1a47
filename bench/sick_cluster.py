"""Three members and a proxy or observer, and the ways in which a member can be made sick."""

from __future__ import annotations

import json
import os
import re
import signal
import threading
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, closing, contextmanager, suppress
from http.client import HTTPConnection, HTTPException
from itertools import combinations
from pathlib import Path

from bench.cell import MEMBERS, Cluster, ZooKeeperMember, znoded_cell
from bench.driver import Relay, build_preload
from bench.server import LOOPBACK, Server, ServerError
from bench.tier import Proxy
from tests.faults.drill.disk import Disk, build_library
from znoded.common.addresses import Address

#: A tenth of a core.
RUN_US, PERIOD_US = 10_000, 100_000


class SickCluster:
    """What both products have in common. A subclass sets `proxy`."""

    def __init__(self, directory: Path, ports: Iterator[int], cluster: Cluster, peer_ports: Sequence[int]) -> None:
        self.cluster = cluster
        self.proxy: Server
        self._directory = directory
        self._ports = ports
        self._peer_ports = dict(zip(cluster, peer_ports, strict=True))
        library = build_library(directory)
        self._disks = {member: Disk(member.directory, library) for member in cluster}
        self._relays: dict[tuple[Server, Server], Relay] = {}
        for member, disk in self._disks.items():
            member.environment |= disk.environment

    @contextmanager
    def running(self, relayed: bool) -> Iterator[None]:
        """Serve inside the block. If `relayed`, each pair of servers talks through a relay of its own."""
        if relayed:
            self._make_relays()
        with ExitStack() as stack:
            for relay in self._relays.values():
                stack.callback(relay.stop)
                relay.start()
            for server in (*self.cluster, self.proxy):
                stack.callback(server.kill)
            self.cluster.start()
            self._start_proxy()
            yield

    def _make_relays(self) -> None:
        library = build_preload("detour", self._directory)
        detours: dict[Server, list[str]] = {server: [] for server in (*self.cluster, self.proxy)}
        for pair in combinations(detours, 2):
            routes = {}
            for source, target in (pair, pair[::-1]):
                if target is not self.proxy:
                    port = next(self._ports)
                    routes[port] = self._peer_ports[target]
                    detours[source].append(f"{routes[port]}:{port}")
            self._relays[pair] = Relay(routes)
        for server, pairs in detours.items():
            preloaded = f"{library} {server.environment.get('LD_PRELOAD', '')}"
            server.environment |= {"LD_PRELOAD": preloaded, "BENCH_DETOURS": " ".join(pairs)}

    def _start_proxy(self) -> None:
        self.proxy.start()

    def follower(self) -> Server:
        """A follower: the one that the proxy follows, if it follows one."""
        leader = self.cluster.leader()
        return next(member for member in self.cluster if member is not leader)

    def leader_changes(self) -> dict[Server, int]:
        """A counter at each member that answers."""
        raise NotImplementedError

    def proxy_moves(self) -> int | None:
        """How often the proxy has changed its upstream; None if it does not say."""
        return None

    def unfit(self) -> dict[int, str]:
        """The cause for each member that any member reports as unfit now."""
        return {}

    @contextmanager
    def slow_disks(self, members: Sequence[Server], fsync_s: float) -> Iterator[None]:
        """Inside the block, each fsync of these members takes so much longer."""
        with ExitStack() as stack:
            for member in members:
                stack.callback(self._disks[member].heal)
                self._disks[member].slow_down(fsync_s)
            yield

    @contextmanager
    def delayed(self, member: Server, round_trip_ms: float) -> Iterator[None]:
        """Inside the block, a round trip between this member and any other server takes so much longer."""
        with ExitStack() as stack:
            for pair, relay in self._relays.items():
                if member in pair:
                    stack.callback(relay.delay, 0)
                    relay.delay(round_trip_ms)
            yield


class SickZnoded(SickCluster):
    """A znoded cluster. Its proxy begins at a follower, and learns the other members from it."""

    def __init__(self, directory: Path, ports: Iterator[int]) -> None:
        cluster = znoded_cell(directory, ports)
        super().__init__(directory, ports, cluster, [Address.parse(each.peer_address).port for each in cluster])
        self.proxy = Proxy(directory, next(ports), [])

    def _start_proxy(self) -> None:
        self.proxy.upstream = super().follower().peer_address
        self.proxy.start()

    def follower(self) -> Server:
        upstream, leader = self.proxy.metric(b"mntr", "zk_proxy_upstream"), self.cluster.leader()
        for member in self.cluster:
            if member.peer_address == upstream and member is not leader:
                return member
        raise ServerError(f"the proxy follows {upstream}, which is no follower; see {self.proxy.log_end()}")

    def leader_changes(self) -> dict[Server, int]:
        return {each: int(text) for each in self.cluster if (text := each.metric(b"mntr", "zk_leader_changes"))}

    def proxy_moves(self) -> int | None:
        text = self.proxy.metric(b"mntr", "zk_proxy_upstream_changes")
        return int(text) if text else None

    def unfit(self) -> dict[int, str]:
        causes = {}
        for member in self.cluster:
            with suppress(OSError, HTTPException), closing(HTTPConnection(LOOPBACK, member.admin_port, 2)) as admin:
                admin.request("GET", "/members")
                listed = json.load(admin.getresponse()).get("members", ())
                causes |= {each["number"]: each["unfit"] for each in listed if each["unfit"]}
        return causes


class SickZooKeeper(SickCluster):
    """A ZooKeeper ensemble. In place of the proxy it has an observer, which follows the leader."""

    def __init__(self, directory: Path, ports: Iterator[int], jars: Path) -> None:
        quorum_ports = {number: next(ports) for number in range(1, MEMBERS + 2)}
        lines = "".join(
            f"server.{number}={LOOPBACK}:{port}:{next(ports)}:{'observer' if number > MEMBERS else 'participant'}\n"
            for number, port in quorum_ports.items()
        )
        *voters, self.proxy = (
            ZooKeeperMember(jars, directory / str(number), number, next(ports), lines) for number in quorum_ports
        )
        super().__init__(directory, ports, Cluster(voters), list(quorum_ports.values())[:MEMBERS])

    def leader_changes(self) -> dict[Server, int]:
        """The epoch of each member's last zxid."""
        return {each: int(text, 16) >> 32 for each in self.cluster if (text := each.metric(b"srvr", "Zxid:"))}


def own_cpu_cgroup() -> Path | None:
    """This process's cgroup of the version 1 CPU controller, if it may make cgroups below it."""
    found = re.search(r"^\d+:(cpu(?:,cpuacct)?):/(.*)$", Path("/proc/self/cgroup").read_text(), re.MULTILINE)
    path = found and Path("/sys/fs/cgroup", *found.groups())
    return path if path and os.access(path / "cpu.cfs_quota_us", os.W_OK) else None


@contextmanager
def throttled_by_quota(pid: int, parent: Path) -> Iterator[None]:
    """Inside the block, the process is in a cgroup below `parent` that has a tenth of a core."""
    group = parent / f"znoded-bench-{pid}"
    group.mkdir()
    try:
        for name, value in (("cpu.cfs_period_us", PERIOD_US), ("cpu.cfs_quota_us", RUN_US), ("cgroup.procs", pid)):
            (group / name).write_text(str(value))
        yield
    finally:
        for each in (group / "cgroup.procs").read_text().split():
            with suppress(ProcessLookupError):
                (parent / "cgroup.procs").write_text(each)
        group.rmdir()


@contextmanager
def throttled_by_signals(pid: int) -> Iterator[None]:
    """Inside the block, the process is stopped for nine tenths of the time, however little it has to do."""
    ended = threading.Event()

    def throttle() -> None:
        while not ended.wait(RUN_US / 1e6):
            os.kill(pid, signal.SIGSTOP)
            ended.wait((PERIOD_US - RUN_US) / 1e6)
            os.kill(pid, signal.SIGCONT)

    thread = threading.Thread(target=throttle)
    thread.start()
    try:
        yield
    finally:
        ended.set()
        thread.join()
