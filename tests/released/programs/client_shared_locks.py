# Release: 0.6.0
# Needs: server
"""Readers of the asyncio client share a lock, and a writer waits for both."""

import asyncio
import os

from znoded.client import Standing
from znoded.client.asyncio_io import asyncio_client


async def main():
    async with asyncio_client(os.environ["API_HOSTS"], patience_s=120) as client:
        session = await client.session(survive_outage=True, grace_s=600)
        readers = [await client.lock(session, "/readers", shared=True, timeout_s=120) for _ in range(2)]
        writing = asyncio.create_task(client.lock(session, "/readers", timeout_s=120))
        while len((await client.children("/readers")).children) < 3:
            await asyncio.sleep(0.05)
        for reader in readers:
            assert await reader.wait_until_safe()
            assert reader.standing is Standing.SAFE
            assert await client.check_fence("/readers", reader.token)
            assert not writing.done()
            assert await reader.release()
        async with await writing as writer:
            assert readers[0].token < readers[1].token < writer.token


asyncio.run(main())
