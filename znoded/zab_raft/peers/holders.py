"""Tracks which process holds each raft id here. A copy of a data directory has the identity of its original.

The process that is connected keeps the id while it answers. One that has fallen silent gives way to the next, so a
half-open connection does not keep a restarted member out.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

#: A member sends something on each connection at least once a second.
SILENT_S = 2.5


class Connection(Protocol):
    closing: bool
    #: When bytes last arrived.
    heard_s: float

    def close(self) -> None: ...


class Holders:
    """A process is known by the random id in its handshake, which is empty before feature level 6."""

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._connections: dict[Connection, tuple[int, bytes]] = {}

    def is_rival(self, raft_id: int, process: bytes) -> bool:
        """Whether another process has this raft id, and still answers."""
        return any(self._seconds() - each.heard_s < SILENT_S for each in self._of_others(raft_id, process))

    def answers(self, raft_id: int) -> bool:
        """Return whether any process with this raft id still answers."""
        since_s = self._seconds() - SILENT_S
        held = self._connections.items()
        return any(its_id == raft_id and not each.closing and each.heard_s > since_s for each, (its_id, _) in held)

    def add(self, raft_id: int, process: bytes, connection: Connection) -> None:
        """Record a connection to or from a member, and close those of its earlier process."""
        for each in self._of_others(raft_id, process):
            each.close()
        self._connections = {each: holder for each, holder in self._connections.items() if not each.closing}
        self._connections[connection] = raft_id, process

    def _of_others(self, raft_id: int, process: bytes) -> list[Connection]:
        return [
            each
            for each, (its_id, its_process) in self._connections.items()
            if its_id == raft_id and its_process != process and not each.closing
        ]
