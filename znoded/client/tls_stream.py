"""Runs TLS with an `ssl.SSLContext` over a plain stream, for an event loop that cannot use such a context itself."""

from __future__ import annotations

import ssl
from collections.abc import Callable
from typing import TypeVar

from znoded.client.io import Stream

T = TypeVar("T")

#: The most data in one TLS record.
RECORD_BYTES = 16 * 1024


class TlsStream:
    """Implements the client's `Stream` interface. Await `handshake` first."""

    def __init__(self, plain: Stream, context: ssl.SSLContext, host: str) -> None:
        self._plain = plain
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=host)

    async def handshake(self) -> None:
        """Verify the server. Raises OSError."""
        await self._complete(self._tls.do_handshake)

    async def read(self) -> bytes:
        try:
            return await self._complete(lambda: self._tls.read(RECORD_BYTES))
        except ssl.SSLEOFError:  # HTTP's own framing shows whether a response is cut short
            return b""

    async def write(self, data: bytes) -> None:
        self._tls.write(data)
        await self._flush()

    def is_closed(self) -> bool:
        return self._plain.is_closed()

    def close(self) -> None:
        self._plain.close()

    async def _complete(self, step: Callable[[], T]) -> T:
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                pass
            finally:
                await self._flush()
            if data := await self._plain.read():
                self._incoming.write(data)
            else:
                self._incoming.write_eof()

    async def _flush(self) -> None:
        if self._outgoing.pending:
            await self._plain.write(self._outgoing.read())
