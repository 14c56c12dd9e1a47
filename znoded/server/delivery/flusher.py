"""Sends what a batch of commands made: each connection that it touched is flushed once, at its end."""

from __future__ import annotations

import time

from twisted.logger import Logger

from znoded.server.connection import ClientConnection
from znoded.status.stats import ServerStats
from znoded.tree.tree import Tree

log = Logger()


class Flusher:
    """Collects the connections that have something to send."""

    def __init__(self, tree: Tree, stats: ServerStats) -> None:
        self._tree = tree
        self._stats = stats
        #: Those whose `touched` is set.
        self.to_flush: list[ClientConnection] = []
        #: By session, the connections whose clients were too slow to be told all that their last write let be answered.
        self.lagging: dict[int, ClientConnection] = {}

    def failed(self, connection: ClientConnection) -> None:
        """An error while one client was answered, which is ours, ends its connection and touches nobody else."""
        log.failure("internal error while replying to a client; closing its connection")
        connection.abort()

    def flush_later(self, connection: ClientConnection) -> None:
        """Have the connection flushed, and read from again if it waited for this, at the end of the batch."""
        if not connection.touched:
            connection.touched = True
            self.to_flush.append(connection)

    def flush(self) -> None:
        """Send what the batch made."""
        if not self.to_flush:
            return
        touched, self.to_flush = self.to_flush, []
        ClientConnection.flush_small(touched)
        self._count_answers(touched)
        for connection in touched:
            connection.touched = False
            if not connection.pending:
                connection.waits_for_writes = False
            try:
                if connection.out:  # seldom, which saves a call for each
                    connection.flush()
                if connection.waiting_bytes:  # which one that was only sent an event has not
                    connection.forget_waiting_bytes()
                if not connection.is_reading:
                    connection.go_on()
            except Exception:
                self.failed(connection)

    def _count_answers(self, connections: list[ClientConnection]) -> None:
        """Put the writes that were answered into the metrics."""
        now = time.monotonic()
        zxid = self._tree.zxid
        by_arrival: dict[float, int] = {}  # the writes of a batch were received at a few times only
        for connection in connections:
            if answered := connection.writes_answered:
                connection.writes_answered = 0
                connection.last_zxid = zxid
                received = connection.last_received
                connection.stats.answered(answered, (now - received) * 1000.0)
                by_arrival[received] = by_arrival.get(received, 0) + answered
        stats = self._stats
        count_before, sum_before_ms = stats.latency_count, stats.latency_sum_ms
        for received, answered in by_arrival.items():
            stats.answered(answered, (now - received) * 1000.0)
        if count := stats.latency_count - count_before:
            stats.writes.observe((stats.latency_sum_ms - sum_before_ms) / count / 1000, count)
