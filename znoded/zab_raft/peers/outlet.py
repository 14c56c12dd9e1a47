"""The way out of a connection between members: a `Sender`, with a bounded queue for the time that it is blocked."""

from __future__ import annotations

from collections import deque
from typing import Any

from znoded.net.sender import sender_for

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
