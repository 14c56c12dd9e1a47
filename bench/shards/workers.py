"""A process with workers of a Python library. It takes the commands and prints the events that fleet.py describes."""

from __future__ import annotations

import asyncio
import os
import sys
import threading
import time
from collections.abc import AsyncIterator, Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractAsyncContextManager, ExitStack, asynccontextmanager

from kazoo.client import KazooClient

from znoded.client.asyncio_io import asyncio_client
from znoded.recipes import Shards

#: Enough to start or close all workers of a process at once.
MAX_THREADS = 1000

#: Takes the hosts, the path, the number of shards, the worker's name and its session timeout in ms.
Worker = Callable[[str, str, int, str, int], AbstractAsyncContextManager[None]]


def report(event: str, name: str, shard: int = -1) -> None:
    os.write(sys.stdout.fileno(), f"{time.monotonic_ns()} {event} {name} {shard}\n".encode())


@asynccontextmanager
async def kazoo_worker(hosts: str, path: str, shards: int, name: str, timeout_ms: int) -> AsyncIterator[None]:
    def task(shard: int, _lease: object, stop: threading.Event) -> None:
        report("running", name, shard)
        stop.wait()
        report("stopped", name, shard)

    def start() -> None:
        client = KazooClient(hosts, timeout_ms / 1000)
        client.start()
        opened.callback(client.close)
        opened.callback(client.stop)
        opened.enter_context(Shards(client, path, shards, task, identifier=name))

    opened = ExitStack()
    await asyncio.to_thread(start)
    yield
    await asyncio.to_thread(opened.close)


@asynccontextmanager
async def asyncio_worker(hosts: str, path: str, shards: int, name: str, timeout_ms: int) -> AsyncIterator[None]:
    async def task(shard: int, _held: object) -> None:
        report("running", name, shard)
        try:
            await asyncio.Future()
        finally:
            report("stopped", name, shard)

    async with (
        asyncio_client(hosts) as client,
        client.shards(path, shards, task, identifier=name, session_timeout_ms=timeout_ms),
    ):
        yield


async def serve(worker: Worker, hosts: str, shards: int, timeout_ms: int) -> None:
    async def run(path: str, name: str) -> None:
        async with worker(hosts, path, shards, name, timeout_ms):
            report("started", name)
            await closing[name].wait()
        report("closed", name)

    closing: dict[str, asyncio.Event] = {}
    loop, commands = asyncio.get_running_loop(), asyncio.StreamReader()
    loop.set_default_executor(ThreadPoolExecutor(MAX_THREADS))
    await loop.connect_read_pipe(lambda: asyncio.StreamReaderProtocol(commands), sys.stdin)
    report("ready", "-")
    async with asyncio.TaskGroup() as tasks:
        async for line in commands:
            command, path, name = line.decode().split()
            if command == "start":
                closing[name] = asyncio.Event()
                tasks.create_task(run(f"/{path}", name))
            else:
                closing[name].set()
        os._exit(0)  # the benchmark has gone


if __name__ == "__main__":
    library, hosts, shards, timeout_ms = sys.argv[1:]
    asyncio.run(serve({"kazoo": kazoo_worker, "asyncio": asyncio_worker}[library], hosts, int(shards), int(timeout_ms)))
