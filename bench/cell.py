"""Clusters of several servers on the loopback interface: znoded's, and ZooKeeper's or etcd's to measure beside."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from pathlib import Path

from bench.driver import Relay
from bench.etcd import EtcdMember
from bench.server import LOOPBACK, Server, ServerError
from bench.znoded import Znoded, peer_tls_table
from bench.zookeeper import HEAP_MB, TLS_STORES, ZooKeeper
from znoded.testing.local_cluster import LocalCluster

MEMBERS = 3


class Cluster(LocalCluster[Server]):
    """Servers that are started and stopped together, and loaded as one. With a `relay`, they talk through it."""

    def __init__(self, members: Sequence[Server], relay: Relay | None = None) -> None:
        super().__init__(members)
        self.name = members[0].name
        self.knows_serializable = members[0].knows_serializable
        self.relay = relay

    @property
    def ports(self) -> list[int]:
        """Where clients reach its members."""
        return [port for member in self.members for port in member.ports]

    def start(self) -> None:
        """Return once every member serves clients, and one of them leads."""
        if self.relay:
            self.relay.start()
        super().start()
        self.leader()

    def follower_port(self) -> int:
        """Where clients reach a member that follows now."""
        for member in self.members:
            if member.mode() == "follower":
                return member.ports[0]
        raise ServerError(f"no member of {self.name}'s cluster is a follower")

    def stop(self) -> None:
        """End all of them in an orderly way."""
        super().stop()
        if self.relay:
            self.relay.stop()


class ZnodedMember(Znoded):
    """One of a cluster, with its ordinary settings. `client_ports` and `peer_ports` are those of all members.

    Those after the first `voters` are learners.
    """

    def __init__(
        self,
        directory: Path,
        number: int,
        client_ports: list[int],
        peer_ports: list[int],
        admin: int,
        voters: int = MEMBERS,
    ) -> None:
        super().__init__(directory, client_ports[number - 1], admin)
        self._number = number
        self.peer_address = f"{LOOPBACK}:{peer_ports[number - 1]}"
        self._client_ports = client_ports
        self._peer_ports = peer_ports
        self._voters = voters
        #: Where it listens for the others, if its peer port is a relay's.
        self.listen_port: int | None = None

    def configuration(self) -> str:
        tables = (
            f'[cluster.members.{number}]\npeer = "{LOOPBACK}:{peer}"\nclient = "{LOOPBACK}:{client}"\n'
            f'role = "{"voter" if number <= self._voters else "learner"}"\n'
            for number, (client, peer) in enumerate(zip(self._client_ports, self._peer_ports, strict=True), 1)
        )
        listen = f'[cluster]\nlisten = "tcp:{self.listen_port}:interface={LOOPBACK}"\n' if self.listen_port else ""
        return f"member = {self._number}\n{super().configuration()}{listen}{''.join(tables)}{peer_tls_table(self.tls)}"


class ZooKeeperMember(ZooKeeper):
    """One of an ensemble. `servers` are the lines that name all of them."""

    def __init__(
        self, jars: Path, directory: Path, number: int, client_port: int, servers: str, heap_mb: int = HEAP_MB
    ) -> None:
        super().__init__(jars, directory, client_port, heap_mb)
        self._number = number
        self._servers = servers

    def configuration(self) -> str:
        (self.data_dir / "myid").write_text(f"{self._number}\n")
        text = f"{super().configuration()}initLimit=10\nsyncLimit=5\n{self._servers}"
        if self.tls:
            text += "sslQuorum=true\n" + TLS_STORES.format(prefix="ssl.quorum", tls=self.tls)
        return text


def znoded_cell(directory: Path, ports: Iterator[int], relayed: bool = False, voters: int = MEMBERS) -> Cluster:
    """A cluster that takes three ports for each member, below this directory.

    `relayed` takes a fourth. The membership then names only the relay's ports, so no member can bypass it.
    """
    client_ports, peer_ports, admin_ports = ([next(ports) for _ in range(voters)] for _ in range(3))
    members = [
        ZnodedMember(directory / str(number), number, client_ports, peer_ports, admin, voters)
        for number, admin in enumerate(admin_ports, 1)
    ]
    if not relayed:
        return Cluster(members)
    routes = {port: next(ports) for port in peer_ports}
    for member, port in zip(members, routes.values(), strict=True):
        member.listen_port = port
    return Cluster(members, Relay(routes))


def zookeeper_cell(
    jars: Path,
    directory: Path,
    ports: Iterator[int],
    heap_mb: int = HEAP_MB,
    relayed: bool = False,
    voters: int = MEMBERS,
    observers: int = 0,
) -> Cluster:
    """An ensemble that takes three ports for each member, below this directory. The observers come last.

    `relayed` takes a fourth. A server listens where its own line says, so only the others' lines name the relay.
    The election ports, which are silent while there is a leader, stay direct.
    """
    client_ports, quorum_ports, election_ports = ([next(ports) for _ in range(voters + observers)] for _ in range(3))
    routes = {next(ports) if relayed else port: port for port in quorum_ports}

    def servers(own: int) -> str:
        return "".join(
            f"server.{number}={LOOPBACK}:{routes[port] if number == own else port}:{election}"
            f"{':observer' if number > voters else ''}\n"
            for number, (port, election) in enumerate(zip(routes, election_ports, strict=True), 1)
        )

    members = [
        ZooKeeperMember(jars, directory / str(number), number, port, servers(number), heap_mb)
        for number, port in enumerate(client_ports, 1)
    ]
    return Cluster(members, Relay(routes) if relayed else None)


def etcd_cell(directory: Path, ports: Iterator[int], relayed: bool = False) -> Cluster:
    """A cluster that takes two ports for each member, below this directory.

    `relayed` takes a third. The members then advertise only the relay's ports, so none can bypass it.
    """
    client_ports, peer_ports = ([next(ports) for _ in range(MEMBERS)] for _ in range(2))
    routes = {next(ports) if relayed else port: port for port in peer_ports}
    members = [
        EtcdMember(directory / str(number), number, client_port, peer_port, list(routes))
        for number, (client_port, peer_port) in enumerate(zip(client_ports, peer_ports, strict=True), 1)
    ]
    return Cluster(members, Relay(routes) if relayed else None)
