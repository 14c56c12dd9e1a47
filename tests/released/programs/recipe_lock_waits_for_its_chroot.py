# Release: 0.8.0
# Needs: server
"""An acquire with a timeout waits for a deployment that creates the parent of its chroot."""

import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from kazoo.client import KazooClient

from znoded.recipes import AcquireTimeout, FencedLock

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)

hosts = os.environ["ZNODED_HOSTS"] + "/late-company/billing"
with ThreadPoolExecutor() as pool:
    waiter = pool.submit(FencedLock(hosts, "/nightly").acquire, 300)
    with suppress(AcquireTimeout):
        FencedLock(hosts, "/nightly").acquire(1)
        raise AssertionError("expected AcquireTimeout")
    client.create("/late-company")
    with waiter.result() as lease:
        assert client.exists("/late-company/billing" + lease.node)
client.stop()
