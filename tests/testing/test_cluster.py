"""`znoded.testing.Cluster`, through its fixture."""

import asyncio
import struct

import pytest
from kazoo.client import KazooState

from tests.support.waiting import wait_until
from tests.testing.clients import connected
from znoded.client.asyncio_io import asyncio_client
from znoded.testing.network import HELLO, MAGIC
from znoded.zab_raft.peers.handshake import Hello, Purpose, encode_hello
from znoded.zab_raft.peers.identity import Identity
from znoded.zab_raft.peers.levels import Levels


async def kill_the_leader_under_an_api_client(cluster):
    async with asyncio_client(cluster.api_hosts, patience_s=300) as client:
        assert (await client.get("/kept")).value == b"before the kill"
        killed = cluster.kill_leader()
        assert (await client.get("/kept")).value == b"before the kill"
    return killed


@pytest.mark.tier("test", page="operate/network-faults.md")
def test_a_client_goes_through_each_fault(znoded_cluster):
    cluster = znoded_cluster
    with connected(cluster.hosts) as client:
        states = []
        client.add_listener(states.append)
        client.retry(client.ensure_path, "/kept")
        client.retry(client.set, "/kept", b"before the kill")
        session = wait_until(lambda: client.client_id)

        cluster.disconnect_clients()
        wait_until(lambda: KazooState.SUSPENDED in states)
        killed = asyncio.run(kill_the_leader_under_an_api_client(cluster))
        assert not killed.running
        assert cluster.leader() is not killed
        client.retry(client.set, "/kept", b"after the kill")
        assert wait_until(lambda: client.client_id) == session

        cluster.expire_session(client)
        assert KazooState.LOST in states
        killed.start()

    isolated = cluster.leader()
    cluster.partition(isolated)
    assert cluster.leader() is not isolated
    assert isolated.running
    assert not isolated.serves()
    with connected(cluster.leader().hosts) as client:
        client.retry(client.set, "/kept", b"during the partition")

    (follower,) = cluster.followers()
    follower.pause()
    with pytest.raises(RuntimeError, match="no quorum"):
        cluster.kill_leader()
    isolated.restart()  # returns though it cannot serve
    follower.resume()
    cluster.heal()
    with connected(isolated.hosts) as client:
        assert client.retry(client.get, "/kept")[0] == b"during the partition"

    with pytest.raises(ValueError, match="members of this cluster"):
        cluster.partition(1)


def test_the_relays_read_the_dialler_from_a_real_hello():
    identity, versions = Identity(b"c" * 16, 7, 99, b"i" * 16), Levels().versions
    hello = encode_hello(Hello(Purpose.FRAMES, identity, 2, "127.0.0.1:1", versions, bytes(32)))
    assert HELLO.unpack_from(struct.pack(">i", len(hello)) + hello) == (MAGIC, 7)
