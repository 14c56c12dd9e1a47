"""The server's end of a multiplexed connection: many calls at a time, each served as an HTTP request would be.

A call is pending until it starts, and active while it is worked on. A lock wait or an open stream is parked (idle).
Only a few are active at a time, so a burst of thousands holds up neither the log nor other connections.
"""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Callable
from typing import Any
from urllib.parse import parse_qs

from twisted.logger import Logger

from znoded.api import errors
from znoded.api.calls import Call, Channel, Form, Source, call_bytes
from znoded.api.transport.connections import ApiRequest
from znoded.common import multiplex
from znoded.net.http.backpressure import Unread
from znoded.net.http.channel import READ_AHEAD_BYTES, REQUEST_TIMEOUT_S, Refusal
from znoded.net.reactor.scheduler import scheduler_of

MIB = 1024 * 1024
#: A connection starts no new call while its active calls total this size.
ACTIVE_BYTES = 2 * MIB
#: Reading pauses while a connection's pending calls total `PENDING_BYTES`, with `PENDING_CALL_BYTES` of overhead each.
PENDING_BYTES, PENDING_CALL_BYTES = 4 * MIB, 128
#: If this process stalls for this long, the client may have retried its unread requests at another member.
STALL_S = multiplex.SILENCE_S - multiplex.HEARTBEAT_S
#: How long a draining connection stays open after its last call. A busy client's next call is then rejected, and is
#: safe to retry elsewhere. If that call raced with the close, the client would not know its outcome.
QUIET_S = 0.25
#: The scheduler queue in which calls are cancelled and interrupted.
CANCEL_LANE = "API cancels"

SWITCHING = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n"

log = Logger()


class Multiplexer:
    """Serves concurrent calls over the connection that `request` upgraded. All calls use that request's credentials."""

    def __init__(
        self,
        request: ApiRequest,
        serve: Callable[[Call], None],
        count_refusal: Callable[[Channel, errors.ApiError], None],
        monotonic_ms: Callable[[], int],
    ) -> None:
        self._serve = serve
        self._count_refusal = count_refusal
        self._monotonic_ms = monotonic_ms
        self.request = request
        self.channel = request.channel
        self.site = self.channel.site
        self.host = self.channel.host
        self._transport = request.transport
        self._scheduler = scheduler_of(self.site.reactor)
        self._decoder = multiplex.Decoder(self._accepts)
        self._pending: OrderedDict[int, bytes] = OrderedDict()
        self._pending_bytes = 0
        #: This connection's part of the site's `bodies_bytes`.
        self._counted_bytes = 0
        self._calls: dict[int, MultiplexedCall] = {}
        self._active: dict[MultiplexedCall, None] = {}
        self._active_bytes = 0
        #: The sinks to resume when the connection is writable again.
        self.stalled: dict[MultiplexedSink, None] = {}
        self._is_scheduled = self._is_draining = self._is_closed = False
        self._ticked_s = self._used_s = self._now_s()
        self._timer = self.channel.callLater(multiplex.HEARTBEAT_S, self._tick)
        self._transport.write(SWITCHING % multiplex.PROTOCOL.encode())
        request.on_gone(self._on_closed)

    # ---- input

    def received(self, data: bytes) -> None:
        """Decode incoming frames and queue their requests. CANCEL frames are handled at once, ahead of that queue."""
        if self._is_closed or self._abort_if_stalled():
            return
        for call, kind, size_bytes, payload in self._decoder.feed(data):
            if kind == multiplex.CANCEL:
                self._cancel(call)
            elif kind == multiplex.CREDIT and payload is not None:
                if call in self._calls and (sink := self._calls[call].sink) is not None:
                    sink.credit(int.from_bytes(payload[:4]))
            elif kind != multiplex.REQUEST or call in self._calls or call in self._pending:
                self._abort()
                return
            elif payload is None:
                refusal = Refusal.BODY_TOO_LARGE if size_bytes > self.site.body_limit_bytes else Refusal.BUSY
                status, _, body = self.site.refused(self.channel, refusal, "")
                self.send(call, status, body)
            else:
                self._pending[call] = payload
                self._pending_bytes += len(payload) + PENDING_CALL_BYTES
        self.advance()

    def _accepts(self, size_bytes: int) -> bool:
        has_capacity = size_bytes <= READ_AHEAD_BYTES or not self.site.is_full
        return has_capacity and size_bytes <= self.site.body_limit_bytes

    def _take_pending(self, call: int) -> bytes:
        payload = self._pending.pop(call)
        self._pending_bytes -= len(payload) + PENDING_CALL_BYTES
        return payload

    def _cancel(self, call: int) -> None:
        if call in self._pending:
            self._take_pending(call)
            self._refuse(call, errors.withdrawn())
        elif call in self._calls:
            self._abandon(self._calls[call])

    def _abandon(self, call: MultiplexedCall) -> None:
        """Cancel a call that has started.

        An active call is cancelled at once, before it can take a lock. Idle calls (lock waits and open streams) are
        cancelled gradually in later reactor iterations, because there may be thousands.
        """
        if call in self._active:
            call.abandon()
        elif not call.is_cancelled:
            call.is_cancelled = True
            self._scheduler.run(call.abandon, CANCEL_LANE)

    def advance(self) -> None:
        """Apply flow control: pause or resume reading, resume stalled streams, and schedule the next pending call."""
        if self._is_closed:
            return
        held_bytes = self._pending_bytes + self._decoder.buffered_bytes
        self.site.bodies_bytes += held_bytes - self._counted_bytes
        self._counted_bytes = held_bytes
        limit_bytes = READ_AHEAD_BYTES if self.site.is_full else PENDING_BYTES
        if self.channel.is_blocked or self._pending_bytes >= limit_bytes:
            self._transport.pauseProducing()
        else:
            self._transport.resumeProducing()
        if self.stalled and not self.channel.is_blocked:
            stalled, self.stalled = self.stalled, {}
            for sink in stalled:
                sink.resume()
        self._schedule()

    @property
    def _can_start(self) -> bool:
        has_capacity = not self._active if self.site.is_full else self._active_bytes < ACTIVE_BYTES
        return bool(self._pending) and has_capacity and not (self.channel.is_blocked or self.channel.delayed_count)

    def _schedule(self) -> None:
        if self._can_start and not self._is_scheduled:
            self._is_scheduled = True
            self._scheduler.defer(self._start_next, self.site)

    def _start_next(self) -> None:
        self._is_scheduled = False
        if self._can_start and not self._abort_if_stalled():
            number = next(iter(self._pending))
            payload = self._take_pending(number)
            if self._is_draining:
                self._refuse(number, errors.stopping())
            else:
                self._start(MultiplexedCall(self, number, payload))
        self.advance()

    def _start(self, call: MultiplexedCall) -> None:
        self._calls[call.number] = call
        self._active[call] = None
        self._active_bytes += call.size_bytes
        try:
            self._serve(call)
        except Exception:
            log.failure("internal error in an API request; closing its connection")
            self._abort()
        call.body = b""

    # ---- output

    def send(self, call: int, kind: int, payload: bytes = b"") -> None:
        """Send the client a frame for the call numbered `call`. `kind` is a frame type or an HTTP status."""
        if not self._is_closed:
            data = multiplex.encode(call, kind, payload)
            self._transport.write(data)
            self.channel.written(len(data))

    def _refuse(self, call: int, error: errors.ApiError) -> None:
        self._count_refusal(self.channel, error)
        self.send(call, error.status, error.encoded)

    def deactivate(self, call: MultiplexedCall) -> None:
        """Stop counting a call as active once it has finished or is only waiting, so that the next call can start."""
        if call in self._active:
            del self._active[call]
            self._active_bytes -= call.size_bytes
            self._schedule()

    def ended(self, call: MultiplexedCall) -> None:
        """Forget a call whose last frame has been sent."""
        del self._calls[call.number]
        self.deactivate(call)
        self._used_s = self._now_s()

    # ---- the connection

    def _now_s(self) -> float:
        return self._monotonic_ms() / 1000

    def _tick(self) -> None:
        """Send a heartbeat while calls are open, and close the connection when it has been idle for too long."""
        if self._abort_if_stalled():
            return
        self._ticked_s = self._now_s()
        self._timer = self.channel.callLater(multiplex.HEARTBEAT_S, self._tick)
        if not self._calls and self._ticked_s - self._used_s >= REQUEST_TIMEOUT_S:
            self._close()
        elif (self._calls or self._pending or self._decoder.buffered_bytes) and not self.channel.is_blocked:
            self.send(0, multiplex.HEARTBEAT)

    def _abort_if_stalled(self) -> bool:
        """Abort the connection if this process has stalled, and return whether it has.

        During the stall, the client may have retried a lock request at another member. Running the original request
        afterwards would take a lock that the client does not know about, and never releases.
        """
        is_stalled = self._now_s() - self._ticked_s >= STALL_S
        if is_stalled:
            self._abort()
        return is_stalled

    def drain(self) -> None:
        """Reject new calls, end lock waits and streams with the error `stopping`, and close the connection if idle."""
        self._is_draining = True
        for call in list(self._calls.values()):
            interrupt, call.interrupt = call.interrupt, None
            if interrupt is not None:
                self._scheduler.run(interrupt, CANCEL_LANE)
        is_idle = not (self._calls or self._pending or self._decoder.buffered_bytes)
        if is_idle and self._now_s() - self._used_s >= QUIET_S:
            self._close()

    def _close(self) -> None:
        self._on_closed()
        self.channel.loseConnection()

    def _abort(self) -> None:
        self._on_closed()
        self.channel.abort()

    def _on_closed(self) -> None:
        if self._is_closed:
            return
        self._is_closed = True
        if self._timer.active():
            self._timer.cancel()
        self._pending.clear()
        self.stalled.clear()
        self.site.bodies_bytes -= self._counted_bytes
        for call in list(self._calls.values()):
            self._abandon(call)


class MultiplexedCall:
    """An API `Call` parsed from a REQUEST frame, whose payload is `METHOD TARGET`, a line feed and the body."""

    clientproto = multiplex.PROTOCOL.encode()

    def __init__(self, multiplexer: Multiplexer, number: int, payload: bytes) -> None:
        self._multiplexer = multiplexer
        self.number = number
        self.size_bytes = call_bytes(payload, self.getHeader(b"authorization") or b"")
        self.channel = multiplexer.channel
        self.transport: Any = multiplexer.request.transport
        line, _, self.body = payload.partition(b"\n")
        self.method, _, target = line[:READ_AHEAD_BYTES].partition(b" ")
        self.path, _, self._query = target.partition(b"?")
        self._is_too_long = len(line) > READ_AHEAD_BYTES
        self.is_gone = self.is_cancelled = False
        self.interrupt: Callable[[], None] | None = None
        self.sink: MultiplexedSink | None = None
        self._has_ended = False
        self._on_gone: list[Callable[[], object]] = []
        self._on_end: list[Callable[[], object]] = []

    @property
    def query(self) -> dict[bytes, list[bytes]]:
        """The parsed query string. Raises bad_request if the request line is too long."""
        if self._is_too_long:
            raise errors.line_too_long()
        # Latin-1 keeps the bytes as they are.
        parsed = parse_qs(self._query.decode("latin-1"), keep_blank_values=True, encoding="latin-1")
        return {name.encode("latin-1"): [each.encode("latin-1") for each in values] for name, values in parsed.items()}

    @property
    def peer(self) -> tuple[str, int]:
        return self._multiplexer.request.peer

    def getHeader(self, key: bytes, /) -> bytes | None:
        if key == b"authorization":
            return self._multiplexer.request.getHeader(key)
        return b"application/json" if key == b"content-type" else None

    def setHeader(self, name: bytes, value: bytes) -> None:
        """Ignore the HTTP header, since responses on a multiplexed connection have no headers."""

    def on_gone(self, callback: Callable[[], object]) -> None:
        self._on_gone.append(callback)

    def on_end(self, callback: Callable[[], object]) -> None:
        self._on_end.append(callback)

    def park(self) -> None:
        self._multiplexer.deactivate(self)

    def reply(self, status: int, body: bytes, form: Form | None = None) -> None:
        if self._has_ended:
            return
        self._has_ended = True
        self._multiplexer.send(self.number, status, body)
        self._multiplexer.ended(self)
        on_end, self._on_end, self._on_gone = self._on_end, [], []
        self.interrupt = self.sink = None
        for callback in on_end:
            callback()

    def begin(self, form: Form, stream: Source, unread: Unread) -> None:
        self.park()
        self.sink = MultiplexedSink(self._multiplexer, self, stream, unread)
        stream.open(self.sink)

    def abandon(self) -> None:
        """Cancel the call because the client has cancelled it or disconnected. Its final frame is still sent."""
        if self.is_gone:
            return
        self.is_gone = True
        for callback in self._on_gone:
            callback()
        if self.sink is not None:
            self.sink.finish()


class MultiplexedSink:
    """Writes a stream as frames. Each stream has its own flow-control window, so an unread one blocks no others."""

    def __init__(self, multiplexer: Multiplexer, call: MultiplexedCall, stream: Source, unread: Unread) -> None:
        self._multiplexer = multiplexer
        self._call = call
        self._stream = stream
        self._unread = unread
        self._unconfirmed_bytes = 0
        call.on_end(self._release)

    @property
    def blocked(self) -> bool:
        """Whether the stream's window or the connection's buffer is full. If so, the stream will be resumed later."""
        if self._unconfirmed_bytes >= multiplex.WINDOW_BYTES:
            return True
        if self._multiplexer.channel.is_blocked:
            self._multiplexer.stalled[self] = None
            return True
        return False

    def send(self, data: bytes) -> None:
        """Send encoded stream messages as one frame, and count them against the flow-control window."""
        self._multiplexer.send(self._call.number, multiplex.LINES, data)
        self._unconfirmed_bytes += len(data)
        if self._unconfirmed_bytes >= multiplex.WINDOW_BYTES:
            self._unread.add_consumer(self)

    def credit(self, size_bytes: int) -> None:
        """Reopen the flow-control window by the `size_bytes` that the client has read."""
        self._unconfirmed_bytes = max(self._unconfirmed_bytes - size_bytes, 0)
        if self._unconfirmed_bytes < multiplex.WINDOW_BYTES:
            self._unread.remove_consumer(self)
            self.resume()

    def resume(self) -> None:
        """Tell the producer of this streaming response that the client can take more output."""
        self._stream.resumed()

    def finish(self) -> None:
        """End the stream by sending the call's final frame."""
        self._call.reply(200, b"")

    abort = finish

    def cut(self) -> int:
        """Abort this stream to free its unsent messages, along with other streams that retain them. Return how many."""
        return self._stream.cut()

    def _release(self) -> None:
        self._unread.remove_consumer(self)
        self._multiplexer.stalled.pop(self, None)
