"""Parses, validates and edits `cluster.toml`, the cluster description that `znoded init` works from. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

import click
import tomlkit

from znoded.common.addresses import Address, is_loopback, is_wildcard
from znoded.config import values
from znoded.config.fields import key, read_section
from znoded.config.schema import MemberConfig
from znoded.config.values import Problem
from znoded.deploy.init.pki import client_names, names_of_server

CLUSTER_FILE = "cluster.toml"
PEER_PORT = 2888
MAX_NUMBER = 254
#: The name of the table that lists each kind of server.
GROUPS = {"member": "members", "proxy": "proxies"}
TEMPLATE = """\
# Describes the cluster. After an edit, roll it out: ansible-playbook deploy.yml

# Each name gets a certificate and the profile NAME.toml. Operators are superusers.
operators = []
clients = []

[members]

[proxies]
# As the members: NUMBER = {host = "HOST", zone = "ZONE"}

[settings]
# Keys of znoded.toml for all servers. For some, add [settings.members], [settings.proxies] or [settings.member-2].
"""
#: Appended to TEMPLATE for a new cluster. The key is dotted because a table header would capture lines added below it.
NEW_SETTINGS = "admin.edit = true  # the web page may change znodes. Write other admin keys like this too\n"

Table = dict[str, Any]


class Server(NamedTuple):
    """A member or proxy in `cluster.toml`. `names[0]` is its host, and `keys` holds the other keys of its entry."""

    kind: str
    number: int
    names: list[str]
    keys: Table

    @property
    def bundle(self) -> str:
        return f"{self.kind}-{self.number}"

    @property
    def entry(self) -> Table:
        """This member's entry in the `[cluster.members]` table of znoded.toml."""
        return {"peer": str(Address(self.names[0], PEER_PORT)), **self.keys}


def _servers(kind: str) -> values.Reader:
    def read_line(line: object, at: str, problems: list[Problem]) -> Server | None:
        number = at.partition(".")[2]
        if not re.fullmatch("0|[1-9][0-9]{0,2}", number) or int(number) > MAX_NUMBER:
            raise click.UsageError(f"{at}: the key of a server is its number, and numbers end at {MAX_NUMBER}")
        if not isinstance(line, dict) or not isinstance(line.get("host"), str):
            raise click.UsageError(f'{at} must have a host, as in {number} = {{host = "zk1.example"}}')
        keys = {name: value for name, value in line.items() if name != "host"}
        if kind == "proxy" and keys.keys() - {"zone"}:
            raise click.UsageError(f"{at} may have only a host and a zone")
        server = Server(kind, int(number), names_of_server(line["host"]), keys)
        check_hosts(server.names[:1])
        read_section(MemberConfig, server.entry, at, problems)
        return server

    return values.table_of(read_line, 'a table with lines such as 1 = {host = "zk1.example"}')


def _names(value: object, at: str, problems: list[Problem]) -> list[str]:
    if not isinstance(value, list) or not all(isinstance(each, str) for each in value):
        raise click.UsageError(f'{at} must be a list of names, such as ["billing", "search"]')
    return client_names(None, None, ",".join(value)) or []


def _settings(value: object, at: str, problems: list[Problem]) -> dict[str, Table]:
    if not isinstance(value, dict):
        raise click.UsageError(f"{at} must be a table")
    scopes = {name: each for name, each in value.items() if re.fullmatch("members|proxies|(member|proxy)-.*", name)}
    scopes[""] = {name: each for name, each in value.items() if name not in scopes}
    for name, table in scopes.items():
        if not isinstance(table, dict) or not isinstance(table.get("unset", []), list):
            raise click.UsageError(f"{at}{name and '.'}{name} must be a table, and its key unset a list")
        if "member" in table or (isinstance(table.get("cluster"), dict) and "members" in table["cluster"]):
            raise click.UsageError("member and cluster.members come from [members]; did you mean [settings.member-N]?")
    return scopes


@dataclass(frozen=True)
class Cluster:
    """A parsed `cluster.toml`. `settings` is keyed by scope: a bundle name, a group name, or "" for all servers."""

    members: Mapping[str, Server] = key(_servers("member"))
    operators: list[str] = key(_names)
    clients: list[str] = key(_names, default_factory=list)
    proxies: Mapping[str, Server] = key(_servers("proxy"), default_factory=dict)
    settings: Mapping[str, Table] = key(_settings, default_factory=dict)

    @property
    def servers(self) -> dict[str, Server]:
        """All members and then all proxies, by bundle name such as "member-1"."""
        return {each.bundle: each for each in sorted([*self.members.values(), *self.proxies.values()])}

    @property
    def entries(self) -> dict[int, Table]:
        """The `[cluster.members]` table of znoded.toml, by member number."""
        return {each.number: each.entry for each in sorted(self.members.values())}


def parse_cluster(tables: Table) -> Cluster:
    """Validate `cluster.toml`, except the keys in `[settings]`, and return it as a `Cluster`. Raises UsageError."""
    problems: list[Problem] = []
    if (cluster := read_section(Cluster, tables, "", problems)) is None:
        raise click.UsageError("; ".join(map(str, problems)).replace("[] needs", "the file needs"))
    if not cluster.members:
        raise click.UsageError("[members] lists no member")
    if unknown := cluster.settings.keys() - {"", *GROUPS.values(), *cluster.servers}:
        raise click.UsageError(f"[settings.{min(unknown)}] is for a server that the file does not list")
    if "cluster" in map(str.lower, cluster.operators):
        raise click.UsageError(f"the profile of an operator called cluster would replace {CLUSTER_FILE}")
    check_hosts([each.names[0] for each in cluster.servers.values()])
    return cluster


def check_hosts(hosts: list[str]) -> None:
    """Raise UsageError if servers on these hosts could not reach each other."""
    machines = ["127.0.0.1" if host == "localhost" else host for host in hosts]
    for host in machines:
        address = str(Address(host, PEER_PORT))
        if is_wildcard(address) or values.address(address, "", []) is None:
            raise click.UsageError(f"{host} is not a host that other machines can connect to")
        if machines.count(host) > 1:
            advice = "each server needs its own; on one machine, use 127.0.0.1, 127.0.0.2 and so on"
            raise click.UsageError(f"the host {host} is used twice: {advice}")
    if len(set(map(is_loopback, hosts))) > 1:
        raise click.UsageError(f"other machines cannot reach {next(filter(is_loopback, hosts))}; give its host name")


def with_added(text: str, servers: Iterable[Server] = (), **names: Iterable[str]) -> str:
    """Return the `cluster.toml` text with these servers, `operators` and `clients` added. Comments are preserved."""
    document: Any = tomlkit.parse(text if text.endswith("\n") else f"{text}\n")
    for server in servers:
        line = tomlkit.inline_table()
        line.update({"host": "+".join(server.names), **server.keys})
        document.setdefault(GROUPS[server.kind], {})
        document[GROUPS[server.kind]][str(server.number)] = line
    for role, added in names.items():
        for name in added:
            if name not in (*document["operators"], *document.setdefault("clients", [])):
                document[role].append(name)
    return tomlkit.dumps(document)
