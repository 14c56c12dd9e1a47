"""Figures as Prometheus metrics, under znoded's names and under those of ZooKeeper's metrics provider."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import accumulate

from prometheus_client.metrics_core import InfoMetricFamily, Metric
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from znoded.net.histogram import BOUNDS_S, Histogram
from znoded.status.figures import Counter, Durations, Figure, FigureSource, Gauge, Text
from znoded.status.server_view import ServerView

PREFIX = "znoded_"
#: The quantiles of ZooKeeper's summaries, and how far back they look at most.
QUANTILES = (0.5, 0.9, 0.99)
QUANTILE_WINDOW_S = 600


class FigureCollector(Collector):
    """The figures of some sources, under znoded's names."""

    def __init__(self, *sources: FigureSource) -> None:
        self._sources = sources

    def collect(self) -> Iterator[Metric]:
        families: dict[str, Metric] = {}
        texts: dict[str, str] = {}
        for source in self._sources:
            for figure in source():
                if isinstance(figure, Text):
                    texts[figure.name] = figure.value
                    continue
                name = PREFIX + figure.name
                if name not in families:
                    families[name] = Metric(name, figure.help, _TYPES[type(figure)])
                _add_samples(families[name], figure)
        yield from families.values()
        if texts:
            yield InfoMetricFamily(PREFIX + "member", "The version and the role of the member", texts)


_TYPES = {Gauge: "gauge", Counter: "counter", Durations: "histogram"}


def _add_samples(family: Metric, figure: Gauge | Counter | Durations) -> None:
    labels = dict(figure.labels)
    if not isinstance(figure, Durations):
        family.add_sample(family.name + ("_total" if isinstance(figure, Counter) else ""), labels, figure.value)
        return
    totals = list(accumulate(figure.value.counts))
    for bound_s, total in zip(BOUNDS_S, totals, strict=True):
        family.add_sample(family.name + "_bucket", {**labels, "le": floatToGoString(bound_s)}, total)  # type: ignore[no-untyped-call]
    family.add_sample(family.name + "_count", labels, totals[-1])
    family.add_sample(family.name + "_sum", labels, figure.value.sum_s)


def member_figures(server: ServerView) -> Iterable[Figure]:
    """What Prometheus gets of a member. Unlike `mntr`, it goes on without a quorum: that is when it is needed most.

    A proxy has another name for `serving`, so that alerts and sums of that one stay about members.
    """
    name = "proxy_serving" if server.is_proxy else "serving"
    serving = Gauge(name, int(server.serving and server.has_leader), "1 while reads and writes are served")
    return (serving, *server.figures()) if server.serving else (serving,)


class ZooKeeperCollector(Collector):
    """The keys of `mntr` as ZooKeeper's provider exports them: no prefix, no `_total`, latencies as summaries in ms."""

    def __init__(self, source: FigureSource, monotonic_s: Callable[[], float]) -> None:
        self._source = source
        self._monotonic_s = monotonic_s
        #: By name, two earlier copies of a histogram's counts, and when the newer one was taken.
        self._windows: dict[str, tuple[Sequence[int], Sequence[int], float]] = {}

    def collect(self) -> Iterator[Metric]:
        for figure in self._source():
            if isinstance(figure, Durations):
                if figure.zookeeper_name:
                    yield self._summary(figure.zookeeper_name, figure.help, figure.value)
            elif not isinstance(figure, Text) and not figure.labels:
                # The library adds `_total` to a counter's name, which ZooKeeper's dashboards would not find.
                family = Metric(figure.name, figure.help, "gauge" if isinstance(figure, Gauge) else "unknown")
                family.add_sample(figure.name, {}, figure.value)
                yield family

    def _summary(self, name: str, help_text: str, histogram: Histogram) -> Metric:
        now_s = self._monotonic_s()
        older, newer, taken_s = self._windows.setdefault(name, ((), (), now_s))
        if now_s - taken_s >= QUANTILE_WINDOW_S / 2:
            older = newer
            self._windows[name] = (older, list(histogram.counts), now_s)
        family = Metric(name, f"{help_text}, in ms", "summary")
        for rank in QUANTILES:
            family.add_sample(name, {"quantile": str(rank)}, histogram.quantile_s(rank, older) * 1000)
        family.add_sample(name + "_count", {}, histogram.count)
        family.add_sample(name + "_sum", {}, histogram.sum_s * 1000)
        return family
