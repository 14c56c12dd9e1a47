"""The metrics of the API for /metrics. docs/reference/metrics.md names each with its unit."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.api.site import ApiSite
from znoded.metrics.metric import PARENT, Metric, counter, gauge


def api_metrics(api: ApiSite | None) -> Iterator[Metric]:
    """An API that is not served has none."""
    if api is not None:
        yield from request_metrics(api)
        yield from connection_metrics(api)
        yield from stream_metrics(api)


def request_metrics(api: ApiSite) -> Iterator[Metric]:
    """Of the requests that this site answered."""
    for (operation, result), count in sorted(api.requests.items()):
        yield counter("api_requests", count, "requests", "Answered", PARENT, operation=operation, result=result)


def connection_metrics(api: ApiSite) -> Iterator[Metric]:
    """Of the port, which the cells of a proxy share."""
    yield counter("api_slow_readers_cut", api.unread.cut_count, "clients", "Cut off for unread output", PARENT)
    yield gauge("api_connections", api.connections_count, "connections", "Open connections", PARENT)
    yield gauge("api_unread_bytes", api.unread.total_bytes, "bytes", "Output that clients have not read", PARENT)


def stream_metrics(api: ApiSite) -> Iterator[Metric]:
    """Of the requests that stay open."""
    yield gauge("api_streams", len(api.feed), "streams", "Open watches and observers", PARENT)
    yield gauge("api_stream_lag", api.feed.lag, "revisions", "Lag of the stream furthest behind", PARENT)
    yield gauge(
        "api_waiting_acquires", api.locks.waiting_count, "requests", "Waiting for a lock or an election", PARENT
    )
