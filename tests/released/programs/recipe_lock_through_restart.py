# Release: 0.5.0
"""A lease goes through jeopardy in a short outage, and is lost when its session is expired."""

import queue

from kazoo.client import KazooClient

from znoded.recipes import FencedLock, Standing
from znoded.testing import Server

standings = queue.Queue()
with Server() as server:
    client = KazooClient(server.hosts, timeout=120, connection_retry={"max_tries": -1, "max_delay": 0.5})
    client.start(timeout=120)
    lock = FencedLock(client, "/lock", on_standing=lambda _, standing: standings.put(standing), grace_s=600)
    with lock as lease:
        server.kill()
        while (standing := standings.get()) is Standing.SAFE:
            pass
        assert standing is Standing.JEOPARDY
        assert lease.remaining_s == 0
        server.start()
        assert standings.get() is Standing.SAFE
        with lease.guarded() as writes:
            writes.create("/written", b"after the outage")
        server.expire_session(client)
        assert lease.wait_until_over()
        assert lease.standing is Standing.LOST
    with lock as successor:
        assert successor.token > lease.token
    assert client.get("/written")[0] == b"after the outage"
    client.stop()
