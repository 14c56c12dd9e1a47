"""The API's HTTP connections and requests. A connection can be drained, or upgraded to carry many calls at once."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import lru_cache
from typing import TYPE_CHECKING, Any, Protocol

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure
from twisted.web.http import datetimeToString
from twisted.web.server import version

from znoded.api.calls import Form, Source, call_bytes
from znoded.api.transport.sink import StreamSink
from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import DONE, LimitedChannel, LimitedRequest, Refusal

_HEAD = b"%s %d %s\r\n%s%sContent-Length: %d\r\n\r\n"
_JSON_HEADERS = b"Content-Type: application/json\r\nX-Content-Type-Options: nosniff\r\nCache-Control: no-store\r\n"


@lru_cache(1)
def _common_headers(now_s: int) -> bytes:
    return b"Server: %s\r\nDate: %s\r\n" % (version, datetimeToString(now_s))


class FrameReceiver(Protocol):
    """Takes over the input of a connection after an upgrade. `Multiplexer` implements it."""

    def received(self, data: bytes) -> None: ...

    def advance(self) -> None: ...

    def drain(self) -> None: ...


class ApiChannel(LimitedChannel):
    """One client's HTTP connection to the API."""

    #: The number of calls inside `delayed`. No new call is started until it is zero.
    delayed_count = 0
    #: The total `size_bytes` of the calls that are waiting for a tenant's rate limit.
    throttled_bytes = 0
    _drained: Deferred[None] | None = None
    _is_draining = False
    _multiplexer: FrameReceiver | None = None
    _on_close: frozenset[Callable[[ApiChannel, bool], None]] = frozenset()

    def on_close(self, callback: Callable[[ApiChannel, bool], None]) -> None:
        """Call `callback` once at the close, with this connection and whether its client has ended it."""
        self._on_close |= {callback}

    def connectionLost(self, reason: Failure = DONE) -> None:
        # A client that asks for `Connection: close` has ended the connection, although this server closes it.
        was_dropped = not self.is_closing or not (self.persistent or self._is_draining)
        super().connectionLost(reason)
        for callback in self._on_close:
            callback(self, was_dropped)

    def multiplex(self, multiplexer: FrameReceiver) -> None:
        """Pass all further input to `multiplexer`."""
        self._multiplexer = multiplexer

    def _advance(self, at_once: bool = False) -> None:
        if self._multiplexer is None:
            super()._advance(at_once)
        elif self._input:
            data, self._input = self._input, b""
            self._multiplexer.received(data)
        else:
            self._multiplexer.advance()

    @contextmanager
    def delayed(self) -> Iterator[None]:
        """Keep this connection from starting new calls while the block runs."""
        self.delayed_count += 1
        try:
            yield
        finally:
            self.delayed_count -= 1
            if self._multiplexer is not None:
                self._multiplexer.advance()

    async def drained(self) -> None:
        """Wait until the client has read the earlier responses. Only one call may wait at a time."""
        if self.is_blocked:
            self._drained = Deferred()
            await self._drained

    @property
    def is_closed(self) -> bool:
        return self not in self.site.open_channels

    def close_when_answered(self) -> None:
        """Close the connection after its current request. A stream or a lock wait ends with the error `stopping`."""
        self._is_draining = True
        if self._multiplexer is not None:
            self._multiplexer.drain()
        elif not self.has_input:
            self.loseConnection()
        elif self.requests:
            self.persistent = 0
            request = self.requests[0]
            request.setHeader(b"connection", b"close")
            interrupt, request.interrupt = request.interrupt, None
            if interrupt is not None:
                interrupt()

    def checkPersistence(self, request: ApiRequest, version: bytes) -> bool:
        """Return whether to keep the connection open after `request`. A draining connection is never kept open."""
        if self._is_draining:
            request.setHeader(b"connection", b"close")
            return False
        return bool(super().checkPersistence(request, version))  # type: ignore[no-untyped-call]

    def lineLengthExceeded(self, line: bytes) -> None:
        """Respond with an error to an overlong line, such as a long key in a query. Twisted would just disconnect."""
        self.refuse(Refusal.LINE_TOO_LONG)

    def resumeProducing(self) -> None:
        super().resumeProducing()
        if self._drained is not None and not self._drained.called:
            self._drained.callback(None)


class ApiRequest(LimitedRequest):
    """An API `Call` that arrives as a plain HTTP request, not multiplexed."""

    channel: ApiChannel
    interrupt: Callable[[], None] | None = None

    if TYPE_CHECKING:  # Twisted has no types for these
        clientproto: bytes
        transport: Any

    def dispatch(self) -> None:
        """Call the API directly. Twisted's search for a resource would cost as much as a read."""
        headers = (value for _, values in self.requestHeaders.getAllRawHeaders() for value in values)
        self.size_bytes = call_bytes(self.uri, self.body, *headers)
        site = self.site = self.channel.site
        try:
            site.resource.render(self)
        except Exception:
            self.processingFailed(Failure())  # type: ignore[no-untyped-call]

    def on_end(self, callback: Callable[[], object]) -> None:
        self.notifyFinish().addBoth(lambda _result: callback())

    def park(self) -> None:
        """Do nothing. Other transports start their next call while this one waits, but plain HTTP cannot."""

    def reply(self, status: int, body: bytes, form: Form | None = None) -> None:
        if self.is_gone:
            return
        self.setResponseCode(status)
        if form is not None:
            self._set_stream_headers(form)
        headers = self.responseHeaders.getAllRawHeaders()
        own = b"".join([b"%s: %s\r\n" % (name, value) for name, values in headers for value in values])
        common = _common_headers(int(time.time())) + (_JSON_HEADERS if form is None else b"")
        head = _HEAD % (self.clientproto, status, self.code_message, common, own, len(body))
        self.startedWriting = 1  # Twisted's `write` would validate each constant header again
        self.channel.write(head)  # type: ignore[no-untyped-call]
        self.write(b"" if self.method == b"HEAD" else body)
        self.finish()

    def begin(self, form: Form, stream: Source, unread: Unread) -> None:
        self._set_stream_headers(form)
        self.setHeader(b"server", version)
        self.setHeader(b"date", datetimeToString())
        stream.open(StreamSink(self, stream, unread))

    def _set_stream_headers(self, form: Form) -> None:
        self.setHeader(b"content-type", form.content_type)
        self.setHeader(b"cache-control", b"no-store")
        self.setHeader(b"connection", b"close")
        self.setHeader(b"x-accel-buffering", b"no")  # nginx passes each line on at once
