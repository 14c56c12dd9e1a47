"""A worker on Kazoo. Its arguments are the servers and the database; see README.md."""

import sys

import psycopg

from znoded.fencing import FencingGuard
from znoded.recipes import Shards


def count(shard, lease, stop):
    with psycopg.connect(sys.argv[2]) as database:
        while not stop.wait(1):
            FencingGuard().check(database, f"counters/{shard}", lease.token)
            database.execute("UPDATE counters SET value = value + 1 WHERE shard = %s", [shard])
            database.commit()


with Shards(sys.argv[1], "/counters", 64, count) as shards:
    shards.wait()
