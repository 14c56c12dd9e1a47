"""A light client that reconnects as ZooKeeper's Java client does, and records how long each operation waited."""

from __future__ import annotations

import asyncio
import math
import random
import struct
import time
from collections import deque
from collections.abc import Iterable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass
from itertools import count, cycle

from bench.driver import DriverError
from bench.server import LOOPBACK
from znoded.jute.errors import ErrorCode
from znoded.jute.frames import frame
from znoded.jute.ops import Op
from znoded.jute.primitives import Reader
from znoded.jute.records import ConnectRequest, ConnectResponse, PathWatchRequest, ReplyHeader, SetDataRequest

PATH = b"/bench"
SESSION_TIMEOUT_S = 10
MAX_RECONNECT_PAUSE_S = 1.0
NO_SESSION = (0, bytes(16))
REQUESTS = {
    "read": struct.pack(">i", Op.GET_DATA) + PathWatchRequest(PATH, False).encode(),
    "write": struct.pack(">i", Op.SET_DATA) + SetDataRequest(PATH, bytes(100), -1).encode(),
}


@dataclass(slots=True)
class Operation:
    """When an operation began, and when it succeeded, on the monotonic clock."""

    began_s: float
    ended_s: float = math.inf


def p99_ms(operations: Iterable[Operation], from_s: float, until_s: float) -> float:
    """The p99 of all that were under way in this time. Each counts from its beginning, at most until `until_s`."""
    in_flight = (each for each in operations if each.began_s < until_s and each.ended_s > from_s)
    waits_s = sorted(min(each.ended_s, until_s) - each.began_s for each in in_flight)
    return 1000 * waits_s[math.ceil(0.99 * len(waits_s)) - 1] if waits_s else math.nan


class PacedClient:
    """A session that begins operations of one `kind` at random times, whether or not earlier ones have ended.

    It tries `ports` in turn, and repeats after a disconnect what was not answered. Its requests make pings needless.
    """

    def __init__(self, kind: str, ports: Sequence[int]) -> None:
        self.kind = kind
        self.ports = ports
        self.operations: list[Operation] = []
        self.disconnects = 0
        self.sessions_lost = 0
        #: When the last operation that has succeeded began.
        self.served_until_s = -math.inf
        self._waiting: deque[Operation] = deque()
        self._session: tuple[int, bytes | None] = NO_SESSION
        self._zxid = 0
        self._xids = count(1)
        self._writer: asyncio.StreamWriter | None = None

    async def run(self, rate: float) -> None:
        """Begin `rate` operations a second, until it is cancelled."""
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._stay_connected())
            while True:
                await asyncio.sleep(random.expovariate(rate))
                self.operations.append(Operation(time.monotonic()))
                self._waiting.append(self.operations[-1])
                self._send()

    def _send(self) -> None:
        if self._writer and not self._writer.is_closing():
            self._writer.write(frame(struct.pack(">i", next(self._xids)) + REQUESTS[self.kind]))

    async def _stay_connected(self) -> None:
        for port in cycle(self.ports):
            with suppress(OSError, EOFError):
                await self._use(port)
            self.disconnects += self._writer is not None
            self._writer = None
            await asyncio.sleep(random.uniform(0, MAX_RECONNECT_PAUSE_S))

    async def _use(self, port: int) -> None:
        connect_timeout_s = SESSION_TIMEOUT_S / len(self.ports)
        async with asyncio.timeout(connect_timeout_s):
            reader, writer = await asyncio.open_connection(LOOPBACK, port)
        with closing(writer):
            writer.write(frame(ConnectRequest(0, self._zxid, SESSION_TIMEOUT_S * 1000, *self._session, False).encode()))
            response = ConnectResponse.decode(await _receive(reader, connect_timeout_s))
            if response.timeout_ms <= 0:
                self.sessions_lost += 1
                self._session = NO_SESSION
                return
            self._session, self._writer = (response.session_id, response.password), writer
            for _ in self._waiting:
                self._send()
            await self._take_replies(reader)

    async def _take_replies(self, reader: asyncio.StreamReader) -> None:
        while not (reply := ReplyHeader.decode(await _receive(reader, SESSION_TIMEOUT_S * 2 / 3))).err:
            self._zxid = max(self._zxid, reply.zxid)
            operation = self._waiting.popleft()
            operation.ended_s, self.served_until_s = time.monotonic(), operation.began_s
        if reply.err not in (ErrorCode.CONNECTION_LOSS, ErrorCode.SESSION_EXPIRED, ErrorCode.SESSION_MOVED):
            raise DriverError(f"a {self.kind} failed with error {reply.err}")


async def _receive(reader: asyncio.StreamReader, timeout_s: float) -> Reader:
    async with asyncio.timeout(timeout_s):
        return Reader(await reader.readexactly(int.from_bytes(await reader.readexactly(4))))
