"""Passes open sockets from one process to another."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable, Sequence

from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from znoded.net.reactor.interface import Reactor

#: The limits for one datagram.
MAX_SOCKETS = 32
MAX_TEXT_BYTES = 2048
#: The maximum number of datagrams read per reactor iteration.
MAX_READS = 16

Receiver = Callable[[str, list[socket.socket]], None]


@implementer(IReadDescriptor)
class Mailbox:
    """One end of a socket pair that passes open sockets between processes, in labelled datagrams.

    Each datagram is received exactly once, even if two processes hold the receiving end. A sender that keeps both ends
    can therefore reclaim the sockets that the receiver has not read.
    """

    def __init__(self, end: socket.socket) -> None:
        end.setblocking(False)
        self._end = end
        self._reactor: Reactor | None = None
        self._on_receive: Receiver

    @classmethod
    def pair(cls) -> tuple[Mailbox, Mailbox]:
        """Create two connected mailboxes. Raises OSError."""
        one, other = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM)
        return cls(one), cls(other)

    def send(self, label: str, sockets: Sequence[socket.socket]) -> bool:
        """Send the sockets and close the local copies. On failure, such as a full queue, keep them and return False."""
        text = json.dumps([time.monotonic(), label]).encode()
        try:
            socket.send_fds(self._end, [text], [each.fileno() for each in sockets])
        except OSError:
            return False
        for each in sockets:
            each.close()
        return True

    def receive(self) -> tuple[str, list[socket.socket]] | None:
        """Return the next (label, sockets), or None. Sockets are lost if this process is out of file descriptors."""
        try:
            text, descriptors, _flags, _address = socket.recv_fds(self._end, MAX_TEXT_BYTES, MAX_SOCKETS)
        except OSError:
            return None
        return json.loads(text)[1], [socket.socket(fileno=descriptor) for descriptor in descriptors]

    def oldest_age_s(self) -> float | None:
        """How long the oldest datagram has waited; None if there is none."""
        try:
            text = self._end.recv(MAX_TEXT_BYTES, socket.MSG_PEEK)
        except OSError:
            return None
        return float(time.monotonic() - json.loads(text)[0])

    def start_reading(self, reactor: Reactor, on_receive: Receiver) -> None:
        """Start reading, and call `on_receive(label, sockets)` for each batch that the other end passed to `send`."""
        self._reactor, self._on_receive = reactor, on_receive
        reactor.addReader(self)

    def stop_reading(self) -> None:
        if self._reactor is not None:
            self._reactor.removeReader(self)
            self._reactor = None

    def close(self) -> None:
        self.stop_reading()
        self._end.close()

    def fileno(self) -> int:
        return self._end.fileno()

    def doRead(self) -> None:
        for _ in range(MAX_READS):
            if (datagram := self.receive()) is None:
                return
            self._on_receive(*datagram)

    def connectionLost(self, reason: Failure) -> None:
        """Do nothing. The reactor calls this when it shuts down."""

    def logPrefix(self) -> str:
        return "mailbox"
