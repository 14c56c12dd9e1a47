"""A parent and its workers as one server, for the four-letter words, the admin commands and the metrics."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import replace
from itertools import chain
from operator import add
from typing import Any

from znoded.net.histogram import Histogram
from znoded.status.figures import Durations, Figure, FigureSource, Gauge, Text
from znoded.status.server_view import ConnectionView, ServerView
from znoded.status.stats import RequestStats
from znoded.watches.table import Watches
from znoded.workers.report import COMPARED_PATHS_MOST, ConnectionRow, Lists, Report, Summand, add_stats

_Key = tuple[str, tuple[tuple[str, str], ...]]


class WholeServer:
    """A `ServerView`: the parent's own, with the clients of its workers added.

    Counts are those of the last `reports`. The workers' connections and watches are listed only while `lists` is set.
    """

    def __init__(self, own: ServerView, more_figures: FigureSource) -> None:
        self._own = own
        self._more_figures = more_figures
        #: By the number of the worker.
        self.reports: dict[int, Report] = {}
        self.lists: list[Lists] = []
        self._ended_stats = RequestStats()
        self._ended_figures: dict[_Key, Summand] = {}

    def __getattr__(self, name: str) -> Any:
        return getattr(self._own, name)

    def worker_ended(self, number: int) -> None:
        """What it had counted stays in the totals, which must never fall."""
        if (report := self.reports.pop(number, None)) is not None:
            add_stats(self._ended_stats, report.stats)
            _add_figures(self._ended_figures, (each for each in report.figures if not isinstance(each, Gauge)))

    @property
    def stats(self) -> RequestStats:
        return _TotalStats([self._own.stats, self._ended_stats, *(each.stats for each in self.reports.values())])

    @property
    def watches(self) -> _AllWatches:
        return _AllWatches(self._own.watches, self.reports.values(), self.lists)

    def connections(self) -> Collection[ConnectionView]:
        count = sum(report.connection_count for report in self.reports.values())
        return _AllConnections(self._own.connections(), count, self.lists)

    def is_secure(self, connection: Any) -> bool:
        return connection.is_secure if isinstance(connection, ConnectionRow) else self._own.is_secure(connection)

    def figures(self) -> Iterator[Figure]:
        stats, of_workers = self.stats, self._workers_figures()
        totals = {
            "avg_latency": stats.latency_avg_ms,
            "max_latency": int(stats.latency_max_ms),
            "min_latency": int(stats.latency_min_ms),
            "packets_received": stats.packets_received,
            "packets_sent": stats.packets_sent,
        }
        for figure in self._own.figures():
            if isinstance(figure, Text):
                yield figure
            elif figure.name in totals and not isinstance(figure, Durations):
                yield replace(figure, value=totals[figure.name])
            else:
                yield _sum(figure, of_workers.get(_key(figure)))
        yield from self._more_figures()

    def histograms(self) -> dict[str, Histogram]:
        histograms, of_workers = self._own.histograms(), self._workers_figures()
        for name, kind in ("reads", "read"), ("writes", "write"):
            if isinstance(other := of_workers.get(("request_duration_seconds", (("kind", kind),))), Durations):
                histograms[name] = _joined(histograms[name], other.value)
        return histograms

    def _workers_figures(self) -> dict[_Key, Summand]:
        totals = dict(self._ended_figures)
        for report in self.reports.values():
            _add_figures(totals, report.figures)
        return totals


class _TotalStats(RequestStats):
    """`reset` resets the parts."""

    __slots__ = ("_parts",)

    def __init__(self, parts: list[RequestStats]) -> None:
        self._parts: list[RequestStats] = []
        super().__init__()
        self._parts = parts
        for part in parts:
            add_stats(self, part)

    def reset(self) -> None:
        super().reset()
        for part in self._parts:
            part.reset()


class _AllConnections(Collection[ConnectionView]):
    def __init__(self, own: Collection[ConnectionView], workers_count: int, lists: list[Lists]) -> None:
        self._own, self._workers_count, self._lists = own, workers_count, lists

    def __len__(self) -> int:
        return len(self._own) + self._workers_count

    def __iter__(self) -> Iterator[ConnectionView]:
        return chain(self._own, *(each.connections for each in self._lists))

    def __contains__(self, connection: object) -> bool:
        return any(each is connection for each in self)


class _AllWatches:
    """What the words and commands ask of `Watches`."""

    def __init__(self, own: Watches[Any], reports: Collection[Report], lists: list[Lists]) -> None:
        self._own, self._lists = own, lists
        self.data_count = own.data_count + sum(report.data_watch_count for report in reports)
        self.children_count = own.children_count + sum(report.child_watch_count for report in reports)

    @property
    def data_path_count(self) -> int:
        paths = set().union(*(each.paths for each in self._lists))
        if paths and self._own.data_path_count <= COMPARED_PATHS_MOST:
            paths.difference_update(path for path, _ in self._own.data_watchers_by_path())
        return self._own.data_path_count + len(paths) + sum(each.uncompared_count for each in self._lists)

    def data_paths_by_watcher(self) -> Iterator[tuple[Any, Iterable[bytes]]]:
        yield from self._own.data_paths_by_watcher()
        yield from ((watcher, watcher.paths) for each in self._lists for watcher in each.watchers)

    def data_watchers_by_path(self) -> Iterable[tuple[bytes, Iterable[Any]]]:
        by_path: dict[bytes, list[Any]] = {}
        for watcher, paths in self.data_paths_by_watcher():
            for path in paths:
                by_path.setdefault(path, []).append(watcher)
        return by_path.items()


def _key(figure: Summand) -> _Key:
    return figure.name, tuple(figure.labels.items())


def _add_figures(totals: dict[_Key, Summand], figures: Iterable[Summand]) -> None:
    for figure in figures:
        totals[_key(figure)] = _sum(figure, totals.get(_key(figure)))


def _sum(figure: Any, other: Any) -> Any:
    if other is None:
        return figure
    join: Callable[[Any, Any], Any] = _joined if isinstance(figure, Durations) else add
    return replace(figure, value=join(figure.value, other.value))


def _joined(one: Histogram, other: Histogram) -> Histogram:
    both = Histogram()
    both.counts = list(map(add, one.counts, other.counts))
    both.sum_s = one.sum_s + other.sum_s
    both.min_s, both.max_s = min(one.min_s, other.min_s), max(one.max_s, other.max_s)
    return both
