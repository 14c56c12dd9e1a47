"""The way out of a connection: send at once, queue what the peer is too slow for, and say when it is.

With nothing queued the bytes go straight to the socket, encrypted if the connection has TLS. Twisted's own path arms
and disarms the poller for each reply, which costs more than the reply itself. The transport queues what is left over.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from twisted.internet.interfaces import IPullProducer, IPushProducer
from twisted.internet.tcp import Connection as TcpConnection
from zope.interface import implementer

from znoded.net.tls.transport import TlsTransport

#: How much `send_part` takes at a time where it has to be copied.
PART_BYTES = 64 * 1024


class Sender:
    """Writes to one transport. `blocked` is true while the peer has not taken what was written before.

    `is_broken` is true once a write has failed, or the transport has told the sender that the connection is gone.
    """

    __slots__ = ("_resumed", "_transport", "blocked", "is_broken")

    def __init__(self, transport: Any, resumed: Callable[[], None]) -> None:
        """`resumed` is called each time the sender stops being blocked."""
        self._transport = transport
        self._resumed = resumed
        self.blocked = self.is_broken = False

    def send(self, data: bytes) -> None:
        """Write `data`, which must not be empty. Never raises: a broken connection is reported by the transport."""
        raise NotImplementedError

    def send_part(self, data: bytes, start: int) -> int:
        """Write as much of `data` from `start` on as there is room for: how much that was. It may be blocked then.

        So what many are sent is kept once, by who sends it, and not once for each who is slow.
        """
        if self.blocked:
            return 0
        part = data[start : start + PART_BYTES]
        self.send(part)
        return len(part)

    @property
    def position(self) -> tuple[int, int]:
        """While it is blocked, this changes whenever the socket takes more."""
        tcp = getattr(self._transport, "transport", self._transport)
        return (tcp.offset, len(tcp.dataBuffer)) if isinstance(tcp, TcpConnection) else (0, 0)

    def follow(self) -> None:
        """Something was written past this sender: what it sends comes behind that."""

    def finish(self) -> None:
        """Close the connection once all that was written has left."""
        raise NotImplementedError

    def let_go(self) -> None:
        """The connection is gone: `resumed` is forgotten, so that its owner need not wait for the garbage collector."""
        self._resumed = _nothing


@implementer(IPullProducer)
class DirectSender(Sender):
    """Straight to the socket. As a pull producer it learns when the transport's own queue is empty again."""

    __slots__ = ("_arming", "_encrypt", "_socket_send", "_tls")

    def __init__(self, transport: Any, resumed: Callable[[], None], tls: TlsTransport | None = None) -> None:
        """`transport` has the socket, and `tls` is on top of it."""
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
        """`send` each output by the sender at the same place. No sender may be blocked, or be there twice.

        As little as possible is done between two sends: each system call leaves the processor's caches cold.
        """
        for sender, data in zip(senders, outputs, strict=True):
            if sender._encrypt is not None:
                data = sender._encrypt(data)
            try:
                sent = sender._socket_send(data)
            except OSError:
                sent = 0  # `send` meets it again, and knows what to do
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

    def follow(self) -> None:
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
    """For transports without a socket of their own: all goes through them, and they say when they are full."""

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
    """The quickest sender that `transport` allows."""
    if isinstance(transport, TcpConnection) and not transport.TLS:
        return DirectSender(transport, resumed)
    if isinstance(transport, TlsTransport) and isinstance(transport.transport, TcpConnection):
        return DirectSender(transport.transport, resumed, transport)
    return QueuedSender(transport, resumed)
