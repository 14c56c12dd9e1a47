"""A session of the member's own, without a socket, in which it writes for those who have no connection: the HTTP API.

It is a connection like a client's, over a transport in memory. So everything that holds for clients holds for it, and
nothing of it had to be written again: the handshake, the order of writes, the limits, the forwarding to the leader, the
end when the member is cut off or its state replaced. The way of a socket's bytes does not know of it.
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


#: Replies are parsed up to this size, which none of a TXN of a frame's size gets near.
REPLY_BYTES = 1 << 30


class LocalTransport:
    """The transport of a connection without a socket.

    What the member says is heard in the reactor's next turn, not in the midst of it.
    """

    def __init__(
        self,
        reactor: Reactor,
        received: Callable[[bytes], None],
        lost: Callable[[], None],
        resumed: Callable[[], None],
    ) -> None:
        """`received` takes the payload of a frame; `lost` is called once, `resumed` when `is_taking` is true again."""
        self._reactor = reactor
        self._frame_received = received
        self._lost = lost
        self._resumed = resumed
        self._frames = FrameSplitter(REPLY_BYTES)
        self._to_hear: list[bytes] = []
        self._is_closing = False
        self.connection: ClientConnection | None = None
        self.is_taking = True

    def connect(self, connection: ClientConnection) -> None:
        """Be the transport of `connection`."""
        self.connection = connection
        connection.makeConnection(self)  # type: ignore[no-untyped-call]

    def send(self, data: bytes) -> None:
        """What the member receives, at once."""
        if self.connection is not None and not self._is_closing:
            self.connection.dataReceived(data)

    def _hear(self) -> None:
        data, self._to_hear = b"".join(self._to_hear), []
        for payload in self._frames.feed(data):
            self._frame_received(payload)

    def _end(self) -> None:
        connection, self.connection = self.connection, None
        if connection is not None:
            connection.connectionLost()
            self._lost()

    # ---- what a connection asks of its transport

    def getPeer(self) -> Any:
        """It comes from nowhere: the connection takes this for the own machine."""
        return None

    def write(self, data: bytes) -> None:
        """What the member says."""
        if not self._to_hear:
            self._reactor.callLater(0, self._hear)
        self._to_hear.append(data)

    def loseConnection(self) -> None:
        """Close, behind what was written."""
        if not self._is_closing:
            self._is_closing = True
            self._reactor.callLater(0, self._end)

    abortConnection = loseConnection

    def pauseProducing(self) -> None:
        """The member takes no more for now."""
        self.is_taking = False

    def resumeProducing(self) -> None:
        """The member goes on."""
        self.is_taking = True
        self._reactor.callLater(0, self._resumed)

    def registerProducer(self, producer: Any, streaming: bool) -> None:
        """Nothing written here ever has to wait."""

    def unregisterProducer(self) -> None:
        """The same."""


TICK_S = 0.5
#: What waits to be written for all together, at most; of the rest each is told to come back later.
WAITING_WRITES = 10_000
WAITING_BYTES = 64 * 1024 * 1024


class Busy(Exception):
    """More is waiting to be written than may be."""


class OutcomeUnknown(Exception):
    """The write may have taken effect, or may yet, or never will."""


class NotWritten(Exception):
    """The write did not take effect, since there is no leader."""


class Written(NamedTuple):
    """A reply: the error code, the record if there is none, and the zxid of the write."""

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
    """A connection of the member to itself. It alone may send TXN."""

    __slots__ = ()
    is_own = True

    def __init__(self, server: Host) -> None:
        super().__init__(server)
        self.writes = WRITES | {TXN}


class LocalSession:
    """Writes in one session after another, each as long as the member keeps it open."""

    def __init__(
        self, state: ServerState, availability: Availability, server: Host, reactor: Reactor, patience_ms: int
    ) -> None:
        """`patience_ms`: how long a write may take before whoever asked for it is told that nobody knows."""
        self._state = state
        self._availability = availability
        self._server = server
        self._reactor = reactor
        self._patience_ms = patience_ms
        self._transport: LocalTransport | None = None
        self._is_open = False
        self._waiting: deque[_Write] = deque()
        self._waiting_bytes = 0
        self._sent: deque[_Write] = deque()
        self._timer = Periodic(reactor, self._tick)

    def start(self) -> None:
        """Open a session as soon as the member lets clients in."""
        self._timer.start(TICK_S)

    def stop(self) -> None:
        """Write nothing any more."""
        self._timer.stop()
        if self._transport is not None:
            self._transport.loseConnection()

    def write(self, record: bytes, identities: bytes, op: int = TXN) -> Deferred[Written]:
        """Have a TXN, or another write, applied for who has these identities, encoded.

        Raises Busy; fails with NotWritten or OutcomeUnknown.
        """
        if len(self._waiting) >= WAITING_WRITES or self._waiting_bytes + len(record) > WAITING_BYTES:
            raise Busy(f"{len(self._waiting)} writes of {self._waiting_bytes} bytes are already pending")
        done: Deferred[Written] = Deferred()
        deadline_ms = self._state.monotonic_ms() + self._patience_ms
        self._waiting.append(_Write(record, identities, op, deadline_ms, done))
        self._waiting_bytes += len(record)
        self._send()
        return done

    # ---- the connection

    def _tick(self) -> None:
        """Open it again if it is closed, keep it alive if not, and let nobody wait for too long."""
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
        if self._availability.turns_clients_away or not self._availability.serving:
            return
        self._transport = LocalTransport(self._reactor, self._received, self._lost, self._send)
        connection = LocalConnection(self._server)
        self._transport.connect(connection)
        request = ConnectRequest(0, 0, self._state.config.session_timeout_max_ms, 0, bytes(16), False)
        self._transport.send(frame(request.encode()))

    def _received(self, payload: bytes) -> None:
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
        """Send what waits, while the connection takes it. Each is served at once, with its own identities."""
        while self._waiting and self._is_open and self._transport is not None and self._transport.is_taking:
            write = self._take()
            self._sent.append(write)
            assert self._transport.connection is not None
            self._transport.connection.identities_record = write.identities
            self._transport.send(REQUEST.pack(REQUEST_HEADER_BYTES + len(write.record), 1, write.op) + write.record)
