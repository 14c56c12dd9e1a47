# Release: 0.5.0
# Needs: server
"""The asyncio client writes under a lock, reads the past, and replays a watch."""

import asyncio
import os

from znoded.client import Events
from znoded.client.asyncio_io import asyncio_client


async def main():
    async with asyncio_client(os.environ["API_HOSTS"], patience_s=120) as client:
        start = await client.put("/asyncio/jobs/1", b"new", parents=True)
        async with await client.lock(await client.session(), "/asyncio/lock", timeout_s=120) as held:
            held.check()
            assert await client.check_fence("/asyncio/lock", held.token)
            assert (await held.guard(client.txn().set("/asyncio/jobs/1", b"taken")).commit()).succeeded
        assert not await client.check_fence("/asyncio/lock", held.token)
        assert not (await held.guard(client.txn().set("/asyncio/jobs/1", b"late")).commit()).succeeded
        assert (await client.get("/asyncio/jobs/1", revision=start)).value == b"new"
        async for line in client.watch(prefix="/asyncio/jobs", after=start):
            if isinstance(line, Events):
                break
        assert [(each.event, each.value) for each in line.events] == [("changed", b"taken")]
        assert [child.name for child in (await client.children("/asyncio/jobs")).children] == ["1"]
        assert await client.delete_recursive("/asyncio/jobs") == 2
        assert await client.get("/asyncio/jobs") is None


asyncio.run(main())
