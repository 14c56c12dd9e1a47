"""Tracks which remote process holds each raft id, to detect a second process on a copy of a data directory.

A copy has the same identity as its original. The connected process keeps the id as long as it sends data. Once it falls
silent, another process may take the id, so a half-open connection does not lock out a restarted member.
"""

from __future__ import annotations

from collections.abc import Callable

from znoded.zab_raft.peers.connection import PeerConnection

#: A process counts as silent after this time. A live member sends on each connection at least once a second.
SILENT_S = 2.5


class Holders:
    """Tracks which remote process is connected under each raft id."""

    def __init__(self, seconds: Callable[[], float]) -> None:
        self._seconds = seconds
        self._connections: dict[PeerConnection, tuple[int, bytes]] = {}

    def is_rival(self, raft_id: int, process: bytes) -> bool:
        """Return whether a process other than `process` is connected under this raft id and has sent data recently."""
        return any(
            self._seconds() - each.last_received_s < SILENT_S for each in self._rival_connections(raft_id, process)
        )

    def is_alive(self, raft_id: int) -> bool:
        """Return whether any process with this raft id has sent data recently on an open connection."""
        since_s = self._seconds() - SILENT_S
        held = self._connections.items()
        return any(
            its_id == raft_id and not each.closing and each.last_received_s > since_s for each, (its_id, _) in held
        )

    def add(self, raft_id: int, process: bytes, connection: PeerConnection) -> None:
        """Register a connection with a member's `process`, and disconnect any earlier process with that raft id."""
        for each in self._rival_connections(raft_id, process):
            each.close()
        self._connections = {each: holder for each, holder in self._connections.items() if not each.closing}
        self._connections[connection] = raft_id, process

    def _rival_connections(self, raft_id: int, process: bytes) -> list[PeerConnection]:
        return [
            each
            for each, (its_id, its_process) in self._connections.items()
            if its_id == raft_id and its_process != process and not each.closing
        ]
