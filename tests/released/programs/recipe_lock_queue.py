# Release: 0.5.0
# Needs: server
"""A lock excludes others, is fair, and gives each holder a greater token."""

import os
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

from kazoo.client import KazooClient

from znoded.recipes import AcquireTimeout, FencedLock, Standing

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)


def work(name):
    with FencedLock(client, "/queue", name) as lease:
        return lease.token


lock = FencedLock(client, "/queue", "first")
with ThreadPoolExecutor() as pool, lock as first:
    assert (first.path, first.standing) == ("/queue", Standing.SAFE)
    assert 0 < first.remaining_s <= first.session_timeout_s
    assert FencedLock(client, "/queue").try_acquire() is None
    with suppress(AcquireTimeout):
        FencedLock(client, "/queue").acquire(timeout_s=0.1)
        raise AssertionError("expected AcquireTimeout")
    while lock.contenders() != ["first"]:
        time.sleep(0.05)
    waiters = []
    for name in "second", "third":
        waiters.append(pool.submit(work, name))
        while name not in lock.contenders():
            time.sleep(0.05)
    assert lock.contenders() == ["first", "second", "third"]
assert first.token < waiters[0].result() < waiters[1].result()
assert lock.contenders() == []
client.stop()
