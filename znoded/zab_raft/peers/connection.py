"""What both ends of a connection between members have in common: payloads in, payloads out, and an end.

Output goes through a `Sender`, with a bounded queue for the time that it is blocked.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from OpenSSL import SSL
from twisted.internet.address import UNIXAddress
from twisted.internet.protocol import Protocol as TwistedProtocol
from twisted.internet.protocol import connectionDone
from twisted.python.failure import Failure

from znoded.jute.frames import FrameSplitter, frame
from znoded.jute.primitives import JuteError
from znoded.net.reactor.interface import Reactor
from znoded.net.sender import sender_for
from znoded.net.socket_options import allow_bulk, detect_dead_peer, fit_reads, push, retransmit_quickly, tcp_socket_of
from znoded.net.wrong_protocol import Spoken, with_first_bytes, wrong_protocol
from znoded.zab_raft.peers.handshake import HANDSHAKE_BYTES_LIMIT, Mistrusted, Refused, verdict

#: About so much is handed to the transport at once when it has room again.
FLUSH_BYTES = 1 << 20


class Outlet:
    """Writes whole frames in order; at most `limit_bytes` wait here, beside about as much in the transport.

    Nothing else may write to the transport.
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
        """Write `data`; false, and nothing done, if there is no room for it, or the connection is gone."""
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
        """The connection is gone."""
        self._closed = True
        self._waiting.clear()
        self._sender.let_go()

    def finish(self) -> None:
        """Close the connection when all that was sent has left."""
        if self._waiting and not self._sender.is_broken:
            self._sender.send(b"".join(self._waiting))
        self.close()
        self._sender.finish()

    def _flush(self) -> None:
        """The transport has room: hand over what waits, until it has none."""
        sender = self._sender
        while self._waiting and not sender.blocked and not sender.is_broken:
            pieces, size_bytes = [], 0
            while self._waiting and size_bytes < FLUSH_BYTES:
                pieces.append(self._waiting.popleft())
                size_bytes += len(pieces[-1])
            self._waiting_bytes -= size_bytes
            sender.send(b"".join(pieces))


#: For a stranger's first payload.
HANDSHAKE_TIMEOUT_S = 5.0
#: For each other step of a handshake, and for any sign of life on a link between members.
SILENCE_S = 10.0
#: A connection whose bytes are not acknowledged for so long is given up: after a cut, TCP itself would try again only
#: after as long as the cut had lasted.
UNACKNOWLEDGED_MS = 5_000
#: The same for bulk data. The kernel also counts the time in which a slow reader, such as a relay, has no room.
BULK_UNACKNOWLEDGED_MS = 60_000


class DelayedCall(Protocol):
    """The part of Twisted's IDelayedCall that is used."""

    def active(self) -> bool: ...

    def cancel(self) -> None: ...


class PeerConnection(TwistedProtocol):
    """One end of a connection. `where` is the other end's address for the log; `closing` also once it is closed.

    A subclass takes each payload of the handshake in `shake`, and ends it with `open`: from then on payloads go to
    `on_payload`, and `send` writes. `on_payload` may raise JuteError. Whatever breaks the rules is given to `refuse`.
    """

    where = "?"
    host = "?"
    first_payload_timeout_s = SILENCE_S
    #: Whether this end sends much, and has a timeout of its own for a peer that takes nothing.
    sends_bulk = False

    def __init__(self, reactor: Reactor) -> None:
        self._reactor = reactor
        self._splitter = FrameSplitter(HANDSHAKE_BYTES_LIMIT)
        self._outlet: Outlet
        self._timeout: DelayedCall | None = None
        self._is_open = False
        self._first_bytes = b""
        self.has_tls_error = False
        self.closing = False
        self.received_bytes = 0
        self.heard_s = 0.0
        self.on_payload: Callable[[bytes], None] = self._shake
        #: Told the size of whatever arrives, also of a part of a frame.
        self.on_bytes: Callable[[int], None] | None = None

    def connectionMade(self) -> None:
        assert self.transport is not None
        peer: Any = self.transport.getPeer()
        self.host = str(getattr(peer, "host", peer))
        self.where = f"{self.host}:{peer.port}" if hasattr(peer, "port") else self.host
        _tune(self.transport)
        self._outlet = Outlet(self.transport, HANDSHAKE_BYTES_LIMIT)
        self._start_timeout(self.first_payload_timeout_s)

    def dataReceived(self, data: bytes) -> None:
        fit_reads(self.transport, len(data))
        self.received_bytes += len(data)
        self.heard_s = self._reactor.seconds()
        if self.on_bytes:
            self.on_bytes(len(data))
        if not self._is_open:
            self._first_bytes = with_first_bytes(self._first_bytes, data)
            if why := wrong_protocol(self._first_bytes, Spoken.PEER):
                self.refuse(f"it {why}")
                return
        start = 0
        try:
            while start < len(data):
                # Byte by byte in the handshake: what follows it, perhaps in the same read, is for another splitter.
                end = len(data) if self._is_open else start + 1
                for payload in self._splitter.feed(data[start:end]):
                    self.on_payload(payload)
                    if self.closing:
                        return
                start = end
        except JuteError as error:
            self.refuse(str(error))

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        self._stop_timeout()
        self._outlet.close()
        by_other, self.closing = not self.closing, True
        self.has_tls_error = isinstance(reason.value, SSL.Error)
        self.ended(by_other, reason.getErrorMessage())

    # What a subclass does

    def shake(self, payload: bytes) -> None:
        """A payload of the handshake. Raises JuteError, Mistrusted or Refused."""
        raise NotImplementedError

    def refused(self, reason: str) -> None:
        """This connection is closed for a reason that is to be logged."""

    def ended(self, by_other: bool, why: str) -> None:
        """It is closed, for a reason that the transport gives; by the other end or by the network, or by this end."""

    # What it does for them

    def open(self, limit_bytes: int, frame_bytes_limit: int, on_payload: Callable[[bytes], None]) -> None:
        """The handshake is done: payloads up to that size go to `on_payload`, up to `limit_bytes` wait to be sent."""
        self._stop_timeout()
        self._outlet.limit_bytes = limit_bytes
        self._splitter = FrameSplitter(frame_bytes_limit)
        self.on_payload = on_payload
        self._is_open = True
        allow_bulk(self.transport)
        if self.sends_bulk and (handle := tcp_socket_of(self.transport)):
            detect_dead_peer(handle, BULK_UNACKNOWLEDGED_MS // 1000)

    def send(self, frame: bytes) -> bool:
        """Send a whole frame; false if there is no room, or it is closed."""
        return not self.closing and self._outlet.send(frame)

    @property
    def is_gone(self) -> bool:
        """It is closed, or a write has failed and `ended` is about to be called."""
        return self.closing or self._outlet.is_gone

    def push(self) -> None:
        """Send what is buffered now, without waiting for the reactor."""
        if not self.closing:
            push(self._transport)

    def say(self, payload: bytes) -> None:
        """Send a payload of the handshake."""
        self._outlet.send(frame(payload))

    def refuse(self, reason: str) -> None:
        """Have a reason logged, and close."""
        if not self.closing:
            self.refused(reason)
            self.close()

    def close(self) -> None:
        """Close at once; what was not sent is lost."""
        if not self.closing:
            self.closing = True
            self._outlet.close()
            self._transport.abortConnection()

    def close_when_sent(self) -> None:
        """Take nothing more, and close when everything has left."""
        if not self.closing:
            self.closing = True
            self._outlet.finish()

    @property
    def _transport(self) -> Any:
        return self.transport

    def _shake(self, payload: bytes) -> None:
        try:
            self.shake(payload)
        except Mistrusted as error:
            self.say(verdict(str(error)))
            self.refused(str(error))
            self.close_when_sent()
        except Refused as error:
            self.refused(f"the peer reports: {error}")
            self.close()
        if not self._is_open and not self.closing:
            self._start_timeout(SILENCE_S)

    def _start_timeout(self, timeout_s: float) -> None:
        self._stop_timeout()
        self._timeout = self._reactor.callLater(timeout_s, self._timed_out, timeout_s)

    def _timed_out(self, timeout_s: float) -> None:
        self.refuse(f"no handshake within {timeout_s:g} s")
        self._transport.abortConnection()  # also if it was being closed, and the other end does not read

    def _stop_timeout(self) -> None:
        if self._timeout is not None and self._timeout.active():
            self._timeout.cancel()


def _tune(transport: Any) -> None:
    """Small frames leave at once, lost packets are soon sent again, and a connection that is dead is noticed."""
    if hasattr(transport, "setTcpNoDelay") and not isinstance(transport.getPeer(), UNIXAddress):
        with suppress(OSError):  # macOS refuses options for a connection that was reset
            transport.setTcpNoDelay(True)
    if handle := tcp_socket_of(transport):
        retransmit_quickly(handle)
        detect_dead_peer(handle, UNACKNOWLEDGED_MS // 1000)
