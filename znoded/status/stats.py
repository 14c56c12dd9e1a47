"""Counts and latencies of the requests served, for the four-letter words and the metrics."""

from __future__ import annotations

import math

from znoded.common.metrics.histogram import Histogram


class RequestStats:
    """Packets in and out and the latency of requests. Updated once per batch, never per request."""

    __slots__ = (
        "latency_count", "latency_last_ms", "latency_max_ms", "latency_min_ms", "latency_sum_ms", "packets_received",
        "packets_sent",
    )  # fmt: skip

    def __init__(self) -> None:
        self.reset()

    def reset(self) -> None:
        """Zero the packet counts and latencies, as the four-letter word `srst` does."""
        self.packets_received = 0
        self.packets_sent = 0
        self.latency_count = 0
        self.latency_last_ms = 0.0
        self.latency_sum_ms = 0.0
        self.latency_min_ms = 0.0
        self.latency_max_ms = 0.0

    def answered(self, count: int, latency_ms: float) -> None:
        """Record `count` replies, each sent `latency_ms` after its request arrived."""
        self.packets_sent += count
        self.latency_last_ms = latency_ms
        if not self.latency_count or latency_ms < self.latency_min_ms:
            self.latency_min_ms = latency_ms
        if latency_ms > self.latency_max_ms:
            self.latency_max_ms = math.ceil(latency_ms)  # reported in whole ms, and must not fall below the mean
        self.latency_count += count
        self.latency_sum_ms += latency_ms * count

    def add(self, other: RequestStats) -> None:
        """Merge the counts and latencies of `other` into these statistics."""
        self.packets_received += other.packets_received
        self.packets_sent += other.packets_sent
        if other.latency_count and (not self.latency_count or other.latency_min_ms < self.latency_min_ms):
            self.latency_min_ms = other.latency_min_ms
        self.latency_max_ms = max(self.latency_max_ms, other.latency_max_ms)
        self.latency_count += other.latency_count
        self.latency_sum_ms += other.latency_sum_ms

    @property
    def latency_avg_ms(self) -> float:
        """Mean latency in ms, 0.0 before the first request."""
        return self.latency_sum_ms / self.latency_count if self.latency_count else 0.0


class ServerStats(RequestStats):
    """Request statistics plus server-wide counters and histograms.

    The four-letter word `srst` resets only the request statistics, since Prometheus expects counters to grow.
    """

    __slots__ = (
        "auth_failures",
        "dropped_count",
        "ensemble_checks",
        "reads",
        "received_bytes",
        "watch_delays",
        "writes",
    )

    def __init__(self) -> None:
        super().__init__()
        self.reads = Histogram()
        self.writes = Histogram()
        self.watch_delays = Histogram()
        self.auth_failures = 0
        self.received_bytes = 0
        #: Connections that the client or the network ended before the server did.
        self.dropped_count = 0
        #: Auth requests of the scheme `ensemble`, by their result.
        self.ensemble_checks = {"success": 0, "skip": 0, "fail": 0}
