"""A pool of HTTP connections that carry one request at a time, for when a server or HTTP proxy cannot multiplex."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from znoded.client.calls import MAX_IDLE_S
from znoded.client.http import Exchange
from znoded.client.io import Io, Stream

#: The maximum number of idle connections kept for reuse.
IDLE_CONNECTIONS = 16


class Pool:
    """The idle connections to one member."""

    def __init__(self, io: Io, connect: Callable[[float], Awaitable[tuple[Stream, Exchange]]]) -> None:
        self._io = io
        self._connect = connect
        self._idle: list[tuple[Stream, Exchange, float]] = []
        self._is_retired = False

    async def open(self, timeout_s: float, on_close: Callable[[], None]) -> PlainCall:
        """Get an idle or new connection for one request; `on_close` runs at its end. Raises OSError, TimeoutError."""
        while self._idle:
            stream, exchange, since_s = self._idle.pop()
            if self._io.now_s() - since_s < MAX_IDLE_S and not stream.is_closed():
                return PlainCall(self, stream, exchange, on_close)
            stream.close()
        return PlainCall(self, *await self._connect(timeout_s), on_close)

    def keep(self, stream: Stream, exchange: Exchange) -> None:
        """Return a connection to the pool, or close it if it cannot be reused or the pool is full."""
        if not self._is_retired and len(self._idle) < IDLE_CONNECTIONS and exchange.next():
            self._idle.append((stream, exchange, self._io.now_s()))
        else:
            stream.close()

    def retire(self) -> None:
        """Close the idle connections, and stop pooling those that are returned later."""
        self._is_retired = True
        while self._idle:
            self._idle.pop()[0].close()


class PlainCall:
    """One request and its response on a dedicated HTTP connection."""

    def __init__(self, pool: Pool, stream: Stream, exchange: Exchange, on_close: Callable[[], None]) -> None:
        self._pool = pool
        self._stream = stream
        self._exchange = exchange
        self._on_close = on_close
        self._unsent = b""

    @property
    def status(self) -> int:
        return self._exchange.status

    @property
    def is_done(self) -> bool:
        return self._exchange.is_done

    def send(self, method: str, target: str, body: bytes) -> None:
        self._unsent = self._exchange.request(method, target, body)

    async def read(self) -> bytes:
        request, self._unsent = self._unsent, b""
        if request:
            await self._stream.write(request)
        return b"".join(self._exchange.receive(await self._stream.read()))

    def close(self) -> None:
        self._pool.keep(self._stream, self._exchange)
        self._on_close()

    async def is_withdrawn(self) -> bool:
        return False
