"""How a leader brought the other members up to date. Only the metrics read this."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from znoded.zab_raft.core.progress import Mode, Progress


class SyncCounts:
    """As in ZooKeeper, a member is synced once for each term and each connection, even if it lacks nothing."""

    def __init__(self) -> None:
        self.from_log = 0
        self.from_snapshot = 0
        self._term = 0
        self._counted: set[int] = set()  # raft ids

    def connected(self, raft_id: int) -> None:
        """There is a new connection to this member."""
        self._counted.discard(raft_id)

    def snapshot_started(self, term: int, raft_id: int) -> None:
        self.from_snapshot += 1
        self._counted_in(term).add(raft_id)

    def tick(self, term: int, others: Mapping[int, Progress], is_connected: Callable[[int], bool]) -> None:
        """At the leader: count the members whose logs were found to match since the last tick."""
        counted = self._counted_in(term)
        for raft_id, progress in others.items():
            if raft_id not in counted and progress.mode is Mode.REPLICATE and is_connected(raft_id):
                counted.add(raft_id)
                self.from_log += 1

    def _counted_in(self, term: int) -> set[int]:
        if term != self._term:
            self._term, self._counted = term, set()
        return self._counted
