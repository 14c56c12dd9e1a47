"""Writes the body of a streaming HTTP response directly to the socket, bypassing twisted.web."""

from __future__ import annotations

from collections import deque
from typing import Any

from twisted.internet.defer import Deferred

from znoded.api.calls import Source
from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import LimitedRequest
from znoded.net.sender import sender_for

#: How long the client of an ended stream has to read the remaining output before it is disconnected.
LINGER_S = 5.0


class StreamSink:
    """Writes a stream to a plain HTTP connection. Buffered output is shared with other sinks, not copied."""

    def __init__(self, request: LimitedRequest, stream: Source, unread: Unread) -> None:
        request.write(b"")
        self._stream = stream
        self._unread = unread
        self._waiting: deque[bytes] = deque()
        self._sent = 0  # bytes of `_waiting[0]` that are already sent
        self._is_finishing = False
        self._reactor = request.channel.site.reactor
        transport: Any = request.channel.transport
        self._transport = transport
        self._transport.unregisterProducer()
        self._sender = sender_for(self._transport, self._resumed)
        self._sender.wait_for_drain()
        self._gone: Deferred[None] = request.notifyFinish().addErrback(lambda _lost: None)
        self._gone.addBoth(lambda _gone: self._release())

    @property
    def blocked(self) -> bool:
        """Whether earlier output is still waiting for the client to read it."""
        return self._sender.blocked or bool(self._waiting)

    def send(self, data: bytes) -> None:
        """Send `data` to the client, and buffer any part that cannot be sent now."""
        if not self._waiting and not self._sender.blocked:
            self._sent = self._sender.send_part(data, 0)
            if self._sent == len(data):
                self._sent = 0
                return
        self._unread.hold(data)
        self._waiting.append(data)
        self._write()

    def finish(self) -> None:
        """Close the connection once all output is sent, or abort it after `LINGER_S`."""
        aborting = self._reactor.callLater(LINGER_S, self._transport.abortConnection)
        self._gone.addBoth(lambda _gone: aborting.cancel() if aborting.active() else None)
        self._is_finishing = True
        if not self._waiting:
            self._sender.finish()

    def abort(self) -> None:
        """Close the connection now, and discard unsent output."""
        self._release()
        self._transport.abortConnection()

    def cut(self) -> int:
        """Abort this stream to free its unsent messages, along with other streams that retain them. Return how many."""
        return self._stream.cut()

    def _write(self) -> None:
        while self._waiting and not self._sender.blocked:
            data = self._waiting[0]
            self._sent += self._sender.send_part(data, self._sent)
            if self._sent == len(data):
                self._unread.release(self._waiting.popleft())
                self._sent = 0
        if self._waiting:
            self._unread.add_consumer(self)
        else:
            self._unread.remove_consumer(self)

    def _resumed(self) -> None:
        self._write()
        if self._waiting:
            return
        if self._is_finishing:
            self._sender.finish()
        elif not self._sender.blocked:
            self._stream.resumed()

    def _release(self) -> None:
        while self._waiting:
            self._unread.release(self._waiting.popleft())
        self._unread.remove_consumer(self)
