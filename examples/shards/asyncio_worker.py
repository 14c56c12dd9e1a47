"""A worker on asyncio. Its arguments are the HTTP API and the database; see README.md."""

import asyncio
import sys

import psycopg

from znoded.client.asyncio_io import asyncio_client
from znoded.fencing import AsyncFencingGuard


async def count(shard, held):
    async with await psycopg.AsyncConnection.connect(sys.argv[2]) as database:
        while True:
            await AsyncFencingGuard().check(database, f"counters/{shard}", held.token)
            await database.execute("UPDATE counters SET value = value + 1 WHERE shard = %s", [shard])
            await database.commit()
            await asyncio.sleep(1)


async def main():
    async with asyncio_client(sys.argv[1]) as client, client.shards("/counters", 64, count) as shards:
        await shards.wait()


asyncio.run(main())
