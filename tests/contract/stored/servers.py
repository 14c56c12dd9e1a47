"""Starts a server on frozen data, and reads its content over ZooKeeper's protocol as the reports have it."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import tomlkit
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl_credential

from tests.support.server_process import ServerProcess

SUPERUSER = "super:example"
#: Longer than any test, so that no stored session expires.
SESSION_TIMEOUT_MS = 3_600_000
#: What the servers that write the fixtures and those that open them both need.
SETTINGS = {
    "auth": {"super_digest": make_digest_acl_credential(*SUPERUSER.split(":"))},
    "limits": {"session_timeout_min_ms": 100, "session_timeout_max_ms": SESSION_TIMEOUT_MS},
}
#: So that no TTL znode is deleted, whatever the date.
NO_SWEEP = {"tree": {"sweep_interval_ms": 24 * 3_600_000}}


def server_on(data_dir: Path, settings: dict) -> ServerProcess:
    home = data_dir.with_name(f"{data_dir.name}-server")
    home.mkdir()
    server = ServerProcess(home, tomlkit.dumps(settings | SETTINGS | NO_SWEEP))
    data_dir.rename(server.data_dir)
    return server


@contextmanager
def connected(hosts: str, login: str = SUPERUSER) -> Iterator[KazooClient]:
    client = KazooClient(hosts, timeout=40, auth_data=[("digest", login)])
    client.start(60)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def text_of(data: bytes | None) -> str | None:
    return None if data is None else base64.b64encode(data).decode()


def znodes(client: KazooClient, path: str = "/") -> dict[str, dict]:
    """The value, Stat and ACL of each znode from `path` down."""
    data, stat = client.get(path)
    acl = [[entry.perms, entry.id.scheme, entry.id.id] for entry in client.get_acls(path)[0]]
    found = {path: {"value": text_of(data), "stat": list(stat), "acl": acl}}
    for name in sorted(client.get_children(path)):
        found |= znodes(client, f"{path.rstrip('/')}/{name}")
    return found


def values_and_acls(found: dict[str, dict]) -> dict[str, tuple]:
    """What a copy keeps of the result of `znodes`."""
    return {path: (node["value"], node["acl"]) for path, node in found.items()}
