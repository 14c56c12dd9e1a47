"""Reads the cluster's description back from the servers' znoded.toml files, including their hand edits.

`znoded init` finds the servers that were added by hand, and a roll-out the cluster as it was before an edit of
`cluster.toml`. `init --update` also writes that file for a directory that has none, as one of znoded 0.6.
"""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click
import tomlkit

from znoded.cli.output import warn
from znoded.common.addresses import host_of
from znoded.common.input_files import read_tables
from znoded.deploy.init import bundles
from znoded.deploy.init.bundles import CONFIG_FILE, PROMETHEUS, SUPERUSERS, Keys, flat, nested
from znoded.deploy.init.cluster_file import (
    GROUPS,
    MAX_NUMBER,
    TEMPLATE,
    Cluster,
    Server,
    Table,
    parse_cluster,
    with_added,
)
from znoded.deploy.init.pki import ANY_PROXY, Pki


def read_configs(folders: list[Path]) -> dict[str, Table]:
    """Read the znoded.toml of each bundle folder. Return the configurations by bundle name, in numeric order."""
    configs = {}
    for folder in sorted(folders, key=lambda each: (len(each.name), each.name)):
        try:
            if (folder / CONFIG_FILE).exists():
                configs[folder.name] = read_tables(str(folder / CONFIG_FILE))
        except ValueError as error:
            raise click.ClickException(f"{folder / CONFIG_FILE}: {error}") from error
    return configs


def listed_servers(pki: Pki, configs: Mapping[str, Table]) -> list[Server]:
    """Return the members and proxies that the servers' znoded.toml files (`configs`) describe.

    If the files disagree about a member, its own file wins. A gap in any file's member numbers means that the member
    with that number has left the cluster.
    """
    lines: dict[int, Table] = {}
    servers, left = [], set[int]()
    for name, config in configs.items():
        kind, own = name.partition("-")[0], int(name.partition("-")[2])
        try:
            if kind == "member":
                listed = {int(n): {"peer": each["peer"], **each} for n, each in config["cluster"]["members"].items()}
                lines |= {n: each for n, each in listed.items() if n >= own or n not in lines}
                left |= set(range(min(max(listed), MAX_NUMBER))) - listed.keys()
            elif pki.has(name):
                names, zone = [each for each in pki.hosts_of(name) if each != ANY_PROXY], config["proxy"].get("zone")
                servers.append(Server(kind, own, names, {"zone": zone} if zone else {}))
        except (KeyError, TypeError, ValueError, AttributeError) as error:
            raise click.ClickException(f"{name}/{CONFIG_FILE} must list each member's peer address") from error
    for number, line in sorted(each for each in lines.items() if each[0] not in left):
        plain = Server("member", number, [host_of(str(line["peer"]))], {})
        further = [each for each in pki.hosts_of(plain.bundle) if "*" not in each] if pki.has(plain.bundle) else []
        keys = {key: value for key, value in line.items() if plain.entry.get(key) != value}
        servers.append(plain._replace(names=list(dict.fromkeys(plain.names + further)), keys=keys))
    return servers


def derive_cluster_file(pki: Pki) -> str:
    """Return the text of a `cluster.toml` that reproduces the settings in the servers' existing znoded.toml files."""
    configs = read_configs(pki.bundles)
    servers = listed_servers(pki, configs)
    present = [each for each in servers if each.bundle in configs]
    clients = [name for name in pki.holders() if name != PROMETHEUS and not (pki.hosts_of(name) or pki.needs_key(name))]
    lists = [flat(configs[each.bundle]).get(SUPERUSERS, []) for each in present if each.kind == "member"]
    operators = [name for name in clients if all(f"x509:CN={name}" in each for each in lists)]
    operators.sort(key=lambda name: name != bundles.ADMIN)
    text = with_added(TEMPLATE, servers, operators=operators, clients=clients)
    try:
        cluster = parse_cluster(tomllib.loads(text))
    except click.UsageError as error:
        raise click.ClickException(
            f"put the members into [cluster.members] of member-N/{CONFIG_FILE}: {error}"
        ) from error
    for name, config in configs.items():
        if name.startswith("member") and _peers(config["cluster"]["members"]) != _peers(cluster.entries):
            found = f"{name} lists {_peers(config['cluster']['members'])}, and cluster.toml {_peers(cluster.entries)}"
            warn(f"warning: {found}; compare that with `znoded members` before you roll out")
    peers = [value for each in configs.values() for path, value in flat(each).items() if path[-1] == "peer"]
    scopes: dict[str, Keys] = {}
    for kind, group in GROUPS.items():
        edits = {
            each.bundle: _edits(cluster, each, configs[each.bundle], peers) for each in present if each.kind == kind
        }
        first: Keys = next(iter(edits.values())) if len(edits) > 1 else {}
        scopes[group] = {k: value for k, value in first.items() if all(each.get(k) == value for each in edits.values())}
        for name, own in edits.items():
            scopes[name] = {path: value for path, value in own.items() if path not in scopes[group]}
    settings = {name: nested(keys) for name, keys in scopes.items() if keys}
    return text + ("\n" + tomlkit.dumps({"settings": settings}) if settings else "")


def _peers(lines: Mapping[Any, Table]) -> str:
    return " ".join(sorted(f"{number}={each['peer']}" for number, each in lines.items()))


def _edits(cluster: Cluster, server: Server, config: Table, peers: list[Any]) -> Keys:
    """Return the hand edits in a server's `config`, except its member list and the admin users of `cluster`."""
    ours, theirs = bundles.keys_of(cluster, server), flat(config)
    edits = {path: value for path, value in theirs.items() if ours.get(path) != value and path[1:2] != ("members",)}
    if all(each in peers for each in edits.get(("proxy", "upstream"), [None])):
        del edits["proxy", "upstream"]
    if others := [each for each in edits.pop(SUPERUSERS, []) if each not in ours.get(SUPERUSERS, [])]:
        edits[SUPERUSERS] = others
    if gone := [".".join(path) for path in ours if path not in theirs and path[1:2] != ("members",)]:
        edits["unset",] = gone
    return edits
