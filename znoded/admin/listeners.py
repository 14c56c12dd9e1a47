"""The HTTP listeners for operators: the admin listener, and the port of ZooKeeper's Prometheus metrics provider."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from typing import Any

from prometheus_client.registry import Collector
from twisted.internet.error import CannotListenError
from twisted.logger import Logger
from twisted.web.resource import Resource

from znoded.admin.connections import ADMIN_CONNECTIONS, METRICS_CONNECTIONS
from znoded.admin.login import Login
from znoded.admin.metrics import Metrics
from znoded.admin.site import AdminSite, Pages
from znoded.config.tls_tables import TlsTable
from znoded.net.listen import Listener
from znoded.status.certificates import CertificateExpiry
from znoded.status.figures import Figure, FigureSource
from znoded.status.prometheus import FigureCollector, ZooKeeperCollector, member_figures
from znoded.status.server_view import ServerView
from znoded.status.stalls import StallMonitor

log = Logger()


def server_sources(server: ServerView) -> tuple[FigureSource, ...]:
    """The figures of one member or proxy, without those of its process."""
    return partial(member_figures, server), CertificateExpiry(server.config).figures


def zookeeper_metrics(server: ServerView, reactor: Any) -> Collector:
    """Its figures under ZooKeeper's names; none while it does not serve."""
    return ZooKeeperCollector(lambda: server.figures() if server.serving else (), reactor.seconds)


class OperatorListeners:
    """Opens those that are configured. `sources` add their figures to the member's in the metrics of both."""

    def __init__(self, server: ServerView, reactor: Any, *sources: FigureSource) -> None:
        self._server = server
        self._reactor = reactor
        self._stalls = StallMonitor(reactor)
        self._sites: list[AdminSite] = []
        self._listeners: list[Listener] = []
        self.metrics = self._own_metrics(self._stalls.figures, self._figures, *sources)

    def _own_metrics(self, *sources: FigureSource) -> Collector:
        """Under znoded's names. `sources` have the figures of the process."""
        return FigureCollector(*server_sources(self._server), *sources)

    def _zookeeper_metrics(self) -> Collector:
        return zookeeper_metrics(self._server, self._reactor)

    async def open(self, admin_pages: Resource, login: Login | None = None) -> None:
        """Listen. Raises CannotListenError."""
        config = self._server.config
        self._stalls.start()
        if config.admin.listen:
            site = AdminSite(admin_pages, self._reactor, "admin", ADMIN_CONNECTIONS)
            site.login = login
            try:
                await self._listen(config.admin.listen, config.admin.tls, site)
            except CannotListenError as error:
                if not config.admin.optional:
                    raise
                log.warn("running without the admin listener (admin.serverPort chooses its port): {error}", error=error)
        if config.metrics.listen:
            root = Pages()  # type: ignore[no-untyped-call]
            root.putChild(b"metrics", Metrics(self._zookeeper_metrics(), self.metrics))
            site = AdminSite(root, self._reactor, "metrics", METRICS_CONNECTIONS)
            await self._listen(config.metrics.listen, config.metrics.tls, site)

    async def close(self) -> None:
        """Stop listening."""
        self._stalls.stop()
        while self._listeners:
            await self._listeners.pop().stopListening()

    def abort_connections(self) -> None:
        """Close the connections that `close` left open."""
        for site in self._sites:
            site.abort_connections()

    async def _listen(self, endpoint: str, tls: TlsTable | None, site: AdminSite) -> None:
        self._listeners.append(await site.open(endpoint, tls))
        self._sites.append(site)

    def _figures(self) -> Iterator[Figure]:
        for site in self._sites:
            yield from site.figures()
