"""Combines the client connections, watches and statistics of a server's process with those of its workers."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from itertools import chain
from typing import Any

from twisted.internet.interfaces import ISSLTransport

from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import POOLED, SUM, Kind, Metric, MetricSource, counter, durations, gauge
from znoded.net.tls.deadlines import Deadline
from znoded.status.load.namespaces import Namespaces
from znoded.status.server_view import ConnectionsView, ConnectionView
from znoded.status.stats import RequestStats, ServerStats
from znoded.status.worker_report import MAX_COMPARED_PATHS, ConnectionRow, Lists, LiveRow, Report, Watcher
from znoded.watches.table import Watches


class Clients:
    """A combined view of the clients of this process and of its worker processes.

    Counts include each worker's last report. A worker's individual connections and watches are included only while a
    four-letter word or an admin command is being answered, when they have been fetched into `lists`.
    """

    def __init__(
        self,
        connections: ConnectionsView,
        stats: ServerStats,
        watches: Watches[Any],
        namespaces: Namespaces,
    ) -> None:
        self._connections = connections
        self._stats = stats
        self._watches = watches
        self._namespaces = namespaces
        self._sources: list[MetricSource] = []
        self.deadlines: Callable[[], list[Deadline]] = list
        #: The last report of each worker, by worker number.
        self.reports: dict[int, Report] = {}
        self.lists: list[Lists] = []
        self._ended_stats = RequestStats()
        self._ended_metrics: dict[object, Metric] = {}

    @property
    def stats(self) -> RequestStats:
        """The sum of the request statistics of all processes."""
        total = RequestStats()
        for part in self._stats_parts():
            total.add(part)
        return total

    def reset_stats(self) -> None:
        for part in self._stats_parts():
            part.reset()

    def _stats_parts(self) -> list[RequestStats]:
        return [self._stats, self._ended_stats, *(each.stats for each in self.reports.values())]

    @property
    def watches(self) -> AllWatches:
        return AllWatches(self._watches, self.reports.values(), self.lists)

    @property
    def connection_count(self) -> int:
        return len(self._connections) + sum(report.connection_count for report in self.reports.values())

    def connections(self) -> list[ConnectionView]:
        """Return the open client connections of all processes."""
        return list(chain(self._connections, *(each.connections for each in self.lists)))

    def is_secure(self, connection: Any) -> bool:
        """Return whether a connection from `connections()` uses TLS."""
        if isinstance(connection, ConnectionRow):
            return connection.is_secure
        return bool(ISSLTransport.providedBy(connection.transport))

    def reset_connection_stats(self) -> None:
        """Zero the packet counts and latencies of this process' connections."""
        for connection in self._connections:
            connection.stats.reset()

    # ---- metrics

    def register(self, *sources: MetricSource) -> None:
        """Add sources of per-process client metrics. Only metrics from these sources can be summed over the workers."""
        self._sources += sources

    def metrics(self) -> Iterator[Metric]:
        """Yield the metrics about clients, aggregated over this process and its workers."""
        stats = self.stats
        yield gauge("avg_latency", stats.latency_avg_ms, "ms", "Mean request latency", POOLED)
        yield gauge("max_latency", int(stats.latency_max_ms), "ms", "Highest request latency", POOLED)
        yield gauge("min_latency", int(stats.latency_min_ms), "ms", "Lowest request latency", POOLED)
        yield counter("packets_received", stats.packets_received, "packets", "Requests received", POOLED)
        yield counter("packets_sent", stats.packets_sent, "packets", "Replies and events sent", POOLED)
        yield from self._with_workers(self._own_metrics())

    def histograms(self) -> dict[str, Histogram]:
        """Return the request latency histograms for the admin web page, under the keys "reads" and "writes"."""
        latencies = self._with_workers(self._latencies())
        return {f"{each.labels['kind']}s": each.value for each in latencies if isinstance(each.value, Histogram)}

    def _latencies(self) -> Iterator[Metric]:
        text = "From a request's arrival to its answer"
        yield durations("request_duration_seconds", self._stats.reads, text, SUM, "readlatency", kind="read")
        yield durations("request_duration_seconds", self._stats.writes, text, SUM, "updatelatency", kind="write")

    def _own_metrics(self) -> Iterator[Metric]:
        yield from self._latencies()
        for source in self._sources:
            yield from source()

    def _with_workers(self, metrics: Iterable[Metric]) -> Iterator[Metric]:
        totals = dict(self._ended_metrics)
        for report in self.reports.values():
            _add(totals, report.metrics)
        return (metric + totals[metric.series] if metric.series in totals else metric for metric in metrics)

    # ---- between a worker and its parent

    def store_report(self, number: int, report: Report) -> None:
        """Store the latest report of worker `number`."""
        self.reports[number] = report._replace(namespaces={})
        self._namespaces.add_reads(report.namespaces)

    def worker_ended(self, number: int) -> None:
        """Keep an exited worker's counters in the totals, which must never decrease."""
        if (report := self.reports.pop(number, None)) is not None:
            self._ended_stats.add(report.stats)
            _add(self._ended_metrics, (each for each in report.metrics if each.kind is not Kind.GAUGE))

    def report(self) -> Report:
        """Build a worker's client statistics for its parent process. Serialize them at once: they are not copies."""
        stats = RequestStats()
        stats.add(self._stats)
        summed = [metric for metric in self._own_metrics() if metric.workers is SUM]
        counts = len(self._connections), self._watches.data_count, self._watches.children_count
        return Report(*counts, stats, summed, self._namespaces.take_reads(), self.deadlines())

    def lists_for(self, query: str) -> Lists:
        """List this worker process's connections or watches for `query`, a four-letter word such as `cons` or `wchc`.

        Serialize the result for the parent process at once: it refers to objects that keep changing.
        """
        rows = list(map(self._row, self._connections)) if query == "cons" else []
        if query not in ("wchc", "wchs"):
            return Lists(rows, [], [], 0)
        watches, lists_paths = self._watches, query == "wchc"
        watchers = [
            Watcher(watcher.session_id, list(paths) if lists_paths else [])
            for watcher, paths in watches.data_paths_by_watcher()
        ]
        if watches.data_path_count > MAX_COMPARED_PATHS:
            return Lists(rows, watchers, [], watches.data_path_count)
        return Lists(rows, watchers, [path for path, _ in watches.data_watchers_by_path()], 0)

    def _row(self, connection: ConnectionView) -> ConnectionRow:
        live = connection.live
        return ConnectionRow(
            connection.host,
            connection.port,
            connection.session_id,
            None if live is None else LiveRow(live.contact_ms),
            connection.timeout_ms,
            connection.is_reading,
            connection.is_blocked,
            range(len(connection.pending or ())),
            connection.accepted_ms,
            connection.stats,
            connection.last_op,
            connection.last_xid,
            connection.last_zxid,
            self.is_secure(connection),
        )


def _add(totals: dict[object, Metric], metrics: Iterable[Metric]) -> None:
    for metric in metrics:
        totals[metric.series] = metric + totals[metric.series] if metric.series in totals else metric


class AllWatches:
    """A read-only view of the watches of this process and its workers, for four-letter words and admin commands."""

    def __init__(self, own: Watches[Any], reports: Collection[Report], lists: list[Lists]) -> None:
        self._own, self._lists = own, lists
        self.data_count = own.data_count + sum(report.data_watch_count for report in reports)
        self.children_count = own.children_count + sum(report.child_watch_count for report in reports)

    @property
    def data_path_count(self) -> int:
        paths = set().union(*(each.paths for each in self._lists))
        if paths and self._own.data_path_count <= MAX_COMPARED_PATHS:
            paths.difference_update(path for path, _ in self._own.data_watchers_by_path())
        return self._own.data_path_count + len(paths) + sum(each.uncompared_count for each in self._lists)

    def data_paths_by_watcher(self) -> Iterator[tuple[Any, Iterable[bytes]]]:
        yield from self._own.data_paths_by_watcher()
        yield from ((watcher, watcher.paths) for each in self._lists for watcher in each.watchers)

    def data_watchers_by_path(self) -> Iterable[tuple[bytes, Iterable[Any]]]:
        if not self._lists:
            return self._own.data_watchers_by_path()
        by_path: dict[bytes, list[Any]] = {}
        for watcher, paths in self.data_paths_by_watcher():
            for path in paths:
                by_path.setdefault(path, []).append(watcher)
        return by_path.items()
