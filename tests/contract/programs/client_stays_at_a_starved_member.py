# Page: operate/slow-members.md
"""A follower runs for a fifth of the time, as under a CPU quota. Its client is served, and never disconnected."""

import time

from kazoo.client import KazooClient

from znoded.testing import Cluster

with Cluster(config={"api": {"listen": ""}, "cluster": {"election_ms": 2000}, "tick_ms": 10_000}) as cluster:
    follower, states = cluster.followers()[0], []
    client = KazooClient(follower.hosts, timeout=120)
    client.start(timeout=120)
    client.add_listener(states.append)
    for _ in range(100):
        follower.pause()
        time.sleep(0.2)
        follower.resume()
        time.sleep(0.05)
    assert not states, "a member that lacks CPU time suspends its clients' locks"
    assert client.create("/served") == "/served"
    client.stop()
