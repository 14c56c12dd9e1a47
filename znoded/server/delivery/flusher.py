"""Sends the output of a batch of commands. Each affected connection is flushed once, at the end of the batch."""

from __future__ import annotations

import time

from twisted.logger import Logger

from znoded.server.connection import ClientConnection
from znoded.status.stats import ServerStats
from znoded.tree.tree import Tree

log = Logger()


class Flusher:
    """Collects the connections that have queued output, and flushes them together."""

    def __init__(self, tree: Tree, stats: ServerStats) -> None:
        self._tree = tree
        self._stats = stats
        #: The connections to flush next. Each has its `touched` flag set.
        self.to_flush: list[ClientConnection] = []
        #: By session id, the connections with requests that are ready to be answered, but whose sockets are full.
        self.lagging: dict[int, ClientConnection] = {}

    def failed(self, connection: ClientConnection) -> None:
        """Log an internal error raised while replying to a client, and close only that client's connection."""
        log.failure("internal error while replying to a client; closing its connection")
        connection.abort()

    def flush_later(self, connection: ClientConnection) -> None:
        """Have the next `flush` send this connection's queued output, and resume the connection if it is paused."""
        if not connection.touched:
            connection.touched = True
            self.to_flush.append(connection)

    def flush(self) -> None:
        """Send the queued output of all connections that were passed to `flush_later`, and resume the paused ones."""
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
                if connection.out:  # rarely true, so the check saves a call
                    connection.flush()
                if connection.waiting_bytes:  # zero if the connection only got an event
                    connection.forget_waiting_bytes()
                if not connection.is_reading:
                    connection.resume_reading()
            except Exception:
                self.failed(connection)

    def _count_answers(self, connections: list[ClientConnection]) -> None:
        """Record the number and the latency of these connections' answered writes in the metrics."""
        now = time.monotonic()
        zxid = self._tree.zxid
        by_arrival: dict[float, int] = {}  # a batch's writes have few distinct arrival times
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
