"""The metrics of the feed."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.metrics.metric import PARENT, Metric, counter, gauge
from znoded.proxy.feed.feed import Feed


def feed_metrics(feed: Feed) -> Iterator[Metric]:
    """The proxies that follow this process."""
    direct = sum(not each.via for each in feed.proxies())
    yield gauge("feed_proxies", direct, "proxies", "Proxies that follow this process", PARENT)
    yield counter("feed_snapshots", feed.snapshot_count, "snapshots", "Snapshots begun for proxies", PARENT)
    yield counter("feed_slow_drops", feed.dropped_count, "proxies", "Disconnected for not keeping up", PARENT)
