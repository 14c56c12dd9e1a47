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


def sync_metrics(feed: Feed, from_log: int = 0, from_snapshot: int = 0) -> Iterator[Metric]:
    """The syncs of the proxies that follow this process, added to those of members that it has led."""
    yield counter("diff_count", from_log + feed.resumed_count, "syncs", "Servers synced without a snapshot", PARENT)
    yield counter("snap_count", from_snapshot + feed.snapshot_count, "syncs", "Servers synced by a snapshot", PARENT)
