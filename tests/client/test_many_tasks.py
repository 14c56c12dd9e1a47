"""Thousands of tasks on one client, through the death of the leader that it talks to, at the default limits."""

from __future__ import annotations

import asyncio
from contextlib import aclosing

import pytest
from pytest_twisted import ensureDeferred
from twisted.internet import reactor

from tests.client.conftest import ApiCell
from tests.client.tasks import Tasks
from znoded.client import Client, Events
from znoded.client.asyncio_io import asyncio_client
from znoded.client.twisted_io import twisted_client

pytestmark = pytest.mark.tier("servers")


SESSIONS, ON_ONE_LOCK, WATCHES = 500, 100, 300
TIMEOUT_S = 300.0


async def wait_through_a_failover(client: Client, api_cell: ApiCell, waiters: int) -> None:
    leader = api_cell.cell.leader()
    while client._members[0] != api_cell.addresses[api_cell.cell.members.index(leader)]:
        client.next_member(client._members[0])
    start = await client.put("/start", b"")
    sessions = await Tasks(client, (client.session(40_000) for _ in range(SESSIONS))).results()
    locks = [f"/locks/{number}" for number in range(waiters // 10)]
    holders = await Tasks(client, (client.lock(sessions[0], lock) for lock in [*locks, "/one"])).results()
    tokens: dict[str, list[int]] = {held.lock: [held.token] for held in holders}

    async def take(number: int, lock: str) -> None:
        async with await client.lock(sessions[number % SESSIONS], lock, timeout_s=TIMEOUT_S) as held:
            tokens[lock].append(held.token)

    async def watch(key: str) -> None:
        async with aclosing(client.watch(key=key, after=start)) as lines:
            async for line in lines:
                if isinstance(line, Events):
                    return

    keys = [f"/key-{number}" for number in range(WATCHES)]
    watching = Tasks(client, map(watch, keys))
    wanted = locks * 10 + ["/one"] * ON_ONE_LOCK
    taking = Tasks(client, (take(number, lock) for number, lock in enumerate(wanted)))
    while len((queue := await client.call("lock/info", {"lock": "/one"}))["waiters"]) < ON_ONE_LOCK:
        assert not any(session.is_lost for session in sessions)
        await client.io.sleep(0.1)
    assert sum(map(len, client._connections._links.values())) <= 3 * len(api_cell.addresses)
    leader.kill()
    await Tasks(client, (held.release() for held in holders)).results()
    await taking.results()
    assert tokens["/one"][1:] == [waiter["token"] for waiter in queue["waiters"]], "a waiter lost its place"
    assert all(each == sorted(set(each)) for each in tokens.values())
    await Tasks(client, (client.put(key, b"") for key in keys)).results()
    await watching.results()
    assert not any(session.is_lost for session in sessions)
    assert not [item.key for item in (await client.all("/")).items if item.session]


def test_with_asyncio(api_cell: ApiCell) -> None:
    async def main() -> None:
        async with asyncio_client(api_cell.addresses) as client:
            await wait_through_a_failover(client, api_cell, 5000)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT_S))


@ensureDeferred
async def test_with_twisted(api_cell: ApiCell) -> None:
    async with twisted_client(reactor, api_cell.addresses) as client:
        await client.io.within(TIMEOUT_S, wait_through_a_failover(client, api_cell, 300))
