"""Data types that describe what a machine has installed and what is to be installed. Secrets appear as checksums."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable
from dataclasses import dataclass

HISTORY, DEPLOYED = "history", "deployed"
VOTER, LEARNER = "voter", "learner"


class InstallError(Exception):
    """An installation or roll-out was rejected or failed. The message tells the operator what to do next."""


def is_too_old(release: str) -> bool:
    """Return whether `release`, such as "0.8.0", is known to be before the last one, and so cannot be a peer."""
    found = re.match(r"([0-9]+)\.([0-9]+)", release)
    return found is not None and (int(found[1]), int(found[2])) < (0, 10)


@dataclass(frozen=True)
class Member:
    """One entry in a cluster's member list."""

    number: int
    peer: str
    role: str = VOTER
    client: str = ""


def members_text(members: Iterable[Member]) -> str:
    """Serialize a member list to one line, `NUMBER=PEER/ROLE/CLIENT,...`, for storing and comparing."""
    return ",".join(f"{each.number}={each.peer}/{each.role}/{each.client}" for each in members)


def parse_members(text: str) -> tuple[Member, ...]:
    """Parse the result of `members_text`. Entries without a number, as in a damaged file, are left out."""
    entries = (each.partition("=") for each in text.split(","))
    return tuple(Member(int(number), *fields.split("/", 2)) for number, _, fields in entries if number.isdecimal())


def member_lists_in(history: Iterable[str]) -> list[tuple[Member, ...]]:
    """Return the members of each version in these lines of a bundle's history."""
    return [members for line in history if (members := parse_members(line.rpartition(" ")[2]))]


@dataclass(frozen=True)
class Deployment:
    """The id and peer addresses of the cluster on which the operator's generated files were installed.

    They are stored with those files, in the file `deployed`. Releases before 0.8 left that file empty.
    """

    cluster_id: str = ""
    peers: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Deployment:
        """Parse a cluster id and peer addresses from the JSON file `deployed`. If it is invalid, both are empty."""
        try:
            fields = json.loads(text)
            return cls(str(fields["cluster_id"]), tuple(map(str, fields["peers"])))
        except (ValueError, KeyError, TypeError):
            return cls()

    def check(self, name: str, cluster_id: str, peers: Iterable[str]) -> None:
        """Raise InstallError if the server `name` belongs to a different cluster than the recorded one.

        A different `cluster_id` is accepted if one of `peers` is a recorded peer address, since a restore or a
        quorum-loss recovery gives the same members a new cluster id.
        """
        if self.peers and cluster_id not in ("", self.cluster_id) and set(self.peers).isdisjoint(peers):
            raise InstallError(
                f"{name} is in another cluster ({cluster_id}) than the one that this directory rolls out to, at "
                f"{', '.join(self.peers)}. Use that cluster's own directory. If this is it, empty its file {DEPLOYED}."
            )


@dataclass(frozen=True)
class Configuration:
    """The settings of a znoded.toml that the installer compares. For an invalid file, only its `checksum` is set."""

    checksum: str = ""
    #: The settings whose change needs a restart, as `key = value`. Not the other members: the cluster supplies those.
    settings: tuple[str, ...] = ()
    members: tuple[Member, ...] = ()
    #: The server's own peer address, and those of the other members. A proxy has only the latter.
    peer: str = ""
    other_peers: tuple[str, ...] = ()
    peer_listener: str = ""
    client_ports: tuple[int, ...] = ()
    superusers: tuple[str, ...] = ()
    #: A checksum of `cluster.secret`, or SECRET_IN_FILE, or empty.
    peer_secret: str = ""
    data_dir: str = ""
    s3_endpoint: str = ""
    #: A proxy's name, which is its client address by default.
    proxy_name: str = ""


SECRET_IN_FILE = "file"


@dataclass(frozen=True)
class Files:
    """A server's configuration, systemd unit checksum and certificate names, either to be installed or installed."""

    configuration: Configuration
    #: A line for each version of the bundle: a number, a checksum and `members_text`.
    history: tuple[str, ...] = ()
    #: The unit's checksum; empty if there is none.
    unit: str = ""
    #: The issuers in the server's certificate file, and the subjects in its CA file.
    issuers: tuple[str, ...] = ()
    trusted: tuple[str, ...] = ()

    def trusts(self, other: Files) -> bool:
        """Return whether a CA in these files issued the server certificate in `other`."""
        return not set(self.trusted).isdisjoint(other.issuers)


@dataclass(frozen=True)
class Record:
    """The installer's record of the files that it last wrote, used to detect manual edits."""

    configuration: Configuration = Configuration()
    unit: str = ""
    #: Each list of members that was installed, as `members_text`.
    member_lists: tuple[str, ...] = ()
    #: Whether the server has yet to start with the installed files.
    is_restart_due: bool = False
    #: Whether DEPLOYED_RECORD exists, which keeps the server from bootstrapping by itself.
    is_deployed: bool = False


@dataclass(frozen=True)
class Data:
    """The state of a member's data directory."""

    #: Whether a server has ever started on the directory, even if it only waited for peers.
    exists: bool = False
    cluster_id: str = ""
    #: The number of the member that owns the directory. Any member may start on the data of a standalone server.
    number: int | None = None
    #: Whether the directory has a restored or imported tree that belongs to no cluster yet.
    is_seed: bool = False
    #: The directory's marker files that let an empty member bootstrap.
    marks: tuple[str, ...] = ()

    @property
    def has_tree(self) -> bool:
        return bool(self.cluster_id) or self.is_seed


@dataclass(frozen=True)
class Program:
    """Whether the installed znoded works and accepts the new configuration, and checksums of the old and new source."""

    works: bool = True
    #: The checksums of the installed source and of the --program source; empty for none.
    installed: str = ""
    wanted: str = ""
    #: Whether the wheels for --program are built.
    is_built: bool = False
    #: The error, or else the warnings, from checking the bundle's configuration with the installed program.
    config_error: str = ""
    config_warnings: tuple[str, ...] = ()
    #: The version of the installed program; empty if it is unknown.
    release: str = ""

    @property
    def changes(self) -> bool:
        """Whether the program must be installed: a source was given, and the installed program differs or is broken."""
        return bool(self.wanted) and not (self.works and self.wanted == self.installed)


@dataclass(frozen=True)
class Claim:
    """The latest roll-out's lease on a machine. It is active until it is released or times out."""

    run: str = ""
    is_active: bool = False

    def is_busy_for(self, run: str) -> bool:
        """Return whether the roll-out `run` must wait, since another one or an installer is at work."""
        return self.is_active and self.run != run


@dataclass(frozen=True)
class Peek:
    """What a roll-out reads on a machine outside its --limit. `cluster_id` is empty unless member `name` is there."""

    name: str
    cluster_id: str
    claim: Claim


@dataclass(frozen=True)
class Machine:
    """A machine's installed files, new files, data and service state. `name` is its server, such as member-1."""

    name: str
    bundle: Files
    installed: Files | None = None
    #: Whether the installed files belong to a server with another name.
    has_other_server: bool = False
    #: The bundle's keys, certificates, history and other plain files that are not installed yet.
    new_files: tuple[str, ...] = ()
    #: The installed CA files to which a CA was added by hand.
    edited_ca_files: tuple[str, ...] = ()
    record: Record = Record()
    #: The bundle's file `deployed`.
    deployment: Deployment | None = None
    #: The data directory in the bundle's configuration, and the one in the installed configuration.
    data: Data = Data()
    installed_data: Data = Data()
    has_backups: bool = False
    #: Whether the member's data was already restored from the --restore backup.
    is_restored: bool = False
    program: Program = Program()
    #: Whether the unit is active. If a member's peer port is closed nevertheless, it is in a crash loop.
    is_running: bool = False
    is_peer_port_closed: bool = False
    #: The peers in either configuration that accept connections. Probed only if the machine has no data.
    running_peers: tuple[str, ...] = ()
    #: The running cluster's `members_text`. Queried only if the bundled and the installed member lists differ.
    live_members: str = ""
    claim: Claim = Claim()

    @property
    def is_member(self) -> bool:
        return self.name.startswith("member-")

    @property
    def cluster_id(self) -> str:
        return self.data.cluster_id or self.installed_data.cluster_id

    @property
    def has_new_keys(self) -> bool:
        return bool(set(self.new_files) - {HISTORY})

    @property
    def shows_earlier_run(self) -> bool:
        """Whether data, backups, a completed installation or the file `deployed` show that the cluster ran before."""
        has_started = self.installed is not None and (self.record.is_deployed or not self.record.is_restart_due)
        is_used = self.data.has_tree or (has_started and not self.installed_data.marks)
        return is_used or self.has_backups or self.deployment is not None
