"""Streams a large response in chunks, at the pace of the client. The listener disconnects a client that stalls."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IPushProducer
from zope.interface import implementer

from znoded.net.http.channel import LimitedRequest


@implementer(IPushProducer)
class Download:
    """A response streamed from `next_piece()` until that is empty. `close()` is called once, on success or failure."""

    def __init__(
        self,
        next_piece: Callable[[], Awaitable[bytes]],
        size_bytes: int | None = None,
        close: Callable[[], None] = lambda: None,
    ) -> None:
        self._next_piece = next_piece
        self._size_bytes = size_bytes
        self._close = close
        self._resumed: Deferred[None] | None = None

    async def send(self, request: LimitedRequest) -> None:
        """Stream the response. An error from `next_piece` propagates, and leaves the request unfinished."""
        try:
            if request.is_gone:
                return
            request.on_gone(self.resumeProducing)
            request.registerProducer(self, True)
            piece = await self._next_piece()
            request.setHeader(b"content-type", b"application/octet-stream")
            if self._size_bytes is not None:
                request.setHeader(b"content-length", b"%d" % self._size_bytes)
            while piece and not request.is_gone:
                request.write(piece)
                if self._resumed is not None:
                    await self._resumed
                piece = b"" if request.is_gone else await self._next_piece()
        finally:
            self._close()
            if not request.is_gone:
                request.unregisterProducer()
        if not request.is_gone:
            request.finish()

    def pauseProducing(self) -> None:
        self._resumed = self._resumed or Deferred()

    def resumeProducing(self) -> None:
        resumed, self._resumed = self._resumed, None
        if resumed is not None:
            resumed.callback(None)

    def stopProducing(self) -> None:
        """Do nothing: `send` detects a disconnect through `request.is_gone`."""
