# Release: 0.5.0
"""An outage costs a holder its lock while its job runs. The lock-delay keeps the next holder out."""

import time

from kazoo.client import KazooClient

from znoded.recipes import FencedLock
from znoded.testing import Server

with Server() as server:
    client = KazooClient(server.hosts, timeout=120, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    client.create("/zookeeper/lock_delay/printer", b"60000", makepath=True)
    client.stop()
    with FencedLock(server.hosts, "/printer") as lease:
        server.kill()
        assert lease.wait_until_over()
        server.start()
        client.start(timeout=120)
        while any(not name.startswith("kept-") for name in client.get_children("/printer")):
            time.sleep(0.05)
        assert FencedLock(client, "/printer").try_acquire() is None, "the lost lock was freed without its lock-delay"
    client.stop()
