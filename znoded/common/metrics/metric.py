"""The `Metric` type, and a constructor for each kind of metric.

A metric called `x` is `znoded_x` in Prometheus (`znoded_x_total` if it is a counter). A server's metrics without labels
are also `zk_x` in `mntr` and `x` in `/commands/monitor`. Each has a row in docs/reference/metrics.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from urllib.parse import quote

from znoded.common.metrics.histogram import Histogram


@dataclass(slots=True)
class Summary:
    """The count, sum, minimum and maximum of the observed values. All are 0 before the first observation."""

    count: int = 0
    sum: int = 0
    min: int = 0
    max: int = 0

    def observe(self, value: int, count: int) -> None:
        """Record `count` observations of `value`."""
        if value < self.min or not self.count:
            self.min = value
        if value > self.max:
            self.max = value
        self.count += count
        self.sum += value * count

    def __add__(self, other: Summary) -> Summary:
        smallest = min((each.min for each in (self, other) if each.count), default=0)
        return Summary(self.count + other.count, self.sum + other.sum, smallest, max(self.max, other.max))


#: The percentiles that ZooKeeper's `mntr` reports for a latency.
PERCENTILES = {"p50": 0.5, "p95": 0.95, "p99": 0.99, "p999": 0.999}

Labels = Mapping[str, str]


class Kind(Enum):
    """The type of a metric. The values are Prometheus' type names."""

    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"
    SUMMARY = "summary"
    INFO = "info"


class Workers(Enum):
    """How a metric is aggregated over a server's parent and worker processes."""

    #: The parent's value only, for metrics about the replicated state, the back end or the parent process.
    PARENT = auto()
    #: The sum over the parent and its workers. Counters and histograms include workers that have exited.
    SUM = auto()
    #: Computed from the request statistics of all the processes together, which `srst` resets.
    POOLED = auto()


PARENT, SUM, POOLED = Workers.PARENT, Workers.SUM, Workers.POOLED


@dataclass(frozen=True, slots=True)
class Metric:
    """One series, with its value at the time of a scrape."""

    kind: Kind
    name: str
    value: int | float | str | Histogram | Summary
    unit: str
    help: str
    workers: Workers
    labels: Labels
    #: ZooKeeper's name for this histogram, if any. It is also reported under that name, in ms.
    zookeeper_name: str = ""
    #: False if it is reported under ZooKeeper's name only.
    has_znoded_name: bool = True

    @property
    def series(self) -> tuple[str, frozenset[tuple[str, str]]]:
        """The name and labels, which identify this series across processes."""
        return self.name, frozenset(self.labels.items())

    @property
    def has_zookeeper_form(self) -> bool:
        """Whether `mntr`, which has no labels, can show this metric. It can only fold the label `key` into the name."""
        return self.labels.keys() <= {"key"}

    def __add__(self, other: Metric) -> Metric:
        match self.value, other.value:
            case (Histogram() as own, Histogram() as others):
                return replace(self, value=own + others)
            case (int() | float() as number, int() | float() as addend):
                return replace(self, value=number + addend)
        raise TypeError(f"{self.name} cannot be summed")


#: A function that returns current metrics. It is called on each scrape; nothing is cached.
MetricSource = Callable[[], Iterable[Metric]]


def gauge(name: str, value: float, unit: str, help: str, workers: Workers, **labels: str) -> Metric:
    """Create a gauge: a number that goes up and down. `workers` says how to aggregate it over worker processes."""
    return Metric(Kind.GAUGE, name, value, unit, help, workers, labels)


def counter(name: str, value: float, unit: str, help: str, workers: Workers, **labels: str) -> Metric:
    """Create a counter, which only grows during the process's lifetime. Pass `name` without `_total`."""
    return Metric(Kind.COUNTER, name, value, unit, help, workers, labels)


def durations(
    name: str, value: Histogram, help: str, workers: Workers, zookeeper_name: str = "", **labels: str
) -> Metric:
    """Create a histogram of durations. `name` must end in `_seconds`. `zookeeper_name` is its name in `mntr`."""
    return Metric(Kind.HISTOGRAM, name, value, "seconds", help, workers, labels, zookeeper_name)


def sizes(name: str, value: Summary, unit: str, help: str, workers: Workers, **labels: str) -> Metric:
    """Create a summary of sizes, without quantiles. `mntr` also reports its mean, minimum and maximum."""
    return Metric(Kind.SUMMARY, name, value, unit, help, workers, labels)


def info(name: str, value: str) -> Metric:
    """Create a string metric. In Prometheus it is a label of `znoded_member_info`."""
    return Metric(Kind.INFO, name, value, "", "", PARENT, {})


def zookeeper_only(metric: Metric) -> Metric:
    """Return a copy of the metric that is reported only under its ZooKeeper name, and not as `znoded_*`.

    A proxy uses this for metrics that members also report, so that sums and alerts on `znoded_*` cover only members.
    """
    return replace(metric, has_znoded_name=False)


def monitor_values(metrics: Iterable[Metric]) -> dict[str, int | float | str]:
    """The keys and values of `mntr`, without the prefix `zk_`."""
    values: dict[str, int | float | str] = {}
    for metric in metrics:
        if isinstance(metric.value, Histogram):
            if metric.zookeeper_name:
                values |= _summary_ms(metric.zookeeper_name, metric.value)
        elif metric.has_zookeeper_form:
            name = "_".join((*map(_as_one_word, metric.labels.values()), metric.name))
            if isinstance(metric.value, Summary):
                values |= _summary(name, metric.value)
            else:
                values[name] = round(metric.value, 4) if isinstance(metric.value, float) else metric.value
    return values


def _as_one_word(text: str) -> str:
    """Percent-encode whitespace, unprintable characters and "%" in a label. `mntr` parsers split at whitespace."""
    return "".join(each if each.isprintable() and each not in " %" else quote(each) for each in text)


def _summary(name: str, summary: Summary) -> dict[str, int | float]:
    return {
        f"avg_{name}": round(summary.sum / summary.count, 4) if summary.count else 0.0,
        f"min_{name}": summary.min,
        f"max_{name}": summary.max,
        f"cnt_{name}": summary.count,
        f"sum_{name}": summary.sum,
    }


def _summary_ms(name: str, histogram: Histogram) -> dict[str, int | float]:
    """Return a histogram's `mntr` values in ms, all 0 if it is empty. As in ZooKeeper, only the mean is a float."""
    count = histogram.count
    return {
        f"avg_{name}": round(histogram.sum_s * 1000 / count, 4) if count else 0.0,
        f"min_{name}": int(histogram.min_s * 1000) if count else 0,
        f"max_{name}": int(histogram.max_s * 1000),
        f"cnt_{name}": count,
        f"sum_{name}": int(histogram.sum_s * 1000),
        **{
            f"{key}_{name}": int(histogram.quantile_s(rank) * 1000) if count else 0 for key, rank in PERCENTILES.items()
        },
    }
