"""Bounds the memory of the watches and logins of all connections together (`limits.client_memory_bytes`)."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.config.memory import client_bytes
from znoded.server.connection import ClientConnection
from znoded.server.state import ServerState
from znoded.tree import memory
from znoded.tree.acl import Identities

#: The fixed memory overhead of an identity. Twice the length of its name is added.
IDENTITY_BYTES = 256
#: At the limit, a connection may still use this many bytes, or half of its equal share if that is more.
MIN_SHARE_BYTES = 4096
#: Eviction starts at this multiple of the limit. Guaranteed shares, or a growing tree, can push usage over the limit.
MAX_EXCESS = 1.25


def login_bytes(identities: Identities) -> int:
    """Estimate the memory that these identities use."""
    return sum(IDENTITY_BYTES + 2 * len(name) for _, name in identities)


class ClientMemory:
    """Tracks the memory of clients' watches and logins.

    At the limit, only connections that use little get more. Far above it, the connections that use most are evicted.
    """

    def __init__(self, state: ServerState) -> None:
        self._state = state
        self._watches = state.watches
        self._reserved_bytes = client_bytes(state.config)
        self._logins: dict[ClientConnection, int] = {}
        self._logins_bytes = 0

    @property
    def used_bytes(self) -> int:
        return self._watches.memory_bytes + self._logins_bytes

    @property
    def limit_bytes(self) -> int:
        """The memory limit for all watches and logins.

        The default is an eighth of the process's memory, plus half of the memory that the tree may use but does not.
        """
        state = self._state
        return state.limits.client_memory_bytes or self._reserved_bytes + memory.spare_bytes(state.tree) // 2

    def fits(self, added_bytes: int) -> bool:
        """Return whether `added_bytes` more would stay within the limit."""
        total_bytes = self._watches.memory_bytes + self._logins_bytes + added_bytes
        guaranteed_bytes = self._state.limits.client_memory_bytes or self._reserved_bytes
        return total_bytes <= guaranteed_bytes or total_bytes <= self.limit_bytes

    def is_within_share(self, connection: ClientConnection, added_bytes: int) -> bool:
        """Return whether a connection's watches and logins, plus `added_bytes`, fit in what every client may have."""
        share_bytes = self.limit_bytes // (2 * len(self._state.admission) or 1)
        return self._bytes_of(connection) + added_bytes <= max(share_bytes, MIN_SHARE_BYTES)

    def add_login(self, connection: ClientConnection, added_bytes: int) -> None:
        self._logins[connection] = self._logins.get(connection, 0) + added_bytes
        self._logins_bytes += added_bytes

    def release(self, connection: ClientConnection) -> None:
        """Remove the watches of a connection that ends, and stop counting the memory of its authentication data."""
        self._watches.drop(connection)
        self._logins_bytes -= self._logins.pop(connection, 0)

    def evict(self) -> Iterator[ClientConnection]:
        """If usage exceeds `MAX_EXCESS` times the limit, free the biggest users' watches and logins down to the limit.

        Yields the connection of each such user, which the caller must close.
        """
        if self.used_bytes <= self.limit_bytes * MAX_EXCESS:
            return
        for connection in sorted({**self._watches.watchers, **self._logins}, key=self._bytes_of, reverse=True):
            if self.fits(0):
                return
            self.release(connection)
            yield connection

    def _bytes_of(self, connection: ClientConnection) -> int:
        return self._watches.memory_of(connection) + self._logins.get(connection, 0)
