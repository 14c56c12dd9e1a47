# Release: 0.5.0
"""An outage costs an asyncio holder its lock while its job runs. The lock-delay keeps its key."""

import asyncio
from contextlib import suppress

from znoded.client import LockLost
from znoded.client.asyncio_io import asyncio_client
from znoded.testing import Server


async def main(server):
    async with asyncio_client(server.api_hosts, patience_s=120) as client:
        await client.put("/zookeeper/lock_delay/printer", b"60000", parents=True)
        session = await client.session()
        async with await client.lock(session, "/printer", timeout_s=120) as held:
            server.kill()
            while not session.is_lost:
                await asyncio.sleep(0.05)
            with suppress(LockLost):
                held.check()
                raise AssertionError("expected LockLost")
            await asyncio.to_thread(server.start)
            while await client.get(held.key):
                await asyncio.sleep(0.05)
            names = [child.name for child in (await client.children("/printer")).children]
            assert names, "the lost lock was freed without its lock-delay"
            assert names[0].startswith("kept-"), names


with Server() as server:
    asyncio.run(main(server))
