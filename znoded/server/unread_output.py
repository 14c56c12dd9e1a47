"""Bounds the output that waits for slow clients, of all connections together (`limits.unread_bytes`).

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

LOOK_S = 0.5
#: At the limit, a client may read nothing for so many looks. One would not do: this process may have been busy itself.
IDLE_LOOKS = 2
#: It has so many to read all that waits for it.
MAX_LOOKS = 20
#: Replies that cannot wait, such as those between two writes, may take all together this far above the limit.
MAX_EXCESS = 1.5


@dataclass(slots=True)
class _Unread:
    size_bytes: int
    position: object = None
    looks: int = 0
    idle_looks: int = 0


class UnreadOutput:
    """The blocked connections of one front end, the longest blocked first."""

    def __init__(self, state: ServerState, limiter: Limiter, reactor: Reactor) -> None:
        self.is_full = False
        self._state = state
        self._limiter = limiter
        self._reactor = reactor
        self._size_bytes = 0
        self._blocked: dict[ClientConnection, _Unread] = {}
        self._waiting: deque[Callable[[], None]] = deque()
        self._is_looking = False

    def add(self, connection: ClientConnection, size_bytes: int) -> None:
        """Count what was left over when its socket filled up, or a reply that was built since."""
        was_blocked = connection in self._blocked
        self._blocked.setdefault(connection, _Unread(0)).size_bytes += size_bytes
        self._count(size_bytes)
        if was_blocked and self._size_bytes > self._state.limits.unread_bytes * MAX_EXCESS:
            self._cut_off(connection)
        self._look_later()

    def remove(self, connection: ClientConnection) -> None:
        """Its client has read it, or is gone."""
        if (unread := self._blocked.pop(connection, None)) is not None:
            self._count(-unread.size_bytes)
            self.wake_next()

    def wait(self, then: Callable[[], None]) -> None:
        """Call it when there is room. It has to call `wake_next` once it has used that."""
        self._waiting.append(then)

    def wake_next(self) -> None:
        if self._waiting and not self.is_full:
            self._waiting.popleft()()

    def _count(self, size_bytes: int) -> None:
        self._size_bytes += size_bytes
        self.is_full = self._size_bytes >= self._state.limits.unread_bytes

    def _look_later(self) -> None:
        if self.is_full and not self._is_looking:
            self._is_looking = True
            self._reactor.callLater(LOOK_S, self._look)

    def _look(self) -> None:
        """All that have stopped reading go at once. One at a time, each would hold up the others for another look."""
        self._is_looking = False
        if not self.is_full:
            return
        for connection, unread in list(self._blocked.items()):
            before, unread.position = unread.position, connection.send_position
            unread.looks += 1
            unread.idle_looks = unread.idle_looks + 1 if before == unread.position else 0
            if unread.idle_looks >= IDLE_LOOKS or unread.looks > MAX_LOOKS:
                self._cut_off(connection)
        self._look_later()

    def _cut_off(self, connection: ClientConnection) -> None:
        self._limiter.cut_off(connection, "does not read its replies (limits.unread_bytes)", "unread_bytes")
        connection.abort()  # also one that has ended, and lingers
        connection.out.clear()
        connection.out_bytes = 0
        self.remove(connection)
