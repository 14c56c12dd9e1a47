"""The one type of all metrics, and the functions that declare one.

A metric called `x` is `znoded_x` in Prometheus (`znoded_x_total` if it is a counter). A server's metrics without labels
are also `zk_x` in `mntr` and `x` in `/commands/monitor`. Each has a row in docs/reference/metrics.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import Enum, auto
from urllib.parse import quote

from znoded.metrics.histogram import Histogram


@dataclass(slots=True)
class Summary:
    """The count, the sum and the extremes of some values. All are 0 without a value."""

    count: int = 0
    sum: int = 0
    min: int = 0
    max: int = 0

    def observe(self, value: int, count: int) -> None:
        """A value was seen so many times."""
        if value < self.min or not self.count:
            self.min = value
        if value > self.max:
            self.max = value
        self.count += count
        self.sum += value * count

    def __add__(self, other: Summary) -> Summary:
        least = min((each.min for each in (self, other) if each.count), default=0)
        return Summary(self.count + other.count, self.sum + other.sum, least, max(self.max, other.max))


#: The percentiles that ZooKeeper's `mntr` reports for a latency.
PERCENTILES = {"p50": 0.5, "p95": 0.95, "p99": 0.99, "p999": 0.999}

Labels = Mapping[str, str]


class Kind(Enum):
    """The values are Prometheus' names of the types."""

    GAUGE = "gauge"
    COUNTER = "counter"
    HISTOGRAM = "histogram"
    SUMMARY = "summary"
    INFO = "info"


class Workers(Enum):
    """How a server with workers gets the value."""

    #: The parent's own: it is about the replicated state, the back end or the parent's process.
    PARENT = auto()
    #: The sum over the parent and its workers. A worker that ended stays in counters and histograms.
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
    #: Of a histogram that ZooKeeper has too. It is also reported under this name, in ms.
    zookeeper_name: str = ""
    #: False if it is reported under ZooKeeper's name only.
    has_znoded_name: bool = True

    @property
    def series(self) -> tuple[str, frozenset[tuple[str, str]]]:
        """The same in every process that reports this series."""
        return self.name, frozenset(self.labels.items())

    @property
    def has_zookeeper_form(self) -> bool:
        """ZooKeeper's metrics have no label but `key`, whose value `mntr` puts in front of the name."""
        return self.labels.keys() <= {"key"}

    def __add__(self, other: Metric) -> Metric:
        match self.value, other.value:
            case (Histogram() as own, Histogram() as others):
                return replace(self, value=own + others)
            case (int() | float() as number, int() | float() as addend):
                return replace(self, value=number + addend)
        raise TypeError(f"{self.name} cannot be summed")


#: Called for each scrape; nothing is kept in between.
MetricSource = Callable[[], Iterable[Metric]]


def gauge(name: str, value: float, unit: str, help: str, workers: Workers, **labels: str) -> Metric:
    """A number that goes up and down."""
    return Metric(Kind.GAUGE, name, value, unit, help, workers, labels)


def counter(name: str, value: float, unit: str, help: str, workers: Workers, **labels: str) -> Metric:
    """A number that only grows while the process lives. The name has no `_total`."""
    return Metric(Kind.COUNTER, name, value, unit, help, workers, labels)


def durations(
    name: str, value: Histogram, help: str, workers: Workers, zookeeper_name: str = "", **labels: str
) -> Metric:
    """A histogram. The name ends in `_seconds`."""
    return Metric(Kind.HISTOGRAM, name, value, "seconds", help, workers, labels, zookeeper_name)


def sizes(name: str, value: Summary, unit: str, help: str, workers: Workers, **labels: str) -> Metric:
    """A summary without quantiles. `mntr` also has its mean and its extremes."""
    return Metric(Kind.SUMMARY, name, value, unit, help, workers, labels)


def info(name: str, value: str) -> Metric:
    """A string. In Prometheus it is a label of `znoded_member_info`."""
    return Metric(Kind.INFO, name, value, "", "", PARENT, {})


def zookeeper_only(metric: Metric) -> Metric:
    """A member's metric at a proxy: sums and alerts over znoded's names stay about members."""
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
    """Readers of `mntr` split its lines at white space, and a znode's name may have some."""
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
    """As in ZooKeeper, the mean is a float, everything else is whole, and all are 0 before the first observation."""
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
