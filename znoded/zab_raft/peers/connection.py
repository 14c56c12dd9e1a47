"""The base protocol for both ends of a peer connection: framing, handshake timeouts and closing.

Output goes through a `Sender`, and waits in a bounded queue while the sender is blocked.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from OpenSSL import SSL
from twisted.internet.address import UNIXAddress
from twisted.internet.interfaces import IDelayedCall
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure

from znoded.jute.frames import FrameSplitter, frame
from znoded.jute.primitives import JuteError
from znoded.net.reactor.interface import Reactor
from znoded.net.sender import sender_for
from znoded.net.socket_options import (
    BULK_READ_BYTES,
    allow_bulk,
    detect_dead_peer,
    fit_reads,
    push,
    retransmit_quickly,
    tcp_socket_of,
)
from znoded.net.wrong_protocol import Spoken, with_first_bytes, wrong_protocol
from znoded.zab_raft.causes import Reason
from znoded.zab_raft.peers.handshake import HANDSHAKE_BYTES_LIMIT, Accepting, Dialling, Mistrusted, Refused, verdict

#: The approximate size of each write when the queue is flushed to the transport.
FLUSH_BYTES = 1 << 20


class SendQueue:
    """A bounded, ordered queue of outgoing frames for one transport. Nothing else may write to that transport.

    At most `limit_bytes` are queued here, and the transport may buffer about as much again.
    """

    def __init__(self, transport: Any, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._waiting: deque[bytes] = deque()
        self._waiting_bytes = 0
        self._closed = False
        self._sender = sender_for(transport, self._flush)

    @property
    def is_gone(self) -> bool:
        return self._closed or self._sender.is_broken

    def send(self, data: bytes) -> bool:
        """Write or queue `data`. Return False, and drop it, if the queue is full or the connection is closed."""
        sender = self._sender
        if self._closed or sender.is_broken:
            return False
        if not sender.blocked:
            sender.send(data)
            return True
        if self._waiting_bytes + len(data) > self.limit_bytes:
            return False
        self._waiting.append(data)
        self._waiting_bytes += len(data)
        return True

    def close(self) -> None:
        """Discard the queued frames and reject further sends."""
        self._closed = True
        self._waiting.clear()
        self._sender.release()

    def finish(self) -> None:
        """Close the connection after all queued frames have been written."""
        if self._waiting and not self._sender.is_broken:
            self._sender.send(b"".join(self._waiting))
        self.close()
        self._sender.finish()

    def _flush(self) -> None:
        """Write queued frames to the transport until it blocks again."""
        sender = self._sender
        while self._waiting and not sender.blocked and not sender.is_broken:
            pieces, size_bytes = [], 0
            while self._waiting and size_bytes < FLUSH_BYTES:
                pieces.append(self._waiting.popleft())
                size_bytes += len(pieces[-1])
            self._waiting_bytes -= size_bytes
            sender.send(b"".join(pieces))


#: The timeout for the first payload on an incoming connection.
HANDSHAKE_TIMEOUT_S = 5.0
#: The timeout for every other handshake step, and for silence on an established connection between members.
SILENCE_S = 10.0
#: A connection is dropped if sent bytes stay unacknowledged this long. After a partition, TCP's own backoff would delay
#: the next retransmission by about as long as the partition lasted.
UNACKNOWLEDGED_MS = 5_000
#: Replaces `UNACKNOWLEDGED_MS` for bulk data. Longer, as the kernel also counts time blocked on a slow reader or relay.
BULK_UNACKNOWLEDGED_MS = 60_000


class PeerConnection(Protocol):
    """The base class for both ends of a peer connection: a handshake, followed by length-prefixed frames.

    A subclass sets `handshake`, and handles its payloads in `handshake_received`. After `open`, payloads go to
    `on_payload`, which may raise JuteError, and `send` writes frames. Protocol violations end in `refuse`. `where` is
    the remote address, for the log. `closing` stays true after the connection has closed.
    """

    transport: Any
    handshake: Accepting | Dialling
    where = "?"
    host = "?"
    first_payload_timeout_s = SILENCE_S
    #: Whether this end sends bulk data, and detects a stalled peer by its own timeout. It gets a longer TCP timeout.
    sends_bulk = False

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._splitter = FrameSplitter(HANDSHAKE_BYTES_LIMIT)
        self._send_queue: SendQueue
        #: Sends an encoded frame. Returns False if the send queue is full or the connection is closed.
        self.send: Callable[[bytes], bool]
        self._timeout: IDelayedCall | None = None
        self._is_open = self._reads_bulk = False
        self._first_bytes = b""
        self.has_tls_error = False
        self.closing = False
        self.received_bytes = 0
        self.last_received_s = 0.0
        self.on_payload: Callable[[bytes], None] = self._handshake_step
        #: Called with the size of every read, even if the read completes no frame.
        self.on_bytes: Callable[[int], None] | None = None

    def connectionMade(self) -> None:
        peer = self.transport.getPeer()
        self.host = str(getattr(peer, "host", peer))
        self.where = f"{self.host}:{peer.port}" if hasattr(peer, "port") else self.host
        _tune(self.transport)
        self._send_queue = SendQueue(self.transport, HANDSHAKE_BYTES_LIMIT)
        self.send = self._send_queue.send
        self._start_timeout(self.first_payload_timeout_s)

    def dataReceived(self, data: bytes) -> None:
        size_bytes = len(data)
        if (size_bytes >= BULK_READ_BYTES) != self._reads_bulk:
            self._reads_bulk = not self._reads_bulk
            fit_reads(self.transport, self._reads_bulk)
        self.received_bytes += size_bytes
        self.last_received_s = self._reactor.seconds()
        if self.on_bytes:
            self.on_bytes(size_bytes)
        if not self._is_open:
            self._first_bytes = with_first_bytes(self._first_bytes, data)
            if why := wrong_protocol(self._first_bytes, Spoken.PEER):
                self.refuse(f"it {why}")
                return
        start = 0
        try:
            while start < size_bytes:
                # Feed handshake bytes one by one: frames that follow in the same read belong to the next splitter.
                end = size_bytes if self._is_open else start + 1
                for payload in self._splitter.feed(data[start:end]):
                    self.on_payload(payload)
                    if self.closing:
                        return
                start = end
        except JuteError as error:
            self.refuse(str(error))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._stop_timeout()
        self._send_queue.close()
        by_other, self.closing = not self.closing, True
        self.has_tls_error = isinstance(reason.value, SSL.Error)
        self.ended(by_other, reason.getErrorMessage())

    # Hooks for subclasses

    def handshake_received(self, payload: bytes) -> None:
        """Process the peer's next handshake message. Raises JuteError, Mistrusted (we reject) or Refused (it does)."""
        raise NotImplementedError

    def refused(self, reason: str) -> None:
        """Called when either end rejects the connection, so that the subclass can log the reason."""

    def ended(self, by_other: bool, why: str) -> None:
        """Called when the connection has closed. `by_other` is True if the peer or the network closed it."""

    # Methods for subclasses and owners

    def open(self, limit_bytes: int, frame_bytes_limit: int, on_payload: Callable[[bytes], None]) -> None:
        """End the handshake phase, and pass all further payloads to `on_payload`.

        `limit_bytes` limits the send queue, and `frame_bytes_limit` the size of an incoming frame.
        """
        self._stop_timeout()
        self._send_queue.limit_bytes = limit_bytes
        self._splitter = FrameSplitter(frame_bytes_limit)
        self.on_payload = on_payload
        self._is_open = True
        allow_bulk(self.transport)
        if self.sends_bulk and (handle := tcp_socket_of(self.transport)):
            detect_dead_peer(handle, BULK_UNACKNOWLEDGED_MS // 1000)

    @property
    def is_gone(self) -> bool:
        """Whether the connection is closed, or a write has failed and `ended` is about to be called."""
        return self.closing or self._send_queue.is_gone

    def push(self) -> None:
        """Flush buffered output to the socket now, without waiting for the reactor."""
        if not self.closing:
            push(self.transport)

    def send_handshake(self, payload: bytes) -> None:
        """Frame and send a handshake payload."""
        self.send(frame(payload))

    def refuse(self, reason: str) -> None:
        """Reject the peer: log `reason` and close the connection."""
        if not self.closing:
            self.refused(reason)
            self.close()

    def close(self) -> None:
        """Abort the connection, discarding unsent data."""
        if not self.closing:
            self.closing = True
            self._send_queue.close()
            self.transport.abortConnection()

    def close_when_sent(self) -> None:
        """Reject further sends, and close the connection once the queued data has been written."""
        if not self.closing:
            self.closing = True
            self._send_queue.finish()

    def _handshake_step(self, payload: bytes) -> None:
        try:
            self.handshake_received(payload)
        except Mistrusted as error:
            self.send_handshake(verdict(error.reason))
            self.refused(error.reason)
            self.close_when_sent()
        except Refused as error:
            self.refused(Reason(f"the peer reports: {error}", error.cause))
            self.close()
        if not self._is_open and not self.closing:
            self._start_timeout(SILENCE_S)

    def _start_timeout(self, timeout_s: float) -> None:
        self._stop_timeout()
        self._timeout = self._reactor.callLater(timeout_s, self._timed_out, timeout_s)

    def _timed_out(self, timeout_s: float) -> None:
        self.refuse(f"no handshake within {timeout_s:g} s")
        self.transport.abortConnection()  # a graceful close may be stuck on a peer that does not read

    def _stop_timeout(self) -> None:
        if self._timeout is not None and self._timeout.active():
            self._timeout.cancel()


def _tune(transport: Any) -> None:
    """Set the socket options: TCP_NODELAY, fast retransmission and dead peer detection."""
    if hasattr(transport, "setTcpNoDelay") and not isinstance(transport.getPeer(), UNIXAddress):
        with suppress(OSError):  # macOS refuses options for a connection that was reset
            transport.setTcpNoDelay(True)
    if handle := tcp_socket_of(transport):
        retransmit_quickly(handle)
        detect_dead_peer(handle, UNACKNOWLEDGED_MS // 1000)
