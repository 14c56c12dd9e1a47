"""An internal session, without a socket, through which the server makes the HTTP API's writes.

It uses an ordinary client connection over an in-memory transport. So it shares the clients' code and rules: the
handshake, write order, limits, forwarding to the leader, and disconnection when the member is cut off or its state is
replaced. The code that handles sockets needs no special case for it.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import TYPE_CHECKING, Any, NamedTuple

from twisted.internet.defer import Deferred

from znoded.jute.frames import FrameSplitter, frame
from znoded.jute.ops import PING_XID, Op
from znoded.jute.primitives import Reader
from znoded.jute.records import ConnectRequest, ConnectResponse
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.server.availability import Availability
from znoded.server.connection import WRITES, ClientConnection, Host
from znoded.server.requests.pipeline import REQUEST
from znoded.server.requests.write_batch import REQUEST_HEADER_BYTES
from znoded.server.state import ServerState
from znoded.tree.commands import TXN

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection


#: The maximum size of a reply frame, far above the reply to any TXN that fits in a request frame.
MAX_REPLY_BYTES = 1 << 30


class LocalTransport:
    """An in-memory transport for the server's connection to itself.

    The server's output is delivered in the next reactor iteration, never re-entrantly.
    """

    def __init__(
        self,
        reactor: Reactor,
        received: Callable[[bytes], None],
        lost: Callable[[], None],
        resumed: Callable[[], None],
    ) -> None:
        """Store the callbacks: `received` for each frame's payload, `lost` once at close, `resumed` after a pause."""
        self._reactor = reactor
        self._frame_received = received
        self._lost = lost
        self._resumed = resumed
        self._frames = FrameSplitter(MAX_REPLY_BYTES)
        self._output: list[bytes] = []
        self._is_closing = False
        self.connection: ClientConnection | None = None
        self.accepts_input = True

    def connect(self, connection: ClientConnection) -> None:
        self.connection = connection
        connection.makeConnection(self)  # type: ignore[no-untyped-call]

    def send(self, data: bytes) -> None:
        """Pass `data` to the server synchronously, as if a client had sent it."""
        if self.connection is not None and not self._is_closing:
            self.connection.dataReceived(data)

    def _deliver_output(self) -> None:
        data, self._output = b"".join(self._output), []
        for payload in self._frames.feed(data):
            self._frame_received(payload)

    def _end(self) -> None:
        connection, self.connection = self.connection, None
        if connection is not None:
            connection.connectionLost()
            self._lost()

    # ---- Twisted's transport interface

    def getPeer(self) -> Any:
        """Return None for the peer's address, which the connection treats as localhost."""
        return None

    def write(self, data: bytes) -> None:
        """Buffer the server's output, for delivery in the next reactor iteration."""
        if not self._output:
            self._reactor.callLater(0, self._deliver_output)
        self._output.append(data)

    def loseConnection(self) -> None:
        """Close the connection after the buffered output is delivered."""
        if not self._is_closing:
            self._is_closing = True
            self._reactor.callLater(0, self._end)

    abortConnection = loseConnection

    def pauseProducing(self) -> None:
        self.accepts_input = False

    def resumeProducing(self) -> None:
        self.accepts_input = True
        self._reactor.callLater(0, self._resumed)

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        """Do nothing: this transport never blocks, so it never pauses a producer."""

    def unregisterProducer(self) -> None:
        """Do nothing, since producers are never registered."""


TICK_S = 0.5
#: Limits on the queue of unsent writes. Further writes raise `Busy`.
MAX_WAITING_WRITES = 10_000
MAX_WAITING_BYTES = 64 * 1024 * 1024


class Busy(Exception):
    """The queue of unsent writes is full."""


class OutcomeUnknown(Exception):
    """The write was sent but got no reply, so it may or may not take effect."""


class NotWritten(Exception):
    """The write timed out before it was sent, as when there is no leader. It will not take effect."""


class Written(NamedTuple):
    """The result of a write: its error code, its reply record on success, and its zxid."""

    error: int
    body: bytes
    zxid: int


class _Write(NamedTuple):
    record: bytes
    identities: bytes
    op: int
    deadline_ms: int
    done: Deferred[Written]


class LocalConnection(ClientConnection):
    """The server's in-memory connection to itself. Only this connection may send TXN, the HTTP API's transaction."""

    __slots__ = ()
    is_own = True

    def __init__(self, server: Host) -> None:
        super().__init__(server)
        self.writes = WRITES | {TXN}


class LocalSession:
    """Submits writes through an internal session, and opens a new session whenever the server closes the connection."""

    def __init__(
        self, state: ServerState, availability: Availability, server: Host, reactor: Reactor, timeout_ms: int
    ) -> None:
        """Create an unconnected session. A write fails if it has no reply within `timeout_ms`."""
        self._state = state
        self._availability = availability
        self._server = server
        self._reactor = reactor
        self._timeout_ms = timeout_ms
        self._transport: LocalTransport | None = None
        self._is_open = False
        self._waiting: deque[_Write] = deque()
        self._waiting_bytes = 0
        self._sent: deque[_Write] = deque()
        self._timer = Periodic(reactor, self._tick)

    def start(self) -> None:
        """Open the server's internal session as soon as it accepts clients, and keep that session open."""
        self._timer.start(TICK_S)

    def stop(self) -> None:
        """Close the internal session's connection, and stop reconnecting."""
        self._timer.stop()
        if self._transport is not None:
            self._transport.loseConnection()

    def write(self, record: bytes, identities: bytes, op: int = TXN) -> Deferred[Written]:
        """Submit a write, by default a transaction, on behalf of a client with these encoded identities.

        Raises Busy if the queue is full. The Deferred can fail with NotWritten or OutcomeUnknown.
        """
        if len(self._waiting) >= MAX_WAITING_WRITES or self._waiting_bytes + len(record) > MAX_WAITING_BYTES:
            raise Busy(f"{len(self._waiting)} writes of {self._waiting_bytes} bytes are already pending")
        done: Deferred[Written] = Deferred()
        deadline_ms = self._state.monotonic_ms() + self._timeout_ms
        self._waiting.append(_Write(record, identities, op, deadline_ms, done))
        self._waiting_bytes += len(record)
        self._send()
        return done

    # ---- the connection

    def _tick(self) -> None:
        """Reconnect if the connection is closed, ping if it is open, and fail the writes that have timed out."""
        if self._transport is None:
            self._connect()
        elif self._is_open:
            self._transport.send(REQUEST.pack(REQUEST_HEADER_BYTES, PING_XID, Op.PING))
        now_ms = self._state.monotonic_ms()
        while self._waiting and self._waiting[0].deadline_ms <= now_ms:
            overdue = self._take()
            overdue.done.errback(NotWritten())
        for sent in list(self._sent):
            if sent.deadline_ms <= now_ms and not sent.done.called:
                sent.done.errback(OutcomeUnknown())

    def _connect(self) -> None:
        if self._availability.rejects_clients or not self._availability.serving:
            return
        self._transport = LocalTransport(self._reactor, self._on_frame, self._lost, self._send)
        connection = LocalConnection(self._server)
        self._transport.connect(connection)
        request = ConnectRequest(0, 0, self._state.config.session_timeout_max_ms, 0, bytes(16), False)
        self._transport.send(frame(request.encode()))

    def _on_frame(self, payload: bytes) -> None:
        if not self._is_open:
            self._is_open = ConnectResponse.decode(Reader(payload)).session_id != 0
            self._send()
            return
        reader = Reader(payload)
        xid, zxid, error = reader.int(), reader.long(), reader.int()
        if xid == PING_XID:
            return
        sent = self._sent.popleft()
        if not sent.done.called:
            sent.done.callback(Written(error, payload[reader.position :], zxid))
        self._send()

    def _lost(self) -> None:
        self._transport = None
        self._is_open = False
        sent, self._sent = self._sent, deque()
        for write in sent:
            if not write.done.called:
                write.done.errback(OutcomeUnknown())

    def _take(self) -> _Write:
        write = self._waiting.popleft()
        self._waiting_bytes -= len(write.record)
        return write

    def _send(self) -> None:
        """Pass queued writes to the server, each with its HTTP client's identities, until it applies backpressure."""
        while self._waiting and self._is_open and self._transport is not None and self._transport.accepts_input:
            write = self._take()
            self._sent.append(write)
            assert self._transport.connection is not None
            self._transport.connection.identities_record = write.identities
            self._transport.send(REQUEST.pack(REQUEST_HEADER_BYTES + len(write.record), 1, write.op) + write.record)
