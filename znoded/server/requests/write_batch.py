"""Turns write requests into log commands, and proposes the writes that arrived together as one batch."""

from __future__ import annotations

from collections import deque

from znoded.config import Limits
from znoded.net.reactor.interface import wall_ms
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.limiter import Limiter
from znoded.tree.commands import HEAD

REQUEST_HEADER_BYTES = 8

_pack_head = HEAD.pack


class WriteBatch:
    """Collects the writes in one batch of client input. To keep order, propose them before any other command."""

    def __init__(self, backend: Backend, limiter: Limiter, limits: Limits) -> None:
        #: The commands that are not proposed yet.
        self.commands: list[bytes] = []
        self._backend = backend
        self._limiter = limiter
        self._max_pending = limits.outstanding_per_connection
        self._max_pending_bytes = limits.outstanding_bytes_per_connection
        self._now_ms = self._free = self._free_bytes = 0

    def add(self, connection: ClientConnection, xid: int, op: int, record: bytes, received_s: float) -> bool:
        """Add a write, and return whether the limits on pending requests let this connection send another."""
        if not self.commands:
            self._now_ms = wall_ms()
            self._free, self._free_bytes = self._limiter.write_capacity()
        connection.sequence = sequence = connection.sequence + 1
        identities = connection.identities_record
        head = _pack_head(self._now_ms, connection.session_id, connection.attach, sequence, op, len(identities))
        self.commands.append(head + identities + record)
        if (pending := connection.pending) is None:
            pending = connection.pending = deque()
        pending.append((xid, None, received_s))
        size_bytes = REQUEST_HEADER_BYTES + len(identities) + len(record)
        connection.waiting_bytes = waiting_bytes = connection.waiting_bytes + size_bytes
        if size_bytes > connection.largest_write_bytes:
            connection.largest_write_bytes = size_bytes
        self._free = free = self._free - 1
        self._free_bytes = free_bytes = self._free_bytes - size_bytes
        if len(pending) >= self._max_pending or waiting_bytes >= self._max_pending_bytes:
            return False
        if free > 0 and free_bytes > 0:
            return True
        share, share_bytes = self._limiter.share_of_writes(connection)
        return (free > 0 or len(pending) < share) and (free_bytes > 0 or waiting_bytes < share_bytes)

    def propose(self) -> None:
        """Propose the collected commands, if any, and start a new batch."""
        if commands := self.commands:
            self.commands = []
            self._backend.propose(commands)
