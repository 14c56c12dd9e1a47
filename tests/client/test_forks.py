"""After a fork the child has a working client, and nothing of its parent's."""

from __future__ import annotations

import subprocess
import sys
from uuid import uuid4

import pytest

pytestmark = pytest.mark.tier("servers")


PROGRAM = """
import asyncio, ctypes, gc, os, sys, traceback
import pytest
from znoded.client import Events, ForkError, LockLost

address, root, loop, fork = sys.argv[1:]
fork = os.fork if fork == "with hooks" else ctypes.PyDLL(None).fork


def sockets():
    paths = [f"/proc/self/fd/{name}" for name in os.listdir("/proc/self/fd")]
    return {link for path in paths if os.path.exists(path) and (link := os.readlink(path)).startswith("socket:")}


async def in_child(client, session, held, watch, connections):
    assert session.is_lost
    with pytest.raises(LockLost, match="forked"):
        held.check()
    with pytest.raises(ForkError):
        await held.guard(client.txn().put(root + "/guarded", b"")).commit()
    with pytest.raises(ForkError):
        await client.lock(session, root + "/other")
    with pytest.raises(ForkError):
        await anext(watch)
    assert not await held.release()
    await session.close()
    await client.__aexit__()
    assert not connections & sockets()
    if loop == "asyncio":  # a reactor cannot be run again in a child
        async with client, await client.lock(await client.session(), root + "/other") as own:
            assert (await own.guard(client.txn().put(root + "/child", b"")).commit()).succeeded


async def in_parent(client):
    before = sockets()
    async with client:
        session = await client.session()
        held = await client.lock(session, root + "/lock")
        watch = client.watch(key=root + "/parent")
        await anext(watch)
        await client.get("/")
        connections = sockets() - before
        assert len(connections) == 2
        if not (pid := fork()):
            try:
                run_in_child(in_child(client, session, held, watch, connections))
                gc.collect()
                os._exit(0)
            except BaseException:
                traceback.print_exc()
                os._exit(1)
        assert os.waitpid(pid, 0)[1] == 0
        held.check()
        assert (await held.guard(client.txn().put(root + "/parent", b"")).commit()).succeeded
        while not isinstance(await anext(watch), Events):
            pass
        assert connections <= sockets()
        await watch.aclose()
        assert await held.release()


if loop == "asyncio":
    from znoded.client.asyncio_io import asyncio_client

    run_in_child = asyncio.run
    asyncio.run(in_parent(asyncio_client(address)))
else:
    from twisted.internet.task import react
    from znoded.client.twisted_io import twisted_client

    def run_in_child(work):
        with pytest.raises(StopIteration):
            work.send(None)

    react(lambda reactor: in_parent(twisted_client(reactor, address)))
"""


@pytest.mark.skipif(sys.platform != "linux", reason="it lists sockets in /proc")
@pytest.mark.parametrize("fork", ["with hooks", "as uWSGI does"])
@pytest.mark.parametrize("loop", ["asyncio", "twisted"])
def test_a_child_neither_uses_nor_ends_what_its_parent_has(address: tuple[str, int], loop: str, fork: str) -> None:
    arguments = [f"{address[0]}:{address[1]}", f"/{uuid4().hex}", loop, fork]
    done = subprocess.run([sys.executable, "-c", PROGRAM, *arguments], capture_output=True, text=True, timeout=120)
    assert done.returncode == 0, done.stderr
