"""The input for planning a deployment: what the operator asks for, and what is known of each server and cluster."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

from znoded.deploy.installer.facts import VOTER, Configuration, Deployment, InstallError, Machine, Member, Peek


class OrderError(InstallError):
    """A refusal of the changes of membership in this order. They may work if members get their new addresses first."""


@dataclass(frozen=True)
class Server:
    """A member or proxy that cluster.toml lists, or that was deleted from that file."""

    name: str
    #: The host names in the server's new certificate.
    hosts: tuple[str, ...]
    #: The member's entry in cluster.toml; None for a proxy or a deleted member.
    line: Member | None = None
    is_deleted: bool = False
    #: False if --limit excludes the server.
    is_selected: bool = True
    #: The facts that its machine reported; None if it is left out or unreachable.
    machine: Machine | None = None
    #: The id of the cluster whose clients the server serves, as reported to the operator's machine; else empty.
    serves: str = ""

    @property
    def is_member(self) -> bool:
        return self.name.startswith("member-")

    @property
    def is_voter(self) -> bool:
        """Whether cluster.toml lists the server as a voter."""
        return self.line is not None and self.line.role == VOTER

    @property
    def number(self) -> int:
        return int(self.name.partition("-")[2])

    @property
    def has_tree(self) -> bool:
        return self.machine is not None and self.machine.data.has_tree

    @property
    def has_new_address(self) -> bool:
        """Whether cluster.toml gives the member another peer address than its installed configuration has."""
        return self.line is not None and self.line.peer != self.installed.peer

    @property
    def installed(self) -> Configuration:
        """The installed configuration; an empty one if none is known."""
        return self.machine.installed.configuration if self.machine and self.machine.installed else Configuration()

    @property
    def wanted(self) -> Configuration:
        """The new configuration, as the machine read it from the files sent to it; empty if it has not answered."""
        return self.machine.bundle.configuration if self.machine else Configuration()


@dataclass(frozen=True)
class LiveMember:
    """A member as its cluster reports it."""

    line: Member
    #: Whether the member already has the role in `line`. A new voter votes only once it has caught up.
    has_role: bool = True
    #: Whether the member is connected and serving.
    is_up: bool = True
    #: Whether the member runs on although its data files are gone.
    has_lost_files: bool = False
    #: The version of znoded that the member runs; empty if it has not answered.
    release: str = ""


Membership = Mapping[int, LiveMember]


@dataclass(frozen=True)
class State:
    """The facts for planning a deployment. `clusters` has the members of each cluster with a leader, by cluster id."""

    servers: tuple[Server, ...]
    clusters: Mapping[str, Membership]
    operators: tuple[str, ...] = ("admin",)
    #: The file `deployed` in the operator's cluster directory.
    deployment: Deployment | None = None
    #: Whether the machines were sent trial bundles, because the real ones are not generated from this cluster.toml yet.
    is_preview: bool = False
    #: The id of this roll-out, and the playbook's variables.
    run: str = ""
    restore: bool = False
    bootstrap: bool = False
    force: bool = False
    #: The answers of the members outside --limit.
    peeks: tuple[Peek, ...] = ()

    @property
    def selects_a_member(self) -> bool:
        """Whether --limit has a member. A run of proxies alone changes no vote and no data."""
        return any(each.is_member and each.is_selected for each in self.servers)

    @property
    def listed(self) -> list[Server]:
        return [each for each in self.servers if not each.is_deleted]

    @property
    def members(self) -> list[Server]:
        return [each for each in self.listed if each.is_member]

    @property
    def peers(self) -> tuple[str, ...]:
        """The peer addresses that cluster.toml lists."""
        return tuple(each.line.peer for each in self.servers if each.line)


def voters_of(live: Membership) -> set[int]:
    """Return the numbers of the members that vote now."""
    return {number for number, each in live.items() if each.line.role == VOTER and each.has_role}


def is_quorum(count: int, voters: int) -> bool:
    return 2 * count > voters
