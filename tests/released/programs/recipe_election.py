# Release: 0.5.0
# Needs: server
"""A leader's guarded writes commit only while it leads."""

import os
from contextlib import suppress

from kazoo.client import KazooClient

from znoded.recipes import FencedElection, LeaseLost, Standing

client = KazooClient(os.environ["ZNODED_HOSTS"], timeout=120)
client.start(timeout=120)
client.ensure_path("/elected/state")
election = FencedElection(client, "/elected/leader", "host-1")


def write(lease, value):
    with lease.guarded() as writes:
        writes.set_data("/elected/state", value)


def lead(lease):
    leader = election.leader()
    assert (leader.identifier, leader.epoch) == ("host-1", lease.token)
    write(lease, b"in office")
    return lease.token


epoch = election.run(lead)
assert election.leader() is None
with election.campaign() as deposed:
    assert deposed.token > epoch
    client.delete("/elected/leader", recursive=True)
    with suppress(LeaseLost):
        write(deposed, b"deposed")
        raise AssertionError("expected LeaseLost")
    assert deposed.wait_until_over()
    assert deposed.standing is Standing.LOST
assert client.get("/elected/state")[0] == b"in office"
client.stop()
