"""Limits the total output that is buffered for slow clients (`limits.unread_bytes`).

At the limit, reads with large replies wait, and the clients that hold the memory without reading are disconnected.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass

from znoded.net.reactor.interface import Reactor
from znoded.server.connection import ClientConnection
from znoded.server.limiter import Limiter
from znoded.server.state import ServerState

CHECK_S = 0.5
#: At the limit, a client is dropped after this many checks without progress. One is too few: the server may have
#: lagged.
MAX_IDLE_CHECKS = 2
#: At the limit, a client has this many checks to read all of its output.
MAX_CHECKS = 20
#: Replies that cannot be deferred, such as those between two writes, may raise the total to this multiple of the limit.
MAX_EXCESS = 1.5


@dataclass(slots=True)
class _Unread:
    size_bytes: int
    position: object = None
    checks: int = 0
    idle_checks: int = 0


class UnreadOutput:
    """Tracks the unsent output of connections whose sockets are full, and disconnects slow clients at the limit."""

    def __init__(self, state: ServerState, limiter: Limiter, reactor: Reactor) -> None:
        self.is_full = False
        self._state = state
        self._limiter = limiter
        self._reactor = reactor
        self._size_bytes = 0
        self._blocked: dict[ClientConnection, _Unread] = {}
        self._waiting: deque[Callable[[], None]] = deque()
        self._is_check_scheduled = False

    def add(self, connection: ClientConnection, size_bytes: int) -> None:
        """Count more output for a connection whose socket is full.

        If it had unsent output before, and the server's total exceeds `MAX_EXCESS` times the limit, disconnect it.
        """
        was_blocked = connection in self._blocked
        self._blocked.setdefault(connection, _Unread(0)).size_bytes += size_bytes
        self._count(size_bytes)
        if was_blocked and self._size_bytes > self._state.limits.unread_bytes * MAX_EXCESS:
            self._cut_off(connection)
        self._schedule_check()

    def remove(self, connection: ClientConnection) -> None:
        """Stop counting a connection's output, because the client has read it or has disconnected."""
        if (unread := self._blocked.pop(connection, None)) is not None:
            self._count(-unread.size_bytes)
            self.wake_next()

    def wait(self, then: Callable[[], None]) -> None:
        """Call `then` once unsent output is below the limit. It must call `wake_next` after producing its output."""
        self._waiting.append(then)

    def wake_next(self) -> None:
        if self._waiting and not self.is_full:
            self._waiting.popleft()()

    def _count(self, size_bytes: int) -> None:
        self._size_bytes += size_bytes
        self.is_full = self._size_bytes >= self._state.limits.unread_bytes

    def _schedule_check(self) -> None:
        if self.is_full and not self._is_check_scheduled:
            self._is_check_scheduled = True
            self._reactor.callLater(CHECK_S, self._check)

    def _check(self) -> None:
        """If unsent output is at the server's limit, which delays all large reads, disconnect the slow readers."""
        self._is_check_scheduled = False
        if not self.is_full:
            return
        for connection, unread in list(self._blocked.items()):
            before, unread.position = unread.position, connection.send_position
            unread.checks += 1
            unread.idle_checks = unread.idle_checks + 1 if before == unread.position else 0
            if unread.idle_checks >= MAX_IDLE_CHECKS or unread.checks > MAX_CHECKS:
                self._cut_off(connection)
        self._schedule_check()

    def _cut_off(self, connection: ClientConnection) -> None:
        self._limiter.cut_off(connection, "does not read its replies (limits.unread_bytes)", "unread_bytes")
        connection.abort()  # `cut_off` skips a connection that is already closing
        connection.out.clear()
        connection.out_bytes = 0
        self.remove(connection)
