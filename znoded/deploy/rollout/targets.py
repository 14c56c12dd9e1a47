"""Reads the servers to deploy and their files from a `znoded init` directory once, so later edits have no effect."""

from __future__ import annotations

import base64
import io
import tarfile
from dataclasses import dataclass
from pathlib import Path

from znoded.common.addresses import Address
from znoded.deploy.init import bundles
from znoded.deploy.init.bundles import ADMIN, CONFIG_FILE, INSTALLER
from znoded.deploy.init.cluster_directory import deleted_servers
from znoded.deploy.init.cluster_file import Cluster
from znoded.deploy.init.pki import Pki
from znoded.deploy.installer.configuration import parse_configuration
from znoded.deploy.installer.facts import Member
from znoded.deploy.installer.system import read


@dataclass(frozen=True)
class Target:
    """A server to deploy or remove. `hosts` are the names in its certificate; `addresses` are its client HOST:PORTs."""

    name: str
    hosts: tuple[str, ...]
    addresses: tuple[str, ...]
    line: Member | None
    is_deleted: bool

    @property
    def number(self) -> int | None:
        """A member's number; None for a proxy."""
        kind, _, number = self.name.partition("-")
        return int(number) if kind == "member" else None


@dataclass(frozen=True)
class Targets:
    """The servers to deploy or remove, and the admin users. `is_preview`: read from a dry run of `init --update`."""

    servers: tuple[Target, ...]
    operators: tuple[str, ...]
    is_preview: bool
    #: The applications, whose profiles are no superuser's.
    clients: tuple[str, ...] = ()


def read_targets(directory: Path, cluster: Cluster, is_preview: bool) -> Targets:
    """Read the servers and admin users from a `znoded init` directory whose files were generated for `cluster`."""
    pki, servers = Pki(directory), []
    deleted = deleted_servers(directory, cluster)
    for name, host in ({name: each.names[0] for name, each in cluster.servers.items()} | deleted).items():
        configuration = parse_configuration(read(directory / name / CONFIG_FILE))
        hosts = tuple(dict.fromkeys([host, *pki.hosts_of(name)]))
        addresses = tuple(str(Address(host, port)) for port in configuration.client_ports)
        lines = [each for each in configuration.members if f"member-{each.number}" == name and name not in deleted]
        servers.append(Target(name, hosts, addresses, lines[0] if lines else None, name in deleted))
    return Targets(tuple(servers), tuple(cluster.operators) or (ADMIN,), is_preview, tuple(cluster.clients))


def packed_bundle(directory: Path, server: Target) -> str:
    """Pack the files that `znoded init` generated for a server into a base64 tar archive, to send to its machine.

    If the server was deleted from cluster.toml, the archive has this release's install.sh instead of the stored one.
    """
    files = {each.name: each.read_bytes() for each in (directory / server.name).iterdir() if each.is_file()}
    if server.is_deleted:
        files[INSTALLER] = bundles.installer(server.name, bundles.read_template).encode()
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, content in files.items():
            header = tarfile.TarInfo(f"{server.name}/{name}")
            header.size, header.mode = len(content), 0o600
            archive.addfile(header, io.BytesIO(content))
    return base64.b64encode(packed.getvalue()).decode()
