# Release: 0.6.0
"""With `survive_outage`, a lease outlasts an outage that ends an ordinary one."""

from kazoo.client import KazooClient

from znoded.recipes import FencedLock, Standing
from znoded.testing import Server

with Server() as server:
    client = KazooClient(server.hosts, timeout=15, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    with FencedLock(client, "/patient", survive_outage=True, grace_s=600) as lease:
        ordinary = FencedLock(client, "/ordinary", grace_s=600).acquire()
        server.kill()
        assert ordinary.wait_until_over()
        assert lease.standing is Standing.JEOPARDY
        server.start()
        assert lease.wait_until_safe()
        assert ordinary.standing is Standing.LOST
        assert FencedLock(client, "/patient").try_acquire() is None
    client.stop()
