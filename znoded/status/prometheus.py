"""The metrics for Prometheus, under znoded's names and under those of ZooKeeper's metrics provider."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate

from prometheus_client.metrics_core import InfoMetricFamily
from prometheus_client.metrics_core import Metric as Family
from prometheus_client.registry import Collector
from prometheus_client.utils import floatToGoString

from znoded.common.metrics.histogram import BOUNDS_S, Histogram
from znoded.common.metrics.metric import PARENT, Kind, Metric, MetricSource, Summary, gauge
from znoded.status.server_status import ServerStatus

PREFIX = "znoded_"
#: The quantiles of ZooKeeper's summaries, and the longest time window that they cover.
QUANTILES = (0.5, 0.9, 0.99)
QUANTILE_WINDOW_S = 600


class MetricCollector(Collector):
    """Exports the metrics of `sources` to Prometheus, with the prefix `znoded_`."""

    def __init__(self, *sources: MetricSource) -> None:
        self._sources = sources

    def collect(self) -> Iterator[Family]:
        families: dict[str, Family] = {}
        texts: dict[str, str] = {}
        for source in self._sources:
            for metric in source():
                if isinstance(metric.value, str):
                    texts[metric.name] = metric.value
                    continue
                if not metric.has_znoded_name:
                    continue
                name = PREFIX + metric.name
                if name not in families:
                    families[name] = Family(name, _help(metric), metric.kind.value)
                _add_samples(families[name], dict(metric.labels), metric.value)
        yield from families.values()
        if texts:
            yield InfoMetricFamily(PREFIX + "member", "The version and the role of the member", texts)


def _help(metric: Metric) -> str:
    return f"{metric.help} ({metric.unit})" if metric.unit else metric.help


def _add_samples(family: Family, labels: dict[str, str], value: float | Histogram | Summary) -> None:
    if isinstance(value, Summary):
        family.add_sample(family.name + "_count", labels, value.count)
        family.add_sample(family.name + "_sum", labels, value.sum)
        return
    if not isinstance(value, Histogram):
        family.add_sample(family.name + ("_total" if family.type == Kind.COUNTER.value else ""), labels, value)
        return
    totals = list(accumulate(value.counts))
    for bound_s, total in zip(BOUNDS_S, totals, strict=True):
        family.add_sample(family.name + "_bucket", {**labels, "le": floatToGoString(bound_s)}, total)  # type: ignore[no-untyped-call]
    family.add_sample(family.name + "_count", labels, totals[-1])
    family.add_sample(family.name + "_sum", labels, value.sum_s)


def server_metrics(server: ServerStatus) -> Iterator[Metric]:
    """Yield a server's metrics for Prometheus. Unlike `mntr`, this works without a quorum, when it is needed most.

    A proxy reports `proxy_serving` instead of `serving`, so that alerts and sums over `serving` cover only members.
    """
    serves, text = int(server.serving and server.has_leader), "1 while reads and writes are served"
    if server.backend.is_proxy:
        yield gauge("proxy_serving", serves, "", text, PARENT)
    else:
        yield gauge("serving", serves, "", text, PARENT)
    if server.serving:
        yield from server.metrics()


class ZooKeeperCollector(Collector):
    """Exports the `mntr` metrics as ZooKeeper's provider does: no prefix, no `_total`, latencies as summaries in ms."""

    def __init__(self, source: MetricSource, monotonic_s: Callable[[], float]) -> None:
        self._source = source
        self._monotonic_s = monotonic_s
        #: By name, two earlier copies of a histogram's counts, and when the newer one was taken.
        self._windows: dict[str, tuple[Sequence[int], Sequence[int], float]] = {}

    def collect(self) -> Iterator[Family]:
        families: dict[str, Family] = {}
        for metric in self._source():
            if isinstance(metric.value, Histogram):
                if metric.zookeeper_name:
                    yield self._summary(metric.zookeeper_name, metric.help, metric.value)
            elif not isinstance(metric.value, str) and metric.has_zookeeper_form:
                # The library adds `_total` to a counter's name, which ZooKeeper's dashboards would not find.
                kind = "unknown" if metric.kind is Kind.COUNTER else metric.kind.value
                family = families.setdefault(metric.name, Family(metric.name, _help(metric), kind))
                _add_samples(family, dict(metric.labels), metric.value)
        yield from families.values()

    def _summary(self, name: str, help_text: str, histogram: Histogram) -> Family:
        now_s = self._monotonic_s()
        older, newer, taken_s = self._windows.setdefault(name, ((), (), now_s))
        if now_s - taken_s >= QUANTILE_WINDOW_S / 2:
            older = newer
            self._windows[name] = (older, list(histogram.counts), now_s)
        family = Family(name, f"{help_text} (ms)", "summary")
        for rank in QUANTILES:
            family.add_sample(name, {"quantile": str(rank)}, histogram.quantile_s(rank, older) * 1000)
        family.add_sample(name + "_count", {}, histogram.count)
        family.add_sample(name + "_sum", {}, histogram.sum_s * 1000)
        return family
