"""An `Io` of the application's own, and the clocks of the two that come with the client."""

from __future__ import annotations

import asyncio
import time
from contextlib import aclosing

import pytest

from znoded.client import Client, Events
from znoded.client.asyncio_io import AsyncioIo
from znoded.client.twisted_io import TwistedIo


class OwnStream:
    def __init__(self, inner):
        self._inner = inner
        self.read, self.is_closed, self.close = inner.read, inner.is_closed, inner.close

    async def write(self, data):
        for half in (data[:20], data[20:]):
            await asyncio.sleep(0)
            await self._inner.write(half)


class DerivedIo(AsyncioIo):
    async def connect(self, host, port, tls):
        return OwnStream(await super().connect(host, port, tls))


class OwnIo:
    def __init__(self):
        io = DerivedIo()
        self.connect, self.sleep, self.within, self.now_s = io.connect, io.sleep, io.within, io.now_s
        self.spawn, self.signal = io.spawn, io.signal


@pytest.mark.tier("servers")
@pytest.mark.parametrize("make_io", [OwnIo, DerivedIo])
def test_locks_transactions_and_watches_work(address, make_io):
    key = f"/{make_io.__name__}"

    async def main():
        async with Client(make_io(), [address]) as client:
            start = await client.put(key, b"")

            async def take():
                async with await client.lock(await client.session(40_000), f"{key}-lock", timeout_s=120) as held:
                    await held.guard(client.txn().put(key, b"%d" % held.token)).commit()
                return held.token

            tokens, written = await asyncio.gather(*(take() for _ in range(20))), []
            async with aclosing(client.watch(key=key, after=start)) as lines:
                while len(written) < len(tokens):
                    line = await anext(lines)
                    written += [int(event.value) for event in line.events] if isinstance(line, Events) else []
            assert written == sorted(tokens)

    asyncio.run(asyncio.wait_for(main(), 120))


@pytest.mark.skipif(not hasattr(time, "CLOCK_BOOTTIME"), reason="needs Linux")
@pytest.mark.parametrize("io", [AsyncioIo(), TwistedIo(None)], ids=["asyncio", "twisted"])
def test_the_clock_of_sessions_counts_the_sleep_of_the_machine(io, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(time, "clock_gettime", {time.CLOCK_BOOTTIME: 3600.0}.get)
        assert io.now_s() == 3600
