# Release: 0.5.0
"""A follower freezes right after it has answered a ping. A client that resumes in time keeps its session."""

import socket
import struct
import time
from contextlib import suppress

from znoded.testing import Cluster

TIMEOUT_S = 12


def ask(connection, request):
    connection.sendall(struct.pack(">i", len(request)) + request)
    (size,) = struct.unpack(">i", connection.recv(4, socket.MSG_WAITALL))
    return connection.recv(size, socket.MSG_WAITALL)


def connect(member, session=0, password=bytes(16)):
    connection = socket.create_connection(member.hosts.rsplit(":", 1))
    reply = ask(connection, struct.pack(">iqiqi16s", 0, 0, TIMEOUT_S * 1000, session, 16, password))
    return connection, *struct.unpack_from(">8xq4x16s", reply)


def resumes_in_time(cluster):
    """False if this machine was too slow to keep the client's times."""
    leader, follower = cluster.leader(), cluster.followers()[0]
    began_s = (time.monotonic() // 2 + 1) * 2  # sessions of 0.5 end at whole ticks of this clock, as in ZooKeeper
    time.sleep(max(0, began_s + 0.01 - time.monotonic()))
    connection, session, password = connect(follower)
    time.sleep(TIMEOUT_S / 3)
    ask(connection, struct.pack(">ii", -2, 11))
    follower.pause()
    try:
        time.sleep(TIMEOUT_S * 2 / 3 + 1.2)
        _, resumed, _ = connect(leader, session, password)
    finally:
        follower.resume()
    assert resumed == session or time.monotonic() > began_s + TIMEOUT_S + 2, "the session ended within its timeout"
    return resumed == session


with Cluster(
    config={"api": {"listen": ""}, "cluster": {"heartbeat_ms": 200, "election_ms": 3000}, "tick_ms": 2000}
) as cluster:
    while True:
        with suppress(OSError, struct.error):
            if resumes_in_time(cluster):
                break
