"""`znoded.client`, Kazoo and the recipes beside aetcd, an asyncio client for etcd's gRPC API."""

from __future__ import annotations

import asyncio
import queue
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, aclosing
from typing import Any

import aetcd
from kazoo.client import KazooClient

from bench.interfaces.meter import VALUE, Cost, Row, Servers, check
from bench.interfaces.plain_http import apis
from bench.server import LOOPBACK, Server
from znoded.client import Events
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import CachedConfig, FencedLock

AT_ONCE, STREAMS = 50, 100
CONFIG_ZNODES = 100, 1000, 9000
TIMEOUT_S = 600
KEYS = ["/python", *(f"/python/{number}" for number in range(999))]
#: These keys are read, written, and watched.
READ, WRITTEN, WATCHED = KEYS[1], KEYS[2:12], KEYS[12]
GET, GETS, PUT, TRANSACTION = "get", f"get, {AT_ONCE} at once", "put", "transaction of 10"
RANGE, LOCK, EVENT = "range of 1,000", "lock and release", f"watch event, {STREAMS} streams"
#: What share of `--calls` each row makes, and how many operations a call is.
SHARES = {GET: 1, GETS: 0.05, PUT: 0.5, TRANSACTION: 0.25, RANGE: 0.02, LOCK: 0.25, EVENT: 0.05}
OPERATIONS = {GETS: AT_ONCE, EVENT: STREAMS}
#: What each call returns. A write or a lock returns a number that grows instead.
RESULTS = {GET: VALUE, GETS: [VALUE] * AT_ONCE, RANGE: [VALUE] * len(KEYS), EVENT: [VALUE] * STREAMS}

Calls = dict[str, Callable[[], Awaitable[Any]]]


def rows(servers: Servers, calls: int) -> Iterator[Row]:
    for api in apis(servers):
        api.fill(KEYS)
    etcd = asyncio.run(_measure(servers.etcd, _aetcd, servers.etcd.port, calls))
    for name, cost in asyncio.run(_measure(servers.znoded, _znoded_client, servers.api_port, calls)).items():
        yield Row(f"`znoded.client`: {name}", cost, etcd[name])
    for name, cost in asyncio.run(_measure(servers.znoded, _kazoo, servers.znoded.port, calls)).items():
        yield Row(f"Kazoo: {name}", cost, etcd.get(name, etcd[LOCK]))
    for znodes in CONFIG_ZNODES:
        yield Row(f"`CachedConfig`: a change among {znodes:,}", _config_change(servers, znodes, max(1, calls // 50)))


async def _measure(
    server: Server, open_client: Callable[[AsyncExitStack, int], Awaitable[Calls]], port: int, calls: int
) -> dict[str, Cost]:
    costs = {}
    async with asyncio.timeout(TIMEOUT_S), AsyncExitStack() as stack:
        for name, call in (await open_client(stack, port)).items():
            count = max(1, int(calls * SHARES.get(name, SHARES[LOCK])))
            results = [await call()]  # the first call may connect, or open the streams
            with Cost(server, count * OPERATIONS.get(name, 1)) as costs[name]:
                results += [await call() for _ in range(count)]
            check(results, [RESULTS[name]] * len(results) if name in RESULTS else sorted(set(results)))
    return costs


async def _znoded_client(stack: AsyncExitStack, port: int) -> Calls:
    client = await stack.enter_async_context(asyncio_client(f"{LOOPBACK}:{port}"))
    session = await client.session(timeout_ms=30_000)
    after = await client.put(WATCHED, VALUE)

    async def get() -> bytes:
        return (await client.get(READ)).value

    async def transaction() -> int:
        txn = client.txn()
        for key in WRITTEN:
            txn.put(key, VALUE)
        return (await txn.commit()).revision

    async def read_range() -> list[bytes]:
        return [item.value for item in (await client.all(KEYS[0])).items]

    async def lock() -> int:
        async with await client.lock(session, "/client-lock") as held:
            return held.token

    async def watch() -> AsyncIterator[bytes]:
        async with aclosing(client.watch(key=WATCHED, after=after)) as lines:
            async for line in lines:
                for event in line.events if isinstance(line, Events) else ():
                    yield event.value

    streams = [await stack.enter_async_context(aclosing(watch())) for _ in range(STREAMS)]

    async def events() -> list[bytes]:
        await client.put(WATCHED, VALUE)
        return [await anext(stream) for stream in streams]

    return {
        GET: get,
        GETS: lambda: asyncio.gather(*(get() for _ in range(AT_ONCE))),
        PUT: lambda: client.put(WRITTEN[0], VALUE),
        TRANSACTION: transaction,
        RANGE: read_range,
        LOCK: lock,
        EVENT: events,
    }


async def _aetcd(stack: AsyncExitStack, port: int) -> Calls:
    client = await stack.enter_async_context(aetcd.Client(LOOPBACK, port, options={"grpc.enable_http_proxy": 0}))
    streams = [aiter(await client.watch(WATCHED.encode())) for _ in range(STREAMS)]

    async def get() -> bytes:
        return (await client.get(READ.encode())).value

    async def put() -> int:
        return (await client.put(WRITTEN[0].encode(), VALUE)).header.revision

    async def transaction() -> int:
        _, responses = await client.transaction(
            [], [client.transactions.put(key.encode(), VALUE) for key in WRITTEN], []
        )
        return responses[0].response_put.header.revision

    async def read_range() -> list[bytes]:
        return [item.value for item in await client.get_prefix(KEYS[0].encode())]

    async def lock() -> int:
        async with client.lock(b"/client-lock") as held:
            return held.revision

    async def events() -> list[bytes]:
        await client.put(WATCHED.encode(), VALUE)
        return [(await anext(stream)).kv.value for stream in streams]

    return {
        GET: get,
        GETS: lambda: asyncio.gather(*(get() for _ in range(AT_ONCE))),
        PUT: put,
        TRANSACTION: transaction,
        RANGE: read_range,
        LOCK: lock,
        EVENT: events,
    }


async def _kazoo(stack: AsyncExitStack, port: int) -> Calls:
    """Kazoo blocks. Its calls are coroutines only so that they are measured as the others are."""
    client = _connect(stack, port)
    plain, fenced = client.Lock("/kazoo-lock"), FencedLock(client, "/fenced-lock")

    async def get() -> bytes:
        return client.get(READ)[0]

    async def get_many(keys: list[str]) -> list[bytes]:
        return [request.get()[0] for request in [client.get_async(key) for key in keys]]

    async def put() -> int:
        return client.set(WRITTEN[0], VALUE).mzxid

    async def transaction() -> int:
        txn = client.transaction()
        for key in WRITTEN:
            txn.set_data(key, VALUE)
        return txn.commit()[0].mzxid

    async def lock() -> int:
        with plain:
            return int(plain.node[-10:])

    async def fenced_lock() -> int:
        with fenced as lease:
            return lease.token

    return {
        GET: get,
        GETS: lambda: get_many([READ] * AT_ONCE),
        PUT: put,
        TRANSACTION: transaction,
        RANGE: lambda: get_many([KEYS[0], *(f"{KEYS[0]}/{name}" for name in client.get_children(KEYS[0]))]),
        LOCK: lock,
        f"`FencedLock`, {LOCK}": fenced_lock,
    }


def _connect(stack: ExitStack | AsyncExitStack, port: int) -> KazooClient:
    client = KazooClient(f"{LOOPBACK}:{port}", timeout=30)
    client.start()
    stack.callback(client.close)
    stack.callback(client.stop)
    return client


def _config_change(servers: Servers, znodes: int, changes: int) -> Cost:
    """Return the cost of one write and of reading the new value."""
    top, values = f"/config-{znodes}", queue.SimpleQueue[Any]()
    apis(servers)[0].fill([top, *(f"{top}/{number}" for number in range(znodes))])
    with ExitStack() as stack:
        client = _connect(stack, servers.znoded.port)
        stack.enter_context(CachedConfig(client, top, on_change=values.put, jitter_s=0, timeout_s=TIMEOUT_S))
        check(len(values.get(timeout=TIMEOUT_S)), znodes + 1)
        with Cost(servers.znoded, changes) as cost:
            for number in range(changes):
                client.set(f"{top}/0", b"%d" % number)
                check(values.get(timeout=TIMEOUT_S)["0"], b"%d" % number)
    return cost
