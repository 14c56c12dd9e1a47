"""GET /metrics, for Prometheus. docs/reference/metrics.md names each metric with its unit."""

from __future__ import annotations

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.exposition import generate_latest
from prometheus_client.registry import Collector

from znoded.http.route import Call, Reply

#: Every Prometheus and every agent reads this version, and the metrics need nothing of a later one.
CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class Metrics:
    """What the collectors have, and the metrics of the process, in Prometheus' text format."""

    def __init__(self, *collectors: Collector) -> None:
        self._registry = CollectorRegistry()
        for collector in collectors:
            self._registry.register(collector)
        ProcessCollector(registry=self._registry)

    async def scrape(self, call: Call) -> Reply:
        """All of them."""
        return Reply(generate_latest(self._registry), CONTENT_TYPE)
