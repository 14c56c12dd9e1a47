"""The HTTP listeners for operators: the admin listener, and the port of ZooKeeper's Prometheus metrics provider."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.exposition import generate_latest
from prometheus_client.registry import Collector
from twisted.internet.address import IPv4Address, IPv6Address
from twisted.internet.error import CannotListenError
from twisted.logger import Logger

from znoded.access.operator import OperatorAccess
from znoded.admin.listener.gate import Access, Gate
from znoded.admin.listener.limits import ADMIN_CONNECTIONS, METRICS_CONNECTIONS, UNREAD_BYTES, OperatorSite
from znoded.admin.listener.route import Call, Reply, Route, RunsOn
from znoded.admin.listener.router import Router
from znoded.common.addresses import Address
from znoded.common.metrics.metric import Metric, MetricSource
from znoded.config.memory import buffer_bytes
from znoded.config.schema import AdminConfig
from znoded.config.tls_tables import TlsTable
from znoded.net.listen import Listener
from znoded.net.reactor.interface import Reactor
from znoded.status.certificates import CertificateExpiry
from znoded.status.process import StallMonitor
from znoded.status.prometheus import MetricCollector, ZooKeeperCollector, server_metrics
from znoded.status.server_status import ServerStatus

log = Logger()

#: Every Prometheus and agent reads this version of the text format, and the metrics need no later one.
CONTENT_TYPE = "text/plain; version=0.0.4; charset=utf-8"


class Metrics:
    """GET /metrics: serves the collectors' metrics and the standard process metrics in Prometheus' text format."""

    def __init__(self, *collectors: Collector) -> None:
        self._registry = CollectorRegistry()
        for collector in collectors:
            self._registry.register(collector)
        ProcessCollector(registry=self._registry)

    async def scrape(self, call: Call) -> Reply:
        return Reply(generate_latest(self._registry), CONTENT_TYPE)


METRICS_PORT_ROUTES = (Route("GET", "/metrics", Metrics.scrape, Access.STATUS, RunsOn.ALL),)


def server_sources(server: ServerStatus) -> tuple[MetricSource, ...]:
    """Return the metric sources of one member or proxy, excluding process-wide metrics."""
    return partial(server_metrics, server), CertificateExpiry(server.config).metrics


def zookeeper_collector(server: ServerStatus, reactor: Reactor) -> Collector:
    """Return a collector of the server's metrics under ZooKeeper's names. It is empty unless the server is serving."""
    return ZooKeeperCollector(lambda: server.metrics() if server.serving else (), reactor.seconds)


class OperatorListeners:
    """Runs the admin listener and the metrics port, if configured. `sources` supply extra metrics for both."""

    def __init__(self, server: ServerStatus, reactor: Reactor, *sources: MetricSource) -> None:
        self._server = server
        self._reactor = reactor
        self._stalls = StallMonitor(reactor)
        self._sites: list[OperatorSite] = []
        self._listeners: list[Listener] = []
        self._admin: Listener | None = None
        self._metrics_port: Listener | None = None
        self._is_withheld = False
        self.collector = self._own_collector(self._stalls.metrics, self._metrics, *sources)

    def _own_collector(self, *sources: MetricSource) -> Collector:
        """Return a collector of the server's metrics and those of `sources`, under znoded's names, not ZooKeeper's."""
        return MetricCollector(*server_sources(self._server), *sources)

    def _zookeeper_collector(self) -> Collector:
        return zookeeper_collector(self._server, self._reactor)

    def _publish(self, admin_url: str) -> None:
        """Advertise the admin URL in `envi`, so that a CLI command that knows only a client port can find it."""
        self._server.admin_url = admin_url

    async def open(self, router: Router) -> None:
        """Open the configured listeners. Raises CannotListenError."""
        config = self._server.config
        self._stalls.start()
        if config.admin.listen:
            unread_bytes = buffer_bytes(config, UNREAD_BYTES)
            site = OperatorSite(router, self._reactor, "admin", ADMIN_CONNECTIONS, router.gate, unread_bytes)
            try:
                self._admin = await self._listen(config.admin.listen, config.admin.tls, site)
                address = self._admin.getHost()
                if isinstance(address, IPv4Address | IPv6Address):
                    scheme = self._admin.url(has_tls=config.admin.tls is not None).partition(":")[0]
                    self._publish(f"{scheme}://{Address(address.host, address.port)}")
            except CannotListenError as error:
                if not config.admin.optional:
                    raise
                log.warn("running without the admin listener (admin.serverPort chooses its port): {error}", error=error)
        if not self._is_withheld:
            await self.resume()

    async def withhold(self) -> None:
        """Close the metrics port so that another process can bind it. Only `resume` reopens it; `open` does not."""
        self._is_withheld = True
        if listener := self._metrics_port:
            self._metrics_port = None
            self._listeners.remove(listener)
            self._sites.pop().abort_connections()
            await listener.stopListening()

    async def resume(self) -> None:
        """Open the metrics port, at startup or after `withhold` has closed it. Raises CannotListenError."""
        config, self._is_withheld = self._server.config, False
        if config.metrics.listen:
            without_admin = replace(config, admin=AdminConfig())  # `[admin]` does not apply to this port
            gate = Gate(lambda: without_admin, OperatorAccess(None, config.auth))
            router = Router(
                METRICS_PORT_ROUTES, [Metrics(self._zookeeper_collector(), self.collector)], RunsOn.ALL, gate
            )
            site = OperatorSite(router, self._reactor, "metrics", METRICS_CONNECTIONS)
            self._metrics_port = await self._listen(config.metrics.listen, config.metrics.tls, site)

    async def close(self) -> None:
        """Stop listening."""
        self._stalls.stop()
        self._admin = self._metrics_port = None
        while self._listeners:
            await self._listeners.pop().stopListening()

    def announce(self) -> Iterator[str]:
        """Yield the startup message with the web page's URL, if the admin listener is open."""
        if self._admin:
            yield f"The web page is at {self._admin.url(has_tls=self._server.config.admin.tls is not None)}"

    def abort_connections(self) -> None:
        """Abort all established HTTP connections. `close` only stops accepting new ones."""
        for site in self._sites:
            site.abort_connections()

    async def _listen(self, endpoint: str, tls: TlsTable | None, site: OperatorSite) -> Listener:
        self._listeners.append(listener := await site.open(endpoint, tls))
        self._sites.append(site)
        return listener

    def _metrics(self) -> Iterator[Metric]:
        for site in self._sites:
            yield from site.metrics()
