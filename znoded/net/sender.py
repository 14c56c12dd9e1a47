"""Writes to a connection without delay, buffers the output for a slow peer, and reports backpressure.

If nothing is buffered, data goes straight to the socket, encrypted if the connection has TLS. Twisted's own path arms
and disarms the poller for each reply, which costs more than the reply itself. The transport buffers the unsent rest.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from twisted.internet.interfaces import IPullProducer, IPushProducer
from twisted.internet.tcp import Connection as TcpConnection
from zope.interface import implementer

from znoded.net.tls.transport import TlsTransport

#: The chunk size of `send_part` when the data has to be copied.
PART_BYTES = 64 * 1024


class Sender:
    """Writes to one transport. `blocked` is true while earlier output is still waiting for the peer to read.

    `is_broken` is true once a write has failed, or the transport has reported that the connection is lost.
    """

    __slots__ = ("_resumed", "_transport", "blocked", "is_broken")

    def __init__(self, transport: Any, resumed: Callable[[], None]) -> None:
        """Create a sender that calls `resumed` each time it becomes unblocked."""
        self._transport = transport
        self._resumed = resumed
        self.blocked = self.is_broken = False

    def send(self, data: bytes) -> None:
        """Write `data`, which must not be empty. Never raises: a broken connection is reported by the transport."""
        raise NotImplementedError

    def send_part(self, data: bytes, start: int) -> int:
        """Write as much of `data[start:]` as fits, and return the byte count. The sender may be `blocked` afterwards.

        The caller keeps the rest, so data for many peers is stored once and not copied for each slow peer.
        """
        if self.blocked:
            return 0
        part = data[start : start + PART_BYTES]
        self.send(part)
        return len(part)

    @property
    def position(self) -> tuple[int, int]:
        """An opaque progress marker. While the sender is blocked, it changes whenever the socket accepts more data."""
        tcp = getattr(self._transport, "transport", self._transport)
        return (tcp.offset, len(tcp.dataBuffer)) if isinstance(tcp, TcpConnection) else (0, 0)

    def wait_for_drain(self) -> None:
        """Delay further output until data written directly to the transport has been sent, to keep the order."""

    def finish(self) -> None:
        """Close the connection once all output has been sent."""
        raise NotImplementedError

    def release(self) -> None:
        """Drop the `resumed` callback after a disconnect, so that its owner is freed without a garbage collection."""
        self._resumed = _nothing


@implementer(IPullProducer)
class DirectSender(Sender):
    """A sender that writes straight to the socket. As a pull producer, it learns when the transport's buffer drains."""

    __slots__ = ("_arming", "_encrypt", "_socket_send", "_tls")

    def __init__(self, transport: Any, resumed: Callable[[], None], tls: TlsTransport | None = None) -> None:
        """Write directly to the socket of the TCP `transport`. `tls` is the TLS layer on top of it, if any."""
        super().__init__(transport, resumed)
        self._socket_send = transport.getHandle().send
        self._arming = False
        self._tls = tls
        self._encrypt = None if tls is None else tls.send_through(partial(self.send, is_encrypted=True))

    def send(self, data: bytes, is_encrypted: bool = False) -> None:
        if self._encrypt is not None and not is_encrypted:
            data = self._encrypt(data)
        if self.blocked:
            self._transport.write(data)
            return
        try:
            sent = self._socket_send(data)
        except (BlockingIOError, InterruptedError):
            sent = 0
        except OSError:
            self.is_broken = True
            self._transport.abortConnection()
            return
        if sent < len(data):
            self._queue(data[sent:])

    @staticmethod
    def send_each(senders: Sequence[DirectSender], outputs: Sequence[bytes]) -> None:
        """Send `outputs[i]` through `senders[i]`. No sender may be blocked or appear twice.

        As little as possible is done between two sends, because each system call leaves the CPU caches cold.
        """
        for sender, data in zip(senders, outputs, strict=True):
            if sender._encrypt is not None:
                data = sender._encrypt(data)
            try:
                sent = sender._socket_send(data)
            except OSError:
                sent = 0  # `send` below hits the same error and handles it
            if sent < len(data):
                sender.send(data[sent:], is_encrypted=True)

    def send_part(self, data: bytes, start: int) -> int:
        if self.blocked or self._tls is not None:
            return super().send_part(data, start)
        sent = 0
        try:
            sent = self._socket_send(memoryview(data)[start:] if start else data)
        except (BlockingIOError, InterruptedError):
            pass
        except OSError:
            self.is_broken = True
            self._transport.abortConnection()
            self.blocked = True
            return 0
        if start + sent < len(data):
            self._queue(b"")
            self._transport.startWriting()
        return sent

    def wait_for_drain(self) -> None:
        if not self.blocked:
            self._queue(b"")

    def _queue(self, rest: bytes) -> None:
        self.blocked = True
        self._transport.write(rest)
        # Registering a pull producer asks it for data at once; only the later calls mean that the queue is empty.
        self._arming = True
        self._transport.registerProducer(self, False)
        self._arming = False

    def resumeProducing(self) -> None:
        if self._arming:
            return
        self._transport.unregisterProducer()
        self.blocked = False
        self._resumed()

    def stopProducing(self) -> None:
        self.is_broken = True

    def finish(self) -> None:
        if self.blocked:
            self._transport.unregisterProducer()
        (self._tls or self._transport).loseConnection()


@implementer(IPushProducer)
class QueuedSender(Sender):
    """A sender for transports without their own socket. It uses `transport.write` and the transport's flow control."""

    __slots__ = ()

    def __init__(self, transport: Any, resumed: Callable[[], None]) -> None:
        super().__init__(transport, resumed)
        transport.registerProducer(self, True)

    def send(self, data: bytes) -> None:
        self._transport.write(data)

    def pauseProducing(self) -> None:
        self.blocked = True

    def resumeProducing(self) -> None:
        self.blocked = False
        self._resumed()

    def stopProducing(self) -> None:
        self.blocked = self.is_broken = True

    def finish(self) -> None:
        self._transport.unregisterProducer()
        self._transport.loseConnection()


def _nothing() -> None:
    pass


def sender_for(transport: Any, resumed: Callable[[], None]) -> Sender:
    """Return the fastest `Sender` (output writer) for `transport`. It calls `resumed` when blocked output drains."""
    if isinstance(transport, TcpConnection) and not transport.TLS:
        return DirectSender(transport, resumed)
    if isinstance(transport, TlsTransport) and isinstance(transport.transport, TcpConnection):
        return DirectSender(transport.transport, resumed, transport)
    return QueuedSender(transport, resumed)
