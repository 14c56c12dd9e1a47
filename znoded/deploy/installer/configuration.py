"""Parses the parts of znoded.toml that the installer needs. Validation is left to `znoded check-config`."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator
from typing import Any

from znoded.deploy.installer.facts import SECRET_IN_FILE, VOTER, Configuration, Member
from znoded.deploy.installer.system import Paths, checksum

_SECRET_KEY = re.compile("secret|password|digest|sasl_users")


def as_installed(content: bytes, paths: Paths) -> bytes:
    """Return the configuration with relative data and backup paths replaced by the installation's directories."""
    for key, path in (b"data_dir", paths.state / "data"), (b"destination", paths.backups):
        content = re.sub(rb"""(?m)^( *%s *= *)["'][^/][^"':\n]*["']""" % key, rb'\1"%s"' % bytes(path), content)
    return content


def ports_of(listen: str | list[str]) -> tuple[int, ...]:
    """Return the TCP ports in the value of a `listen` setting."""
    endpoints = listen if isinstance(listen, list) else [listen]
    return tuple(int(port) for each in endpoints if (port := _port_of(str(each))).isdecimal())


def _port_of(endpoint: str) -> str:
    match endpoint.split(":"):
        case ["tcp" | "tcp6", port, *_] if port.removeprefix("port=").isdecimal():
            return port.removeprefix("port=")
        case [host, *_, port] if host != "unix":
            return port
    return ""


def parse_configuration(content: bytes) -> Configuration:
    try:
        return _from_tables(tomllib.loads(content.decode("utf-8-sig")), content)
    except (ValueError, TypeError, KeyError, AttributeError):
        return Configuration(checksum(content))


def _from_tables(tables: dict[str, Any], content: bytes) -> Configuration:
    cluster = tables.get("cluster", {})
    lines = {int(number): line for number, line in cluster.pop("members", {}).items()}
    members = tuple(
        Member(number, str(line["peer"]), str(line.get("role", VOTER)), str(line.get("client", "")))
        for number, line in sorted(lines.items())
    )
    own = lines.get(tables.get("member", 1), {})
    tables["own"] = {key: value for key, value in own.items() if key not in ("role", "client")}
    upstream = tables.get("proxy", {}).pop("upstream", ())
    return Configuration(
        checksum=checksum(content),
        settings=tuple(_settings(tables)),
        members=members,
        peer=str(own.get("peer", "")),
        other_peers=(*(each.peer for each in members if each.peer != own.get("peer")), *map(str, upstream)),
        peer_listener=str(cluster.get("listen", "")),
        client_ports=ports_of(tables.get("client", {}).get("tls", {}).get("listen", [])),
        superusers=tuple(map(str, tables.get("auth", {}).get("superusers", ()))),
        peer_secret=SECRET_IN_FILE if "secret_file" in cluster else checksum(cluster.get("secret", "").encode()),
        data_dir=str(tables.get("data_dir", "")),
        s3_endpoint=str(tables.get("backup", {}).get("s3_endpoint", "")),
        proxy_name=str(tables.get("proxy", {}).get("name", "")),
    )


def _settings(table: dict[str, Any], prefix: str = "") -> Iterator[str]:
    for key, value in sorted(table.items()):
        if isinstance(value, dict):
            yield from _settings(value, f"{prefix}{key}.")
        elif _SECRET_KEY.search(prefix + key):
            yield f"{prefix}{key} = sha256:{checksum(str(value).encode())}"
        else:
            yield f"{prefix}{key} = {sorted(value) if key == 'superusers' else value}"
