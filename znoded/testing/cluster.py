"""A test cluster with fault injection: crashes, partitions, dropped connections and expired sessions."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import tomlkit

from znoded.testing.local_cluster import LocalCluster, Ports, member_directory, member_settings
from znoded.testing.ports import endpoint, free_port, release_ports
from znoded.testing.process import Process
from znoded.testing.reaper import temporary_directory
from znoded.testing.relays import Relays
from znoded.testing.sessions import expire_session
from znoded.testing.settings import TEST_CLUSTER_DEFAULTS, TEST_DEFAULTS, Settings, merged, with_api

MAX_MEMBERS = 9


class Member(Process):
    """One member of a `Cluster`. `number` is its id, from 1."""

    def __init__(
        self, directory: Path, toml: str, number: int, ports: Ports, listen_port: int, wait: Callable[[Member], None]
    ) -> None:
        super().__init__(directory, toml, ports.client, ports.admin)
        self.number = number
        self._listen_port = listen_port
        self._wait = wait

    def wait_until_it_serves(self) -> None:
        """Wait until the member serves clients, or only until it listens if it cannot be part of a quorum."""
        self._wait(self)

    def _ports_without_clients(self) -> list[int]:
        return [self.admin_port, self._listen_port]


class Cluster(LocalCluster[Member]):
    """A cluster on free ports, in a temporary directory. `config` is TOML text, or its tables as a dict.

    `config` applies to all members; pass a function of the member's number to configure each one separately. Use the
    cluster in a `with` block, or call `start()` and `close()`. Clients connect to `hosts` or `api_hosts`.
    """

    def __init__(self, members: int = 3, config: Settings | Callable[[int], Settings] = "") -> None:
        if type(members) is not int or not 1 <= members <= MAX_MEMBERS:
            raise ValueError(f"members must be a number from 1 to {MAX_MEMBERS}, not {members!r}")
        numbers = range(1, members + 1)
        configs = [
            merged(TEST_DEFAULTS, TEST_CLUSTER_DEFAULTS, config(number) if callable(config) else config)
            for number in numbers
        ]
        self.directory = temporary_directory()
        ports = [Ports(free_port(), free_port(), free_port()) for _ in numbers]
        routes = {number: (own.peer, free_port()) for number, own in zip(numbers, ports, strict=True)}
        api_ports = [free_port() for _ in numbers]
        self._ports = {port for each in (*ports, *routes.values(), api_ports) for port in each if port}
        self._relays = Relays(routes)
        self._isolated: frozenset[Member] = frozenset()
        self._has_peer_tls = any("tls" in each["cluster"] for each in configs)

        def member(number: int, config: Settings) -> Member:
            listen_port = routes[number][1]
            settings = merged(config, member_settings(number, ports), {"cluster": {"listen": endpoint(listen_port)}})
            settings = with_api(settings, api_ports[number - 1])
            directory = member_directory(self.directory, number)
            return Member(directory, tomlkit.dumps(settings), number, ports[number - 1], listen_port, self._wait_for)

        super().__init__(list(map(member, numbers, configs)))
        lines = configs[0]["cluster"].get("members", {})
        self._voters = {each for each in self if lines.get(str(each.number), {}).get("role") != "learner"}

    def start(self) -> None:
        if not self.directory.exists():
            raise RuntimeError("the cluster was closed and its directory removed; make a new one")
        self._relays.start()
        super().start()

    def _wait_for(self, member: Member) -> None:
        self._relays.start()
        if member in self._reachable():
            member.wait_until(member.serves)
        else:
            member.wait_until(lambda: member.probe("/readyz") is not None)

    def _reachable(self) -> list[Member]:
        """Return the running, unpaused members that can reach a quorum despite any partition; [] if there is none."""
        awake = super()._reachable()
        for is_isolated in (False, True):
            side = [member for member in awake if (member in self._isolated) is is_isolated]
            if 2 * len(self._voters.intersection(side)) > len(self._voters):
                return side
        return []

    def leader(self) -> Member:
        """Wait until there is exactly one leader, and return it. Raises RuntimeError without a quorum."""
        if not self._reachable():
            raise RuntimeError("the cluster has no quorum: too many members are stopped, paused or partitioned")
        return super().leader()

    def followers(self) -> list[Member]:
        """Return the running, unpaused members that can reach the leader, without the leader itself."""
        leader = self.leader()
        return [member for member in self._reachable() if member is not leader]

    def kill_leader(self) -> Member:
        """Kill the leader and return it. If a quorum remains, wait until it has elected a new leader."""
        leader = self.leader()
        leader.kill()
        self.wait_until_it_serves()
        return leader

    def partition(self, *members: Member) -> None:
        """Silently drop all traffic between these members and the others, in place of any earlier partition.

        Clients still reach every member. If one side has a quorum, it has a leader when this returns.
        """
        if not members or not all(member in self.members for member in members):
            raise ValueError("partition() takes members of this cluster, as in cluster.partition(cluster.leader())")
        if self._has_peer_tls:
            raise RuntimeError("partition() cannot tell the members' connections apart when cluster.tls is set")
        self._isolate(frozenset(members))

    def heal(self) -> None:
        """End the partition, and return when the members that are running serve again."""
        self._isolate(frozenset())

    def _isolate(self, members: frozenset[Member]) -> None:
        self._relays.cut([(a.number, b.number) for a in self for b in self if (a in members) != (b in members)])
        self._isolated = members
        self.wait_until_it_serves()

    def disconnect_clients(self) -> None:
        """Close every client connection of the members that are running and not paused. Sessions live on."""
        for member in self:
            if member.running and not member.paused:
                member.disconnect_clients()

    def expire_session(self, client: Any) -> None:
        """Expire a client's session, like `Server.expire_session`. The cluster must have a quorum."""
        expire_session(client, self.leader)

    def close(self) -> None:
        """Kill all members and delete their data. In a forked process it does nothing."""
        if self._origin.is_inherited:
            return
        for member in self:
            member.kill()
        self._relays.close()
        if self.directory.exists():
            shutil.rmtree(self.directory)
            release_ports(self._ports)
