"""Runs the HTTP API client on asyncio."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Callable, Coroutine
from typing import Any, TypeVar

from znoded.client.client import Client
from znoded.client.connections import PLAIN_WAITS
from znoded.client.members import Members
from znoded.client.sockets import Descriptor
from znoded.common.platforms import elapsed_s

T = TypeVar("T")

READ_BYTES = 256 * 1024


class AsyncioStream:
    """A TCP or TLS connection that implements the client's `Stream` interface with asyncio."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer
        self._loop = asyncio.get_running_loop()
        if writer.is_closing():
            raise ConnectionError("the connection is closed")
        self._descriptor = Descriptor(writer.get_extra_info("socket").fileno)

    @property
    def _is_usable(self) -> bool:
        return not (self._descriptor.origin.is_inherited or self._loop.is_closed() or self._writer.is_closing())

    async def read(self) -> bytes:
        return await self._reader.read(READ_BYTES)

    async def write(self, data: bytes) -> None:
        if self._is_usable:
            self._writer.write(data)

    def is_closed(self) -> bool:
        """Return whether the idle connection is unusable: closed, or owned by another event loop or process."""
        return not self._is_usable or self._loop is not asyncio.get_running_loop() or self._descriptor.is_readable()

    def close(self) -> None:
        """Abort the connection without flushing, since the peer may not be reading."""
        if self._is_usable:
            self._writer.transport.abort()


class AsyncioIo:
    """Implements the client's `Io` interface on the running asyncio event loop."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[None]] = set()

    async def connect(self, host: str, port: int, tls: ssl.SSLContext | None) -> AsyncioStream:
        return AsyncioStream(*await asyncio.open_connection(host, port, ssl=tls))

    async def sleep(self, time_s: float) -> None:
        await asyncio.sleep(time_s)

    async def within(self, timeout_s: float, work: Coroutine[Any, Any, T]) -> T:
        async with asyncio.timeout(timeout_s):
            return await work

    def now_s(self) -> float:
        """Return a monotonic time that, unlike the loop's clock, keeps running while the machine is suspended."""
        return elapsed_s()

    def spawn(self, work: Coroutine[Any, Any, None]) -> Callable[[], None]:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)  # the loop keeps only a weak reference
        task.add_done_callback(self._tasks.discard)

        def cancel() -> None:
            if task is not asyncio.current_task():
                task.cancel()

        return cancel

    async def in_thread(self, call: Callable[[], T]) -> T:
        return await asyncio.to_thread(call)

    def signal(self) -> asyncio.Event:
        return asyncio.Event()


def asyncio_client(
    members: Members,
    *,
    user: tuple[str, str] | None = None,
    tls: ssl.SSLContext | None = None,
    patience_s: float = 30.0,
    max_plain_waits: int = PLAIN_WAITS,
) -> Client:
    """Create a client for asyncio. See `Client` for the parameters."""
    return Client(AsyncioIo(), members, user=user, tls=tls, patience_s=patience_s, max_plain_waits=max_plain_waits)
