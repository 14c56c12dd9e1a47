"""Metrics as Prometheus reads them."""

from __future__ import annotations

from math import isnan

import pytest
from prometheus_client import CollectorRegistry, generate_latest
from prometheus_client.registry import Collector
from twisted.internet.task import Clock

from tests.status.fakes import Server
from znoded.common.metrics.histogram import Histogram
from znoded.common.metrics.metric import PARENT, counter, durations, gauge, info
from znoded.process.garbage_collection import GarbageCollection
from znoded.status.process import INTERVAL_S, StallMonitor, garbage_metrics
from znoded.status.prometheus import QUANTILE_WINDOW_S, MetricCollector, ZooKeeperCollector, server_metrics


def scrape(collector: Collector) -> dict[str, float]:
    registry = CollectorRegistry()
    registry.register(collector)
    lines = [line.rpartition(" ") for line in generate_latest(registry).decode().splitlines() if line[0] != "#"]
    return {name: float(value) for name, _, value in lines}


def test_each_kind_of_metric_has_prometheus_naming() -> None:
    metrics = [
        counter("a", 1, "", "", PARENT),
        gauge("b", 2, "", "", PARENT, x='"'),
        gauge("b", 3, "", "", PARENT, x="y"),
        info("c", "d"),
    ]
    assert scrape(MetricCollector(lambda: metrics)) == {
        "znoded_a_total": 1,
        'znoded_b{x="\\""}': 2,
        'znoded_b{x="y"}': 3,
        'znoded_member_info{c="d"}': 1,
    }


def test_a_histogram_is_cumulative_and_includes_its_bounds() -> None:
    histogram = Histogram()
    histogram.observe(0.025, 3)
    histogram.observe(100.0)
    found = scrape(MetricCollector(lambda: [durations("t_seconds", histogram, "", PARENT)]))
    assert [found[f'znoded_t_seconds_bucket{{le="{bound}"}}'] for bound in (0.01, 0.025, 30.0, "+Inf")] == [0, 3, 3, 4]
    assert (found["znoded_t_seconds_count"], found["znoded_t_seconds_sum"]) == (4, pytest.approx(100.075))
    assert histogram.quantile_s(0.5) == 0.025
    assert 30 < histogram.quantile_s(0.99) <= 100


def test_zookeeper_s_names_have_no_prefix_and_its_quantiles_forget() -> None:
    clock, syncs = Clock(), Histogram()
    metrics = [
        counter("packets_sent", 7, "", "", PARENT),
        durations("s_seconds", syncs, "", PARENT, zookeeper_name="fsynctime"),
    ]
    collector = ZooKeeperCollector(lambda: metrics, clock.seconds)
    syncs.observe(0.5, 2)
    found = scrape(collector)
    assert (found["packets_sent"], found["fsynctime_count"], found["fsynctime_sum"]) == (7, 2, 1000)
    assert found['fsynctime{quantile="0.5"}'] == 500
    for _ in range(2):
        clock.advance(QUANTILE_WINDOW_S / 2)
        found = scrape(collector)
    assert isnan(found['fsynctime{quantile="0.5"}'])
    assert found["fsynctime_count"] == 2


def test_without_a_quorum_the_metrics_go_on_and_say_so() -> None:
    server = Server(has_leader=False, measured=[gauge("znode_count", 5, "", "", PARENT)])
    assert scrape(MetricCollector(lambda: server_metrics(server))) == {"znoded_serving": 0, "znoded_znode_count": 5}


def test_a_late_timer_is_a_stall() -> None:
    clock = Clock()
    monitor = StallMonitor(clock)
    monitor.start()
    clock.pump([INTERVAL_S, INTERVAL_S + 2, INTERVAL_S])
    monitor.stop()
    found = scrape(MetricCollector(monitor.metrics))
    assert (found["znoded_reactor_stalls_total"], found["znoded_reactor_delay_seconds_sum"]) == (1, pytest.approx(2))
    assert not clock.getDelayedCalls()


def test_garbage_collections_are_counted_by_generation() -> None:
    found = scrape(MetricCollector(lambda: garbage_metrics(GarbageCollection(Clock()))))
    assert found['znoded_gc_collections_total{generation="2"}'] == 0
