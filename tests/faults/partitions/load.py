"""Clients that stay with one server each, whatever happens to it, and what must hold of all that they saw.

No check has a deadline: each compares the order of requests and answers.
"""

from __future__ import annotations

import asyncio
import itertools
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass

from tests.faults.drill.client import Client, Expired
from tests.faults.drill.gaps import Acknowledgements
from tests.faults.drill.registers import INITIAL, Register, RegisterUser
from tests.faults.partitions.cluster import Server
from tests.support.codec import (
    CREATE,
    EPHEMERAL,
    GET_CHILDREN,
    GET_DATA,
    PING,
    create_body,
    data_of,
    names_of,
    path_body,
)

#: More than one packet.
LARGE_VALUE = bytes(4_000)
#: So that some are with a worker.
HOLDERS_PER_SERVER = 3
HOLDER_TIMEOUT_MS, OTHER_TIMEOUT_MS = 4_000, 30_000
#: A holder waits for its server to close the connection.
HOLDER_REQUEST_TIMEOUT_S = 600.0
PAUSE_S = 0.1


@dataclass
class Lock:
    """`confirmed_s`: when its holder sent the last ping that was answered. `taken_s`: when another was given it."""

    name: bytes
    server: Server
    confirmed_s: float = 0.0
    taken_s: float | None = None


def _client(name: str, server: Server, timeout_ms: int = OTHER_TIMEOUT_MS, request_timeout_s: float = 5.0) -> Client:
    client = Client(name, [server.port], request_timeout_s=request_timeout_s, host=server.host.ip)
    client.timeout_ms = timeout_ms
    return client


class Load:
    """At each server: a user of one shared register, a creator of large znodes, lock holders and a lock thief."""

    def __init__(self, servers: Sequence[Server], tasks: asyncio.TaskGroup) -> None:
        self.locks: list[Lock] = []
        #: The znodes whose creation was acknowledged, and when each was asked for.
        self.created: dict[bytes, float] = {}
        self._servers = servers
        self._tasks = tasks
        self._running: list[asyncio.Task[None]] = []
        self._register = Register(b"/register")
        self._numbers = itertools.count()

    async def start(self) -> None:
        """Return once all locks are held."""
        client = _client("founder", self._servers[0])
        await client.start()
        for path, data in ((b"/locks", b""), (b"/created", b""), (self._register.path, INITIAL)):
            await client.insist(CREATE, create_body(path, data))
        await client.stop()
        await asyncio.gather(*(self._lock(server) for server in self._servers * HOLDERS_PER_SERVER))
        for server, step in itertools.product(self._servers, (self._use_register, self._create, self._take_locks)):
            self._running.append(self._tasks.create_task(self._repeat(server, step)))

    async def stop(self) -> None:
        for task in self._running:
            task.cancel()
        await asyncio.wait(self._running)

    async def check(self) -> str:
        """After `stop`: raises AssertionError, or says what was checked."""
        for lock in self.locks:
            assert lock.taken_s is None or lock.confirmed_s < lock.taken_s, (
                f"server {lock.server.number} answered a holder {lock.confirmed_s - lock.taken_s:.1f} s after "
                "another client had its lock"
            )
        for server in self._servers:
            client = _client("judge", server)
            await client.start()
            names = names_of((await client.insist(GET_CHILDREN, path_body(b"/created"))).body)
            lost = self.created.keys() - set(names)
            assert not lost, f"server {server.number} lacks {len(lost)} acknowledged znodes"
            reply = await client.insist(GET_DATA, path_body(self._register.path))
            operations = self._register.check(*data_of(reply.body))
            await client.stop()
        taken = sum(lock.taken_s is not None for lock in self.locks)
        return f"{len(self.created)} znodes, {operations} reads and writes, {taken} locks changed hands"

    async def _lock(self, server: Server) -> None:
        """Tries again if the session is lost before it has the lock."""
        while True:
            lock = Lock(b"%d" % next(self._numbers), server)
            client = _client("holder", server, HOLDER_TIMEOUT_MS, HOLDER_REQUEST_TIMEOUT_S)
            await client.start()
            with suppress(Expired):
                await client.insist(CREATE, create_body(b"/locks/" + lock.name, b"", EPHEMERAL))
                self.locks.append(lock)
                self._running.append(self._tasks.create_task(self._hold(client, lock)))
                return

    async def _hold(self, client: Client, lock: Lock) -> None:
        try:
            while True:
                connection, sent_s = await client.connection(), time.monotonic()
                with suppress(ConnectionError):
                    if not (await connection.request(PING)).error:
                        lock.confirmed_s = sent_s
                await asyncio.sleep(PAUSE_S)
        except Expired:
            return
        finally:
            await client.stop(close_session=False)

    async def _repeat(self, server: Server, step: Callable[[Client], Awaitable[None]]) -> None:
        """With a new session whenever the last one has expired."""
        while True:
            client = _client("", server)
            try:
                await client.start()
                while True:
                    client.name = f"request {next(self._numbers)}"  # values and znodes are named after it
                    with suppress(ConnectionError):
                        await step(client)
                    await asyncio.sleep(PAUSE_S)
            except Expired:
                continue
            finally:
                await client.stop(close_session=False)

    async def _use_register(self, client: Client) -> None:
        await RegisterUser(client, Acknowledgements()).use_one([self._register])

    async def _create(self, client: Client) -> None:
        name, sent_s = client.name.encode(), time.monotonic()
        if not (await client.call(CREATE, create_body(b"/created/" + name, LARGE_VALUE))).error:
            self.created[name] = sent_s

    async def _take_locks(self, client: Client) -> None:
        """A lock that is no longer listed is free for anybody."""
        reply = await client.call(GET_CHILDREN, path_body(b"/locks"))
        seen_s = time.monotonic()
        for lock in self.locks:
            if not reply.error and lock.taken_s is None and lock.name not in names_of(reply.body):
                lock.taken_s = seen_s
