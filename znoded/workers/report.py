"""What a worker reports of its clients, so that its parent can answer for all processes."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from typing import NamedTuple

from znoded.server.connection import ClientConnection
from znoded.server.figures import Figures
from znoded.server.front_end import FrontEnd
from znoded.server.tenant_figures import tenant_figures
from znoded.status.figures import Counter, Durations, Figure, Gauge, Text
from znoded.status.stats import RequestStats

#: The words that need a row for each connection, for each watcher, and for each watch.
CONNECTION_WORDS = frozenset((b"stat", b"cons", b"dump"))
PATH_WORDS = frozenset((b"wchc", b"wchp"))
WATCH_WORDS = PATH_WORDS | {b"wchs"}
RESET_WORDS = frozenset((b"srst", b"crst"))
#: All that are about the clients. The parent answers the others by itself.
SURVEYED_WORDS = CONNECTION_WORDS | WATCH_WORDS | RESET_WORDS | {b"srvr", b"mntr"}
#: Anybody may ask for `wchs`. Of a worker with more paths, one that is also watched elsewhere counts twice.
COMPARED_PATHS_MOST = 10_000

#: The figures that are summed over the processes, beside those of `RequestStats`.
SUMMED = frozenset(
    (
        "request_duration_seconds", "watch_delivery_delay_seconds", "auth_failed_count", "ensemble_auth_success",
        "ensemble_auth_skip", "ensemble_auth_fail", "num_alive_connections", "watch_count", "connection_request_count",
        "connection_revalidate_count", "limit_hits", "connection_rejected", "connection_refused_zxid_ahead",
        "sessionless_connections_expired", "tenant_watches", "tenant_requests", "tenant_throttled",
    )
)  # fmt: skip
#: Every process applies every write, and so counts these hits already.
TREE_LIMITS = ("children_bytes", "keyspace_bytes", "acl_entries")

Summand = Gauge | Counter | Durations


class LiveRow(NamedTuple):
    """A `LiveView`."""

    timeout_ms: int
    heard_ms: int


class ConnectionRow(NamedTuple):
    """A `ConnectionView`. The monotonic clock is the same in all processes of a machine."""

    host: str
    port: int
    session_id: int
    live: LiveRow | None
    is_reading: bool
    is_blocked: bool
    pending: range
    accepted_ms: int
    stats: RequestStats
    last_op: int
    last_xid: int
    last_zxid: int
    is_secure: bool


class Watcher(NamedTuple):
    """A connection with data watches. `paths` is empty unless a word lists them."""

    session_id: int
    paths: list[bytes]


class Lists(NamedTuple):
    """The rows that were asked for. `uncompared_count` is that of the watched paths which are not in `paths`."""

    connections: list[ConnectionRow]
    watchers: list[Watcher]
    paths: list[bytes]
    uncompared_count: int


class Report(NamedTuple):
    """Of one front end."""

    connection_count: int
    data_watch_count: int
    child_watch_count: int
    stats: RequestStats
    figures: list[Summand]
    lists: Lists | None = None


def report_of(front_end: FrontEnd, figures: Figures, words: Collection[bytes] = ()) -> Report:
    """The counts, and the lists that these words need. It shares objects with the front end: send it at once."""
    stats = RequestStats()
    add_stats(stats, front_end.stats)
    summands = list(_summands((*figures.client_figures(), *tenant_figures(front_end))))
    lists = _lists(front_end, figures, words) if words else None
    watches = front_end.watches
    return Report(len(front_end.admission), watches.data_count, watches.children_count, stats, summands, lists)


def add_stats(total: RequestStats, part: RequestStats) -> None:
    """Add `part` to `total`."""
    total.packets_received += part.packets_received
    total.packets_sent += part.packets_sent
    if part.latency_count and (not total.latency_count or part.latency_min_ms < total.latency_min_ms):
        total.latency_min_ms = part.latency_min_ms
    total.latency_max_ms = max(total.latency_max_ms, part.latency_max_ms)
    total.latency_count += part.latency_count
    total.latency_sum_ms += part.latency_sum_ms


def _summands(figures: Collection[Figure]) -> Iterator[Summand]:
    for figure in figures:
        if not isinstance(figure, Text) and figure.name in SUMMED and figure.labels.get("limit") not in TREE_LIMITS:
            yield figure


def _lists(front_end: FrontEnd, figures: Figures, words: Collection[bytes]) -> Lists:
    connections = [] if CONNECTION_WORDS.isdisjoint(words) else figures.connections()
    rows = [_row(connection, figures.is_secure(connection)) for connection in connections]
    if WATCH_WORDS.isdisjoint(words):
        return Lists(rows, [], [], 0)
    watches, lists_paths = front_end.watches, not PATH_WORDS.isdisjoint(words)
    watchers = [
        Watcher(watcher.session_id, list(paths) if lists_paths else [])
        for watcher, paths in watches.data_paths_by_watcher()
    ]
    if watches.data_path_count > COMPARED_PATHS_MOST:
        return Lists(rows, watchers, [], watches.data_path_count)
    return Lists(rows, watchers, [path for path, _ in watches.data_watchers_by_path()], 0)


def _row(connection: ClientConnection, is_secure: bool) -> ConnectionRow:
    live = connection.live
    return ConnectionRow(
        connection.host,
        connection.port,
        connection.session_id,
        None if live is None else LiveRow(live.timeout_ms, live.heard_ms),
        connection.is_reading,
        connection.is_blocked,
        range(len(connection.pending or ())),
        connection.accepted_ms,
        connection.stats,
        connection.last_op,
        connection.last_xid,
        connection.last_zxid,
        is_secure,
    )
