"""Assembles a proxy that serves several cells (clusters) on shared ports. The cells start independently."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import partial

from twisted.internet.defer import Deferred
from twisted.internet.error import CannotListenError
from twisted.logger import Logger

from znoded.common.metrics.metric import Metric
from znoded.config import Config
from znoded.config.several_cells import cell_config, default_cell
from znoded.daemon.admin_routes import cells_router
from znoded.daemon.common_features import (
    Workers,
    admin_listener,
    memory_monitor,
    port,
    process_features,
    proxy_port,
    slow_log,
)
from znoded.daemon.features import Feature, drain_features, metrics_of, start_features, stop_features
from znoded.daemon.proxy import Proxy, assemble_proxy
from znoded.daemon.server import Hosting, api_backend
from znoded.daemon.service import Process
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.contexts import TlsFilesError
from znoded.proxy.cells.api import SharedSite
from znoded.proxy.cells.cell import Cell
from znoded.proxy.cells.operators import Cells, CellsOperators
from znoded.proxy.cells.router import Router
from znoded.server.admission import Occupancy
from znoded.status.slow_log import measured_requests

log = Logger()


def assemble_cells(
    config: Config, reactor: Reactor, next_hosting: Callable[[], Hosting], assemble: Callable[[Config, Hosting], Proxy]
) -> tuple[Router, dict[str, Proxy]]:
    """Build a proxy for each cell (cluster), and the router that assigns client connections to those proxies.

    `next_hosting()` is called once per cell. It must return the same listeners each time, as all cells share the ports.
    """
    proxies: dict[str, Proxy] = {}
    occupancy = Occupancy(config.limits.connections)

    def make_cell(name: str, router: Router) -> Cell:
        is_default = name == default_cell(config)
        hosting = replace(next_hosting(), has_own_ports=is_default, router=router, cell_name=name, occupancy=occupancy)
        proxy = proxies[name] = assemble(cell_config(config, name), hosting)
        front_end = proxy.server.front_end
        return Cell(
            name,
            front_end.state,
            front_end.availability,
            front_end.connections,
            front_end.backend,
            proxy.health,
            front_end.words.server,
            proxy.status,
        )

    return Router(config, reactor, make_cell), proxies


def cells_features(process: Process, own_keys: Collection[str] = ()) -> list[Feature]:
    """Return the components of a proxy in front of several clusters. It counts as started once its ports are open.

    `own_keys` are the configuration keys that the proxy sets itself, instead of inheriting them from the clusters.
    """
    config, reactor = process.config, process.reactor
    workers = Workers(config, reactor)
    listening: Deferred[None] = Deferred()
    router, proxies = assemble_cells(
        config,
        reactor,
        lambda: replace(workers.hosting(), on_listening=partial(listening.callback, None)),
        lambda its_config, hosting: assemble_proxy(its_config, reactor, own_keys, hosting=hosting),
    )
    servers = {name: proxy.server for name, proxy in proxies.items()}
    front_ends = [server.front_end for server in servers.values()]
    endpoint = config.api.listen
    site = SharedSite(router, lambda cell: api_backend(servers[cell.name])) if endpoint else None

    def api_metrics_of(cell: Cell) -> Iterator[Metric]:
        if site:
            yield from site.metrics_of(cell)

    first = [*process_features(process, memory_monitor(process, front_ends)), Feature(may_wait=lambda: True)]
    features = [
        *workers.features(front_ends, router.start, lambda: list(site.open_channels) if site else []),
        Feature(stop=router.stop),
        *([Feature(stop=site.stop, metrics=[site.metrics])] if site else []),
        *(
            _in_background(process, _cell_features(process, cell, proxies[name], site))
            for name, cell in router.cells.items()
        ),
        Feature(start=lambda: listening),
        *([port(partial(site.listen, endpoint))] if site and endpoint else []),
    ]
    operators = CellsOperators(router, reactor, api_metrics_of, *metrics_of(first), *metrics_of(features))
    routes = cells_router(Cells(router, reactor, workers.fault), servers, operators.collector)
    return [*first, admin_listener(operators, routes), *features]


def _cell_features(process: Process, cell: Cell, proxy: Proxy, site: SharedSite | None) -> list[Feature]:
    feed_port = proxy_port(proxy.server)

    async def listen_for_proxies() -> None:
        try:
            await feed_port.start()
        except (CannotListenError, TlsFilesError) as error:  # not fatal: other cells may have been serving for days
            log.error("no proxy can follow cell {cell} here until a restart: {error}", cell=cell.name, error=error)

    return [
        Feature(start=proxy.start),
        slow_log(process.reactor, lambda: measured_requests(cell.state.stats, process.config)),
        Feature(start=lambda: site.add(cell) if site else None, stop=proxy.server.edits.backend.stop),
        Feature(start=process.garbage.freeze),
        replace(feed_port, start=listen_for_proxies),
    ]


def _in_background(process: Process, features: list[Feature]) -> Feature:
    """Combine components into one that starts them in the background, since their cluster may never be reachable."""
    starting: list[Deferred[None]] = []

    def start() -> None:
        starting.append(Deferred.fromCoroutine(start_features(features)).addErrback(process.failed))

    async def stop() -> None:
        for each in starting:
            each.cancel()
            await each
        await stop_features(features)

    return Feature(start, stop, partial(drain_features, features))
