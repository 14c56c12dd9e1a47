"""What a machine reports about itself and about the bundle that it was given. Secrets appear only as checksums."""

from __future__ import annotations

import json
from collections.abc import Iterable
from dataclasses import dataclass

HISTORY, DEPLOYED = "history", "deployed"
VOTER, LEARNER = "voter", "learner"


class InstallError(Exception):
    """A refusal or a failure. Its message is for the operator, and names the way on."""


@dataclass(frozen=True)
class Member:
    """A line of a list of members."""

    number: int
    peer: str
    role: str = VOTER
    client: str = ""


def members_text(members: Iterable[Member]) -> str:
    """Write a list of members as a bundle's history and the installer's record have it."""
    return ",".join(f"{each.number}={each.peer}/{each.role}/{each.client}" for each in members)


@dataclass(frozen=True)
class Deployment:
    """The file `deployed`: the cluster that a directory rolls out to. Releases before 0.8 left it empty."""

    cluster_id: str = ""
    peers: tuple[str, ...] = ()

    @classmethod
    def parse(cls, text: str) -> Deployment:
        """Read the file. Text other than its JSON says only that the cluster has run."""
        try:
            fields = json.loads(text)
            return cls(str(fields["cluster_id"]), tuple(map(str, fields["peers"])))
        except (ValueError, KeyError, TypeError):
            return cls()

    def check(self, name: str, cluster_id: str, peers: Iterable[str]) -> None:
        """Refuse a server of another cluster. A restore or a recovery gives the same members a new id, which passes."""
        if self.peers and cluster_id not in ("", self.cluster_id) and set(self.peers).isdisjoint(peers):
            raise InstallError(
                f"{name} is in another cluster ({cluster_id}) than the one that this directory rolls out to, at "
                f"{', '.join(self.peers)}. Use that cluster's own directory. If this is it, empty its file {DEPLOYED}."
            )


@dataclass(frozen=True)
class Configuration:
    """What matters of a znoded.toml. Of a file that is not valid TOML, only `checksum` is known."""

    checksum: str = ""
    #: All that needs a restart, as `key = value`. A server learns of the other members from its cluster.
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


SECRET_IN_FILE = "file"


@dataclass(frozen=True)
class Files:
    """A server's files, in its bundle or as they are installed."""

    configuration: Configuration
    #: A line for each version of the bundle: a number, a checksum and `members_text`.
    history: tuple[str, ...] = ()
    #: The unit's checksum; empty if there is none.
    unit: str = ""
    #: The issuers in the server's certificate file, and the subjects in its CA file.
    issuers: tuple[str, ...] = ()
    trusted: tuple[str, ...] = ()

    def trusts(self, other: Files) -> bool:
        """Return whether a server with these files accepts the certificate in the other's."""
        return not set(self.trusted).isdisjoint(other.issuers)


@dataclass(frozen=True)
class Record:
    """What the installer wrote last, by which hand edits are found."""

    configuration: Configuration = Configuration()
    unit: str = ""
    #: Each list of members that was installed, as `members_text`.
    member_lists: tuple[str, ...] = ()
    #: The server has not started with the installed files yet.
    is_restart_due: bool = False
    #: The record is there that keeps the server from bootstrapping by itself.
    is_deployed: bool = False


@dataclass(frozen=True)
class Data:
    """A member's data directory."""

    #: A server has used it, if only to wait.
    exists: bool = False
    cluster_id: str = ""
    #: The member that owns it. Any member may start on the data of a standalone server.
    number: int | None = None
    #: It has a restored or imported tree, which is in no cluster yet.
    is_seed: bool = False
    #: The marks in it that let an empty member bootstrap.
    marks: tuple[str, ...] = ()

    @property
    def has_tree(self) -> bool:
        return bool(self.cluster_id) or self.is_seed


@dataclass(frozen=True)
class Program:
    """The installed znoded, and the one that is to replace it."""

    works: bool = True
    #: The checksums of the installed source and of the given one; empty for none.
    installed: str = ""
    wanted: str = ""
    #: The wheels of the given source are ready.
    is_built: bool = False
    #: Why the installed program rejects the bundle's configuration, or else what it warns of.
    config_error: str = ""
    config_warnings: tuple[str, ...] = ()

    @property
    def changes(self) -> bool:
        return bool(self.wanted) and not (self.works and self.wanted == self.installed)


@dataclass(frozen=True)
class Claim:
    """The last roll-out that claimed the machine. It is active until it ends, or has been silent for too long."""

    run: str = ""
    is_active: bool = False


@dataclass(frozen=True)
class Machine:
    """All facts of a machine. `name` is that of the bundle, such as member-1."""

    name: str
    bundle: Files
    installed: Files | None = None
    #: The installed files are those of a server with another name.
    has_other_server: bool = False
    #: The bundle's keys, certificates and further files that are not installed, with its history.
    new_files: tuple[str, ...] = ()
    #: The installed CA files that have a CA which no bundle brought.
    edited_ca_files: tuple[str, ...] = ()
    record: Record = Record()
    #: The bundle's file `deployed`.
    deployment: Deployment | None = None
    #: In the directory that the bundle names, and in the one that the installed configuration names.
    data: Data = Data()
    installed_data: Data = Data()
    has_backups: bool = False
    #: Its data was restored from the backup that is given now.
    is_restored: bool = False
    program: Program = Program()
    #: The unit is active. If a member's peer port is closed all the same, it is in a crash loop.
    is_running: bool = False
    is_peer_port_closed: bool = False
    #: The members of either configuration that listen. Only a machine without data looks.
    running_peers: tuple[str, ...] = ()
    #: The running cluster's `members_text`. The machine asks only if the bundle has another list than is installed.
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
        """Whether anything here says that the cluster has run. An unfinished first installation does not."""
        has_started = self.installed is not None and (self.record.is_deployed or not self.record.is_restart_due)
        is_used = self.data.has_tree or (has_started and not self.installed_data.marks)
        return is_used or self.has_backups or self.deployment is not None
