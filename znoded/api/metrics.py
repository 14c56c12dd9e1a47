"""The figures of the API for /metrics. docs/metrics.md names each with its unit."""

from __future__ import annotations

from collections.abc import Iterator

from znoded.api.site import ApiSite
from znoded.status.figures import Counter, Figure, Gauge


def api_figures(api: ApiSite | None) -> Iterator[Figure]:
    """An API that is not served has none."""
    if api is not None:
        yield from request_figures(api)
        yield from connection_figures(api)
        yield from stream_figures(api)


def request_figures(api: ApiSite) -> Iterator[Figure]:
    """Of the requests that this site answered."""
    for (operation, result), count in sorted(api.requests.items()):
        yield Counter("api_requests", count, "Answered requests", {"operation": operation, "result": result})


def connection_figures(api: ApiSite) -> Iterator[Figure]:
    """Of the port, which the cells of a proxy share."""
    yield Counter("api_slow_readers_cut", api.unread.cut_count, "Clients cut off for what they had not read")
    yield Gauge("api_connections", api.connections_count, "Open connections")
    yield Gauge("api_unread_bytes", api.unread.total_bytes, "Bytes held for clients that have not read them")


def stream_figures(api: ApiSite) -> Iterator[Figure]:
    """Of the requests that stay open."""
    yield Gauge("api_streams", len(api.feed), "Open watches and observers")
    yield Gauge("api_stream_lag", api.feed.lag, "Revisions that the stream furthest behind has yet to be sent")
    yield Gauge("api_waiting_acquires", api.locks.waiting_count, "Requests that wait for a lock or an election")
