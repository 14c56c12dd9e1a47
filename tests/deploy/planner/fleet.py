"""Models machines, and the clusters that their servers form. It knows nothing of plans.

A server that was just started, or a voter that was just added, counts only after `Fleet.elapse`.
"""

from __future__ import annotations

from collections import defaultdict
from dataclasses import dataclass, field
from itertools import count

from tests.deploy.planner.directory import CRASHES, SERVES_NOBODY, Config, Keys, machine_of, number_of
from znoded.common.bootstrap_marks import BOOTSTRAP
from znoded.deploy.installer.facts import VOTER, Claim, Member

EMPTY, RESTORED = "empty", "restored"


class StepFailed(Exception):
    """A command fails, or a wait cannot end."""


@dataclass(eq=False)
class Disk:
    """A data directory. Its identity is the member's incarnation."""

    is_used: bool = False
    cluster_id: str = ""
    is_seed: bool = False
    marks: tuple[str, ...] = ()


@dataclass(eq=False)
class Host:
    """A machine. `config` is installed, `recorded` is the installer's copy, and `process` is what the server read."""

    owner: str = ""
    config: Config | None = None
    recorded: Config | None = None
    keys: Keys | None = None
    history: tuple[str, ...] = ()
    member_lists: tuple[str, ...] = ()
    is_restart_due: bool = False
    has_deployed_record: bool = False
    is_restored: bool = False
    has_backups: bool = False
    disk: Disk = field(default_factory=Disk)
    program: str = ""
    built: str = ""
    is_venv_broken: bool = False
    claim: Claim = field(default_factory=Claim)
    is_dead: bool = False
    process: Config | None = None
    starts: int = 0
    is_starting: bool = False
    is_crash_looping: bool = False
    #: The cluster that a proxy has found since its start, and whose members it follows.
    upstream: str = ""

    @property
    def number(self) -> int:
        return number_of(self.config.name)

    def stop(self) -> None:
        self.process, self.is_crash_looping, self.upstream = None, False, ""

    def restart(self) -> None:
        self.stop()
        if self.config and not self.is_dead:
            self.starts += 1
            self.is_crash_looping = self.is_venv_broken or self.config.settings.tuning == CRASHES
            if not self.is_crash_looping:
                self.process, self.is_starting, self.disk.is_used = self.config, True, bool(self.number)

    def lose_data(self) -> None:
        self.disk = Disk()
        self.restart()

    def die(self) -> None:
        self.is_dead = True
        self.stop()

    def repair(self) -> None:
        self.is_dead = self.is_venv_broken = False
        self.restart()

    def accepts_client(self, name: str, port: int, keys: Keys) -> bool:
        if not self.process or self.process.settings.tuning == SERVES_NOBODY:
            return False
        return port in self.process.settings.ports and name in self.keys.names and self.keys.shakes_hands(keys)

    def accepts_peer(self, other: Host) -> bool:
        return self.keys.shakes_hands(other.keys) and self.process.settings.secret == other.process.settings.secret

    def is_at(self, peer: str) -> bool:
        """Return whether the server listens at this peer address, with a certificate for it."""
        name, _, port = peer.partition(":")
        return name in self.keys.names and self.process.peer_of(self.number).endswith(port)


@dataclass
class Seat:
    """A place in the membership, which is bound to one data directory."""

    line: Member
    disk: Disk | None = None
    votes: bool = False


@dataclass(eq=False)
class Cluster:
    id: str
    owner: str
    origin: str
    seats: dict[int, Seat]
    leader: Host | None = None
    #: The leader and its followers, by number.
    connected: dict[int, Host] = field(default_factory=dict)

    @property
    def voters(self) -> set[int]:
        return {number for number, each in self.seats.items() if each.votes}

    def links(self, one: Host, other: Host) -> bool:
        return one is other or (one.accepts_peer(other) and self._finds(one, other) and self._finds(other, one))

    def welcomes(self, host: Host) -> bool:
        """Return whether a joining member finds the cluster, at an address in its file or in its old data."""
        known = [(each, host.process.peer_of(number)) for number, each in self.connected.items()]
        finds = bool(host.disk.cluster_id) or any(each.is_at(peer) for each, peer in known)
        return finds and self.links(self.leader, host)

    def _finds(self, one: Host, other: Host) -> bool:
        return other.is_at(self.seats[other.number].line.peer) or other.is_at(one.process.peer_of(other.number))

    def change(self, number: int, seat: Seat | None) -> None:
        """Change or remove a seat, if a majority of the remaining voters is connected and keeps its address.

        A sole voter may move.
        """
        seats = {key: each for key, each in (self.seats | {number: seat}).items() if each}
        voters = {key for key, each in seats.items() if each.votes}
        steady = {key for key in voters if key in self.connected and seats[key].line.peer == self.seats[key].line.peer}
        if not is_majority(steady if len(voters) > 1 else self.connected, voters):
            raise StepFailed("NewConfigNoQuorum")
        self.seats = seats


def is_majority(numbers, voters: set[int]) -> bool:
    return len(voters.intersection(numbers)) > len(voters) // 2


class Fleet:
    def __init__(self) -> None:
        self.hosts: dict[str, Host] = defaultdict(Host)
        self.clusters: dict[str, Cluster] = {}
        #: What has happened, for the message of a failure.
        self.log: list[object] = []
        self._serials = count(1)

    def unique(self, prefix: str) -> str:
        return f"{prefix}{next(self._serials)}"

    def new_host(self) -> str:
        return f"{self.unique('m')}.a"

    def at(self, address: str) -> Host:
        return self.hosts[machine_of(address)]

    def rebuild(self, address: str) -> None:
        self.hosts[machine_of(address)] = Host()

    def listens(self, peer: str) -> bool:
        host = self.at(peer)
        return bool(host.process) and host.process.peer_of(host.number).endswith(peer.partition(":")[2])

    def cluster_of(self, owner: str) -> Cluster | None:
        return next((each for each in reversed(self.clusters.values()) if each.owner == owner), None)

    def served_by(self, host: Host) -> Cluster | None:
        """Return the cluster whose clients a server serves, as a member or as a proxy."""
        cluster = self.clusters.get(host.disk.cluster_id or host.upstream)
        if not cluster or not cluster.leader or not host.process:
            return None
        is_proxy = not host.disk.cluster_id and any(map(host.accepts_peer, cluster.connected.values()))
        return cluster if is_proxy or host in cluster.connected.values() else None

    def elect(self) -> None:
        """Give each cluster the leader that most members can follow, or none."""
        for cluster in self.clusters.values():
            present = {}
            for number, seat in cluster.seats.items():
                host = self.at(seat.line.peer)
                if host.disk is seat.disk and host.process and not host.is_starting:
                    present[number] = host
            cluster.leader, cluster.connected, voters = None, {}, cluster.voters
            for candidate in (host for number, host in present.items() if number in voters):
                linked = {number: host for number, host in present.items() if cluster.links(candidate, host)}
                if is_majority(linked, voters) and len(linked) > len(cluster.connected):
                    cluster.leader, cluster.connected = candidate, linked
                if len(linked) == len(present):
                    break

    def elapse(self) -> None:
        """Let servers finish their start, bootstrap, join and catch up."""
        running = [each for each in self.hosts.values() if each.process]
        leaderless = [each for each in self.clusters.values() if not each.leader]
        for host in running:
            host.is_starting = False
            if not host.disk.cluster_id and host.number:
                self._bootstrap(host)
        self.elect()
        for cluster in leaderless:
            self._follow_files(cluster)
        for cluster in self.clusters.values():
            if cluster.leader:
                self._admit(cluster)
        for host in running:
            if not (host.disk.cluster_id or host.disk.is_seed or self.served_by(host)):
                self._find_upstream(host)

    def _bootstrap(self, founder: Host) -> None:
        lines = founder.process.members
        voters = {each.number: self.at(each.peer) for each in lines if each.role == VOTER}
        if any(self.listens(each.peer) and self.at(each.peer).disk.cluster_id for each in lines):
            return
        for number, host in voters.items():
            if not (host.process and host.is_at(founder.process.peer_of(number)) and host.accepts_peer(founder)):
                return
            if voters != {each.number: self.at(each.peer) for each in host.process.members if each.role == VOTER}:
                return
        has_seed = any(each.disk.is_seed for each in voters.values())
        is_marked = any(BOOTSTRAP in each.disk.marks for each in voters.values())
        if has_seed or is_marked or all(each.disk.marks or not each.has_deployed_record for each in voters.values()):
            seats = {each.number: Seat(each, votes=each.role == VOTER) for each in lines}
            cluster = Cluster(self.unique("cluster"), founder.owner, RESTORED if has_seed else EMPTY, seats)
            self.clusters[cluster.id] = cluster
            for host in voters.values():
                _bind(cluster, host)

    def _follow_files(self, cluster: Cluster) -> None:
        """Move the members that have elected a leader at the new addresses in all their files."""
        for number, host in cluster.connected.items():
            seat, peer = cluster.seats[number], host.process.peer_of(number)
            if all(each.process.peer_of(number) == peer for each in cluster.connected.values()):
                seat.line = Member(number, peer, seat.line.role)

    def _admit(self, cluster: Cluster) -> None:
        for number, seat in cluster.seats.items():
            host = self.at(seat.line.peer)
            may_join = host.disk is not seat.disk and host.disk.cluster_id in ("", cluster.id)
            if may_join and host.process and host.number == number and cluster.welcomes(host):
                _bind(cluster, host)
                cluster.connected[number] = host
            if number in cluster.connected:
                seat.votes = seat.line.role == VOTER

    def _find_upstream(self, host: Host) -> None:
        """Connect a proxy. A member that waits to be added is one too, if the other's file names it."""
        for line in host.process.members:
            other = self.at(line.peer)
            is_open = other.disk.cluster_id and other.process and other.is_at(line.peer) and other.accepts_peer(host)
            if is_open and (not host.number or host.is_at(other.process.peer_of(host.number))):
                host.upstream = other.disk.cluster_id


def _bind(cluster: Cluster, host: Host) -> None:
    host.disk = cluster.seats[host.number].disk = Disk(is_used=True, cluster_id=cluster.id)
