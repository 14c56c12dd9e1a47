# Release: 0.5.0
# Needs: server
"""Readers share a lock, and the recipes and Kazoo's locks exclude each other."""

import os

from kazoo.client import KazooClient

from znoded.recipes import FencedLock, FencedReadLock, FencedWriteLock

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
with FencedReadLock(client, "/mixed") as one, FencedReadLock(client, "/mixed") as other:
    assert one.token < other.token
    assert FencedWriteLock(client, "/mixed").try_acquire() is None
    assert not client.WriteLock("/mixed").acquire(blocking=False)
with client.Lock("/mixed"):
    assert FencedLock(client, "/mixed").try_acquire() is None
with FencedLock(client, "/mixed"):
    assert not client.Lock("/mixed").acquire(blocking=False)
client.stop()
