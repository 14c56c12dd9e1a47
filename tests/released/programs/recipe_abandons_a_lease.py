# Release: 0.7.0
# Needs: server
"""An abandoned lease is lost, and its lock-delay keeps the next holder out until it is released."""

import os
import time

from kazoo.client import KazooClient

from znoded.recipes import FencedLock

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.create("/zookeeper/lock_delay/abandoned", b"60000", makepath=True)
lease = FencedLock(client, "/abandoned").acquire()
lease.abandon()
assert lease.wait_until_over()
while any(not name.startswith("kept-lost-") for name in client.get_children("/abandoned")):
    time.sleep(0.05)
assert FencedLock(client, "/abandoned").try_acquire() is None
lease.release()
with FencedLock(client, "/abandoned") as successor:
    assert successor.token > lease.token
client.stop()
