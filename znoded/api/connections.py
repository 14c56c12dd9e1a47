"""A connection to the API: beyond the limits of every HTTP connection, what it has not read is accounted for."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from twisted.python.failure import Failure

from znoded.api.backpressure import Unread
from znoded.api.lines import Form
from znoded.api.multiplexer import Multiplexer
from znoded.api.sink import StreamSink
from znoded.api.streams import Stream
from znoded.net.http.channel import DONE, LimitedChannel, LimitedRequest, Refusal

if TYPE_CHECKING:
    from znoded.api.site import ApiSite


class ApiChannel(LimitedChannel):
    """One connection."""

    site: ApiSite
    #: Of its answers that it has not read yet; some of it may have left.
    _unread_bytes = 0
    _is_draining = False
    _multiplexer: Multiplexer | None = None

    def multiplex(self, request: ApiRequest) -> None:
        """Answer `request` with the upgrade. All further input is frames."""
        self._multiplexer = Multiplexer(request)

    def _advance(self, at_once: bool = False) -> None:
        if self._multiplexer is None:
            super()._advance(at_once)
        elif self._input:
            data, self._input = self._input, b""
            self._multiplexer.received(data)
        else:
            self._multiplexer.advance()

    def written(self, size_bytes: int) -> None:
        """So much of an answer was written; who does not read it owes it. What is small enough, the transport takes."""
        if self.is_blocked:
            self._unread_bytes += size_bytes
            self.site.unread.add(size_bytes)
            self.site.unread.owe(self)

    def _was_read(self) -> None:
        self.site.unread.add(-self._unread_bytes)
        self._unread_bytes = 0
        self.site.unread.paid(self)

    def cut(self) -> int:
        """Break off in the midst of an answer: see `SlowConsumer`."""
        self._was_read()
        self.abort()
        return 1

    @property
    def is_closed(self) -> bool:
        """Whether its socket is closed."""
        return self not in self.site.open_channels

    def close_when_answered(self) -> None:
        """For a drain: close after the current request. A stream or a wait for a lock ends with `stopping`."""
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
        """A request that was received before a drain, and is parsed after it, is the last one."""
        if self._is_draining:
            request.setHeader(b"connection", b"close")
            return False
        return bool(super().checkPersistence(request, version))  # type: ignore[no-untyped-call]

    def lineLengthExceeded(self, line: bytes) -> None:
        """A long key in a query gets an error; Twisted alone would close the connection without one."""
        self.refuse(Refusal.LINE_TOO_LONG)

    def resumeProducing(self) -> None:
        self._was_read()
        super().resumeProducing()

    def connectionLost(self, reason: Failure = DONE) -> None:
        self._was_read()
        super().connectionLost(reason)


class ApiRequest(LimitedRequest):
    """A `Call` that has its connection to itself."""

    channel: ApiChannel
    interrupt: Callable[[], None] | None = None

    if TYPE_CHECKING:  # Twisted has no types for these
        clientproto: bytes
        transport: Any

    def on_end(self, act: Callable[[], object]) -> None:
        self.notifyFinish().addBoth(lambda _result: act())

    def reserve(self) -> None:
        """Its connection is counted already."""

    def park(self) -> None:
        """No other call waits for it."""

    def reply(self, status: int, body: bytes, form: Form | None = None) -> None:
        if self.is_gone:
            return
        self.setResponseCode(status)
        if form is None:
            self.setHeader(b"content-type", b"application/json")
            self.setHeader(b"x-content-type-options", b"nosniff")
            self.setHeader(b"cache-control", b"no-store")
        else:
            self._set_stream_headers(form)
        self.setHeader(b"content-length", b"%d" % len(body))
        self.write(body)
        self.finish()

    def begin(self, form: Form, stream: Stream, unread: Unread) -> None:
        self._set_stream_headers(form)
        stream.open(StreamSink(self, stream, unread))

    def _set_stream_headers(self, form: Form) -> None:
        self.setHeader(b"content-type", form.content_type)
        self.setHeader(b"cache-control", b"no-store")
        self.setHeader(b"connection", b"close")
        self.setHeader(b"x-accel-buffering", b"no")  # nginx passes each line on at once
