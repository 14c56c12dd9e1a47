"""A Kazoo client that outlasts a restore, and the fencing tokens that it gets."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from kazoo.client import KazooClient

TIMEOUT_S = 60


@contextmanager
def connected(addresses: str) -> Iterator[KazooClient]:
    client = KazooClient(addresses, timeout=40, connection_retry={"max_tries": -1, "max_delay": 0.2})
    client.start(TIMEOUT_S)
    try:
        yield client
    finally:
        client.stop()
        client.close()


def token(client: KazooClient) -> int:
    return client.retry(client.create, "/lock-", sequence=True, include_data=True)[1].czxid
