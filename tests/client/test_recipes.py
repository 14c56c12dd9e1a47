"""A lock taken by the API and one taken by Kazoo, or by the recipes on Kazoo, on the same path: one holder."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from uuid import uuid4

import pytest
from kazoo.client import KazooClient
from kazoo.security import OPEN_ACL_UNSAFE, make_acl

from tests.client.conftest import api_table
from tests.support.server_process import ServerProcess, free_port
from tests.support.waiting import wait_until
from znoded.client import ApiError, Client
from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import FencedLock, FencedReadLock

pytestmark = pytest.mark.tier("servers")


Taken = Callable[[], Any]


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, tuple[str, int]]]:
    """Where ZooKeeper clients reach it, and where its API is."""
    port = free_port()
    directory: Path = tmp_path_factory.mktemp("recipes")
    with ServerProcess(directory, f"tick_ms = 250\n{api_table(port)}") as server:
        yield server.address, ("127.0.0.1", port)


@pytest.fixture
def kazoo(member: tuple[str, tuple[str, int]]) -> Iterator[KazooClient]:
    client = KazooClient(member[0], timeout=10)
    client.start()
    yield client
    client.stop()
    client.close()


class PlainLock:
    """Kazoo's own lock, in the words of the other."""

    def __init__(self, client: KazooClient, path: str, kind: str = "Lock") -> None:
        self._lock = getattr(client, kind)(path)

    def try_acquire(self) -> PlainLock | None:
        return self if self._lock.acquire(blocking=False) else None

    def release(self) -> None:
        self._lock.release()


@pytest.mark.tier("test")
def test_a_waiter_waits_for_the_lock_delay_of_a_lost_lease(member, kazoo) -> None:
    path = f"/{uuid4().hex}"
    kazoo.create(f"/zookeeper/lock_delay{path}", b"60000", makepath=True)

    async def main() -> None:
        async with asyncio_client([member[1]]) as client:
            with FencedLock(kazoo, path) as lease:
                waiting = asyncio.create_task(client.lock(await client.session(), path))
                await asyncio.to_thread(wait_until, lambda: len(kazoo.get_children(path)) == 4)
                lease.abandon()
                assert not await client.check_fence(path, lease.token)
                assert (await client.call("lock/info", {"lock": path}))["holder"] is None
                assert not waiting.done()
            assert (await waiting).token > lease.token

    asyncio.run(main())


@pytest.mark.parametrize("recipe", [FencedLock, PlainLock])
def test_there_is_one_holder(member: tuple[str, tuple[str, int]], kazoo: KazooClient, recipe: Any) -> None:
    path = f"/{uuid4().hex}"

    async def main() -> None:
        client: Client = asyncio_client([member[1]])
        async with await client.session() as session:
            lease = recipe(kazoo, path).try_acquire()
            assert lease is not None
            with pytest.raises(ApiError) as caught:
                await client.lock(session, path, timeout_s=0.3)
            assert caught.value.code == "lock_timeout"
            waiting = asyncio.create_task(client.lock(session, path))
            await asyncio.sleep(0.1)
            lease.release()
            held = await waiting
            assert await asyncio.to_thread(recipe(kazoo, path).try_acquire) is None
            await held.release()
            last = await asyncio.to_thread(recipe(kazoo, path).try_acquire)
            assert last is not None
            last.release()
        client.close()

    asyncio.run(asyncio.wait_for(main(), 30))


def test_a_lock_delay_keeps_a_lock_whose_session_expired(
    member: tuple[str, tuple[str, int]], kazoo: KazooClient
) -> None:
    path = f"/{uuid4().hex}"
    kazoo.create(f"/zookeeper/lock_delay{path}", b"2000", makepath=True)

    async def main() -> None:
        client: Client = asyncio_client([member[1]])
        session = await client.session(timeout_ms=500)
        held = await client.lock(session, path)
        session._stop()  # as a process that is paused
        async with await client.session() as other:
            waiting = asyncio.create_task(client.lock(other, path))
            while await client.check_fence(path, held.token):
                await asyncio.sleep(0.05)
            assert not waiting.done()
            with pytest.raises(ApiError) as caught:
                await held.guard(client.txn().put(f"{path}-guarded", b"")).commit()
            assert caught.value.code == "session_expired"
            assert (await waiting).token > held.token
        client.close()

    asyncio.run(asyncio.wait_for(main(), 30))


@pytest.mark.tier("test")
@pytest.mark.parametrize(
    ("reader", "writer"),
    [(FencedReadLock, FencedLock), (partial(PlainLock, kind="ReadLock"), partial(PlainLock, kind="WriteLock"))],
)
def test_readers_share_and_writers_do_not(member, kazoo, reader, writer) -> None:
    path = f"/{uuid4().hex}"

    async def main() -> None:
        client = asyncio_client([member[1]])
        async with await client.session() as session:
            fields = {"session": session.secret, "lock": path, "shared": True, "timeout_ms": 0}
            lease = writer(kazoo, path).try_acquire()
            with pytest.raises(ApiError) as caught:
                await client.call("lock/acquire", fields)
            assert caught.value.code == "lock_timeout"
            lease.release()
            await client.call("lock/acquire", fields)
            lease = reader(kazoo, path).try_acquire()
            await client.call("lock/acquire", fields)
            assert (await client.call("lock/info", {"lock": path}))["holding"] == 3
            lease.release()
            assert writer(kazoo, path).try_acquire() is None
        client.close()

    asyncio.run(main())


def test_an_ephemeral_put_goes_with_its_session(member, kazoo) -> None:
    async def main() -> None:
        client = asyncio_client([member[1]])
        async with await client.session() as session:
            await client.txn(session).put("/bound", b"", ephemeral=True).commit()
            assert kazoo.exists("/bound")
        assert not kazoo.exists("/bound")
        client.close()

    asyncio.run(main())


def test_a_waiter_that_times_out_without_the_right_to_leave_does_so_once_it_has_it(member, kazoo) -> None:
    async def time_out():
        async with asyncio_client([member[1]]) as client:
            session = await client.session()
            with pytest.raises(ApiError, match="could not release"):
                await client.lock(session, "/no-delete", timeout_s=0)
            named = [{"scheme": "world", "id": "anyone", "perms": ["read", "write"]}]
            with pytest.raises(ApiError, match=r"lock_timeout.*still queued"):
                await client.lock(session, "/no-delete", timeout_s=0, acl=named)
            kazoo.set_acls("/no-delete", OPEN_ACL_UNSAFE)
            await asyncio.to_thread(wait_until, lambda: len(kazoo.get_children("/no-delete")) == 1)

    kazoo.create("/no-delete", acl=[make_acl("world", "anyone", read=True, create=True, admin=True)])
    with kazoo.Lock("/no-delete"):
        asyncio.run(time_out())
