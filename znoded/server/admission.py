"""Admission control: enforces connection limits and handshake timeouts, and finds clients whose login was revoked."""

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
    """The number of open connections, in total and by host. `limit` caps the total; 0 means no limit."""

    limit: int
    count: int = 0
    by_host: dict[str, int] = field(default_factory=dict)


class Admission:
    """The set of a front end's open connections, which rejects new ones over the connection limits.

    The handshake timeout applies to the pending connections: those that have not requested a session yet, and closing
    ones whose client has not read its last output.
    """

    def __init__(self, limits: Limits, occupancy: Occupancy | None = None) -> None:
        """Start with no connections. A proxy's clusters all pass the same `occupancy` counts, to share the limits."""
        self._limits = limits
        self._occupancy = occupancy or Occupancy(limits.connections)
        self._connections: dict[ClientConnection, None] = {}
        #: A live view of all connections. It avoids the copy that `__iter__` makes, so a loop over it must close none.
        self.connections = self._connections.keys()
        self._pending: dict[ClientConnection, None] = {}  # oldest first
        #: By connection and login name: a function that returns whether that revocable login is still valid.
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
    def free_slots(self) -> int:
        """The number of further connections that the limit allows."""
        return (self._occupancy.limit or sys.maxsize) - self._occupancy.count

    def cap(self, connections: int) -> None:
        """Lower the connection limit to `connections`, unless it is lower already."""
        self._occupancy.limit = min(self._occupancy.limit or connections, connections)

    def enter(
        self, connection: ClientConnection, displace: Callable[[], ClientConnection | None] = lambda: None
    ) -> str | None:
        """Admit a new connection and return None, or return the reason for rejecting it.

        At the connection limit, `displace()` may free a slot by closing another connection and returning it.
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
        self._pending[connection] = None
        return None

    def _refusal(self, connection: ClientConnection, displace: Callable[[], ClientConnection | None]) -> str | None:
        limits = self._limits
        count = self._occupancy.by_host.get(connection.host, 0)
        if limits.connections_per_address and count >= limits.connections_per_address:
            self.rejected_by["connections_per_address"] += 1
            return f"its address already has {count} open connections (limits.connections_per_address)"
        if self.free_slots <= 0:
            self.rejected_by["connections"] += 1
            if (displaced := displace()) is None:
                return f"{self._occupancy.count} connections are already open (limits.connections)"
            self.leave(displaced)
        return None

    def stop_handshake_timeout(self, connection: ClientConnection) -> None:
        """Stop the handshake timeout of a connection that has requested a session."""
        self._pending.pop(connection, None)

    def linger(self, connection: ClientConnection, now_ms: int) -> None:
        """Give a closing connection one handshake timeout for its client to read the remaining output."""
        if connection in self._connections:
            self._pending.pop(connection, None)
            connection.accepted_ms = now_ms
            self._pending[connection] = None

    def leave(self, connection: ClientConnection) -> None:
        """Unregister a closed connection. Does nothing if the connection was never admitted."""
        if connection not in self._connections:
            return
        del self._connections[connection]
        self._logins.pop(connection, None)
        if connection.is_own:
            return
        self._pending.pop(connection, None)
        self._occupancy.count -= 1
        count = self._occupancy.by_host.pop(connection.host) - 1
        if count:
            self._occupancy.by_host[connection.host] = count

    def abort(self, matches: Callable[[ClientConnection], bool]) -> None:
        """Abort every connection that `matches`, so that its client reconnects to this or another server."""
        for connection in self:
            if not connection.has_ended and matches(connection):
                connection.abort()

    def track_login(self, connection: ClientConnection, login: str, is_valid: Callable[[], bool]) -> None:
        """Register a validity check for a login. `revoked_logins` lists the connection once the check fails."""
        if connection in self._connections:
            self._logins.setdefault(connection, {})[login] = is_valid

    def revoked_logins(self) -> list[tuple[ClientConnection, str]]:
        """Return the connection and the login name of each login that is no longer valid."""
        return [
            (connection, login)
            for connection, logins in self._logins.items()
            for login, is_valid in logins.items()
            if not (connection.has_ended or is_valid())
        ]

    def overstayed(self, now_ms: int) -> list[ClientConnection]:
        """Return the connections that took too long to request a session or to close. Adds to `overstayed_count`."""
        waiting: list[ClientConnection] = []
        for connection in self._pending:
            if now_ms - connection.accepted_ms < self._limits.handshake_timeout_ms:
                break
            waiting.append(connection)
        self.overstayed_count += len(waiting)
        return waiting
