"""Reads a server's content over ZooKeeper's protocol, in the JSON form in which the fixtures record it."""

from __future__ import annotations

import base64
from collections.abc import Iterator
from contextlib import contextmanager

from kazoo.client import KazooClient
from kazoo.security import make_digest_acl_credential

SUPERUSER = "super:example"
#: Longer than any test, so that no stored session expires.
SESSION_TIMEOUT_MS = 3_600_000
#: What the servers that write the fixtures and those that open them both need.
SETTINGS = {
    "auth": {"super_digest": make_digest_acl_credential(*SUPERUSER.split(":"))},
    "limits": {"session_timeout_min_ms": 100, "session_timeout_max_ms": SESSION_TIMEOUT_MS},
}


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
