"""Which connections may be here: the limits at accept, and the wait for the first request."""

from __future__ import annotations

import sys
from collections import Counter
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from znoded.config import Limits

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection


@dataclass(slots=True)
class Occupancy:
    """The connections that limits count, and the most that there may be; 0 is no limit."""

    most: int
    count: int = 0
    by_host: dict[str, int] = field(default_factory=dict)


class Admission:
    """Counts the connections of a member.

    Those that have not asked for a session yet wait in the lobby, for a limited time; so do those that are closed as
    soon as they have taken what was sent.
    """

    def __init__(self, limits: Limits, occupancy: Occupancy | None = None) -> None:
        """The cells of a proxy share one `occupancy`."""
        self._limits = limits
        self._occupancy = occupancy or Occupancy(limits.connections)
        self._connections: dict[ClientConnection, None] = {}
        #: All of them without the copy that iterating makes, for a loop that closes none.
        self.connections = self._connections.keys()
        self._lobby: dict[ClientConnection, None] = {}  # oldest first
        #: For each login that can be withdrawn while the server runs, by its name: whether it is still valid.
        self._logins: dict[ClientConnection, dict[str, Callable[[], bool]]] = {}
        #: Refused connections, by the key of the limit.
        self.rejected_by: Counter[str] = Counter()
        self.overstayed_count = 0

    def __len__(self) -> int:
        return len(self._connections)

    def __contains__(self, connection: ClientConnection) -> bool:
        return connection in self._connections

    def __iter__(self) -> Iterator[ClientConnection]:
        return iter(list(self._connections))

    @property
    def rejected(self) -> int:
        """How many connections were refused."""
        return self.rejected_by.total()

    @property
    def room(self) -> int:
        """How many more connections may be let in."""
        return (self._occupancy.most or sys.maxsize) - self._occupancy.count

    def cap(self, connections: int) -> None:
        """Let no more than so many connections in, whatever the limits say."""
        self._occupancy.most = min(self._occupancy.most or connections, connections)

    def enter(
        self, connection: ClientConnection, displace: Callable[[], ClientConnection | None] = lambda: None
    ) -> str | None:
        """Let a connection in. Returns why not, if it may not.

        When there is no room, `displace()` may close another connection and return it.
        """
        if connection.is_own:
            self._connections[connection] = None
            return None
        refusal = self._refusal(connection, displace)
        if refusal is not None:
            return refusal
        occupancy = self._occupancy
        occupancy.count += 1
        occupancy.by_host[connection.host] = occupancy.by_host.get(connection.host, 0) + 1
        self._connections[connection] = None
        self._lobby[connection] = None
        return None

    def _refusal(self, connection: ClientConnection, displace: Callable[[], ClientConnection | None]) -> str | None:
        limits = self._limits
        count = self._occupancy.by_host.get(connection.host, 0)
        if limits.connections_per_address and count >= limits.connections_per_address:
            self.rejected_by["connections_per_address"] += 1
            return f"its address already has {count} open connections (limits.connections_per_address)"
        if self.room <= 0:
            self.rejected_by["connections"] += 1
            if (displaced := displace()) is None:
                return f"{self._occupancy.count} connections are already open (limits.connections)"
            self.leave(displaced)
        return None

    def leave_lobby(self, connection: ClientConnection) -> None:
        """It has asked for a session."""
        self._lobby.pop(connection, None)

    def linger(self, connection: ClientConnection, now_ms: int) -> None:
        """It is over, but for what its client has not read yet."""
        if connection in self._connections:
            self._lobby.pop(connection, None)
            connection.accepted_ms = now_ms
            self._lobby[connection] = None

    def leave(self, connection: ClientConnection) -> None:
        """It is closed. One that was never let in may leave, too."""
        if connection not in self._connections:
            return
        del self._connections[connection]
        self._logins.pop(connection, None)
        if connection.is_own:
            return
        self._lobby.pop(connection, None)
        self._occupancy.count -= 1
        count = self._occupancy.by_host.pop(connection.host) - 1
        if count:
            self._occupancy.by_host[connection.host] = count

    def abort(self, are_meant: Callable[[ClientConnection], bool]) -> None:
        """Close these connections at once, so that their clients connect anew, here or elsewhere."""
        for connection in self:
            if not connection.has_ended and are_meant(connection):
                connection.abort()

    def keep_while(self, connection: ClientConnection, login: str, is_valid: Callable[[], bool]) -> None:
        """Have `withdrawn` name a connection when this login of it is no longer valid."""
        if connection in self._connections:
            self._logins.setdefault(connection, {})[login] = is_valid

    def withdrawn(self) -> list[tuple[ClientConnection, str]]:
        """The connections with a login that is no longer valid, and its name."""
        return [
            (connection, login)
            for connection, logins in self._logins.items()
            for login, is_valid in logins.items()
            if not (connection.has_ended or is_valid())
        ]

    def overstayed(self, now_ms: int) -> list[ClientConnection]:
        """The connections that have been in the lobby for longer than the limit."""
        waiting: list[ClientConnection] = []
        for connection in self._lobby:
            if now_ms - connection.accepted_ms < self._limits.handshake_timeout_ms:
                break
            waiting.append(connection)
        self.overstayed_count += len(waiting)
        return waiting
