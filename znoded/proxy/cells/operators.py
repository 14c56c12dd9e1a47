"""The admin endpoints of a proxy for several clusters ("cells"): the state, readiness and metrics of each cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial
from http import HTTPStatus

from prometheus_client.metrics_core import Metric as Family
from prometheus_client.registry import Collector
from twisted.internet.defer import gatherResults
from twisted.internet.interfaces import IReactorTime

from znoded.admin.listener.listeners import OperatorListeners, server_sources, zookeeper_collector
from znoded.admin.listener.route import Call, Reply, redirect
from znoded.admin.responses.cluster import CellList
from znoded.common.metrics.metric import Metric, MetricSource
from znoded.net.http.errors import not_found
from znoded.net.reactor.interface import Reactor
from znoded.proxy.cells.cell import Cell
from znoded.proxy.cells.router import Router
from znoded.status.prometheus import MetricCollector

#: The longest time after startup for which a cell that is loading its first snapshot keeps the proxy unready.
LOADING_S = 60.0
#: For this long after startup, a cell that has no upstream yet also counts as loading.
DIALLING_S = 3.0


class ByCell(Collector):
    """A Prometheus collector that merges the process's metrics with each cluster's, which get the label `cell`."""

    def __init__(self, cells: Mapping[str, Collector], process: Collector | None = None) -> None:
        self._collectors = [({"cell": name}, collector) for name, collector in cells.items()]
        self._collectors += [({}, process)] if process else []

    def collect(self) -> Iterator[Family]:
        families: dict[str, Family] = {}
        for label, collector in self._collectors:
            for family in collector.collect():
                samples = [sample._replace(labels=label | sample.labels) for sample in family.samples]
                family.samples = []
                families.setdefault(family.name, family).samples += samples
        return iter(families.values())


class CellsOperators(OperatorListeners):
    """The admin listeners of a multi-cluster proxy. Metrics are per cluster (`cell_metrics`) or global (`sources`)."""

    def __init__(
        self, router: Router, reactor: Reactor, cell_metrics: Callable[[Cell], Iterator[Metric]], *sources: MetricSource
    ) -> None:
        self._router = router
        self._cell_metrics = cell_metrics
        super().__init__(router.default.status, reactor, router.metrics, *sources)

    def _own_collector(self, *sources: MetricSource) -> Collector:
        cells = {
            name: MetricCollector(*server_sources(cell.status), partial(self._cell_metrics, cell))
            for name, cell in self._router.cells.items()
        }
        return ByCell(cells, MetricCollector(*sources))

    def _publish(self, admin_url: str) -> None:
        for name, cell in self._router.cells.items():
            cell.status.admin_url = f"{admin_url}/cells/{name}"

    def _zookeeper_collector(self) -> Collector:
        cells = self._router.cells.items()
        return ByCell({name: zookeeper_collector(cell.status, self._reactor) for name, cell in cells})


class Cells:
    """Serves the admin routes that cover all of a proxy's clusters. `other_fault()` gives process-wide faults."""

    def __init__(self, router: Router, clock: IReactorTime, other_fault: Callable[[], str]) -> None:
        self.by_name = router.cells
        self.default = router.default
        self._router = router
        self._clock = clock
        self._other_fault = other_fault
        self._started_s = clock.seconds()
        self._was_ready = False

    async def show(self, call: Call) -> CellList:
        """Return each cluster's state, the default cluster's name, and the tenants that exist in several clusters."""
        cells, conflicts = self.default.upstream_status.cells(), sorted(self._router.conflicts)
        return {"default": self.default.name, "cells": cells, "conflicts": conflicts}

    async def default_page(self, call: Call) -> Reply:
        """Redirect to the web page of the default cluster, which serves the clients that match no routing rule."""
        return redirect(f"cells/{self.default.name}/")

    async def page(self, call: Call) -> Reply:
        """Redirect `/cells/NAME` to `/cells/NAME/`, because the web page uses relative links."""
        if call.name not in self.by_name:
            raise not_found(f"No such cell. There are {', '.join(self.by_name)}.")
        return redirect(f"{call.name}/")

    async def readiness(self, call: Call) -> Reply:
        """Answer a readiness probe: 200 if any cluster behind the proxy is ready or, with `cell=NAME`, all named ones.

        One ready cluster suffices, or the outage of one cluster would take every proxy out of the load balancer.
        """
        names = [name.decode(errors="replace") for name in call.texts("cell")]
        if not self.by_name.keys() >= set(names):
            return Reply(b"no such cell\n", status=HTTPStatus.NOT_FOUND)
        cells = [self.by_name[name] for name in dict.fromkeys(names or self.by_name)]
        faults = await gatherResults([cell.health.readiness() for cell in cells])
        faults = [fault or self._other_fault() for fault in faults]
        if names:
            is_ready = not any(faults)
        else:
            is_ready = not all(faults) and (self._was_ready or not any(map(self._is_loading, cells)))
            self._was_ready |= is_ready
        lines = [f"cell {cell.name}: {fault or 'ready'}\n" for cell, fault in zip(cells, faults, strict=True)]
        status = HTTPStatus.OK if is_ready else HTTPStatus.SERVICE_UNAVAILABLE
        return Reply("".join(["ready\n" if is_ready else "not ready\n", *lines]).encode(), status=status)

    def _is_loading(self, cell: Cell) -> bool:
        """Return whether the proxy is still loading this cluster's first snapshot. A rolling restart waits for that."""
        waited_s = self._clock.seconds() - self._started_s
        return not cell.availability.serving and waited_s < (LOADING_S if cell.upstream.address else DIALLING_S)
