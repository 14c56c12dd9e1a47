"""The start and the stop of a proxy with several cells. No cell waits for another."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, succeed
from twisted.internet.error import CannotListenError
from twisted.logger import Logger

from znoded.access import kerberos
from znoded.cells.api import SharedSite
from znoded.cells.cell import Cell
from znoded.cells.operators import CellsOperators
from znoded.cells.router import Router
from znoded.config import Config
from znoded.daemon.service import FrontEndService
from znoded.net.listen import Listener
from znoded.net.supervisor import Supervisor
from znoded.net.tls import TlsFilesError
from znoded.proxy.proxy import Proxy
from znoded.server.drain import Drainable
from znoded.server.feed.listener import listen_for_proxies
from znoded.status.figures import Figure, FigureSource
from znoded.status.process import garbage_figures
from znoded.status.slow_log import SlowLog, measured_requests

log = Logger()


class CellsService(FrontEndService):
    """Runs a proxy for each of `proxy.cells`, behind shared ports."""

    kind = "proxy"

    def __init__(
        self, config: Config, reactor: Any, supervisor: Supervisor | None = None, own_keys: Collection[str] = ()
    ) -> None:
        """`own_keys` are those that the proxy does not inherit from its cells."""
        super().__init__(config, reactor, supervisor)
        self._own_keys = own_keys
        self._router: Router | None = None
        self._operators: CellsOperators | None = None
        self._shared: SharedSite | None = None
        self._starting_cells: list[Deferred[None]] = []
        self._slow_logs: list[SlowLog] = []
        self._feed_ports: list[Listener] = []

    async def _start(self) -> None:
        config, reactor = self._config, self._reactor
        self._router = router = Router(config, reactor, lambda each: Proxy(each, reactor, self._own_keys))
        self._front_end = host = router.default.proxy
        self._make_pool(*(cell.proxy for cell in router.cells.values()))
        if config.auth.kerberos:
            kerberos.prepare(config.auth.kerberos)
        if config.api.listen:
            self._api = self._shared = SharedSite(router, reactor)
        sources: list[FigureSource] = [partial(garbage_figures, self._garbage)]
        sources += [self._shared.figures] if self._shared else []
        self._operators = CellsOperators(router, reactor, self._api_figures, *sources)
        await self._operators.open_pages(self._workers_fault)
        await self._start_workers()
        listening: Deferred[None] = Deferred()
        host.on_listening = partial(listening.callback, None)
        router.start()
        for cell in router.cells.values():
            self._starting_cells.append(Deferred.fromCoroutine(self._start_cell(cell)).addErrback(self._failed))
        await listening
        if self._shared and config.api.listen:
            self._api_port = await self._shared.listen(config.api.listen)
        self._garbage.freeze()
        self._supervisor.started("running")

    async def _start_cell(self, cell: Cell) -> None:
        proxy = cell.proxy
        await proxy.start()
        slow_log = SlowLog(self._reactor, lambda: measured_requests(proxy.stats, self._config))
        slow_log.start()
        self._slow_logs.append(slow_log)
        if self._shared:
            self._shared.add(cell)
        self._garbage.freeze()
        try:
            port = await listen_for_proxies(self._reactor, proxy.config, proxy.feed)
        except (CannotListenError, TlsFilesError) as error:  # perhaps days after the start, with other cells in use
            log.error("no proxy can follow cell {cell} here until a restart: {error}", cell=cell.name, error=error)
        else:
            self._feed_ports += [port] if port else []

    def _api_figures(self, cell: Cell) -> Iterator[Figure]:
        if self._shared:
            yield from self._shared.figures_of(cell)

    def _drain(self, api_connections: list[Drainable]) -> Deferred[None]:
        return self._router.drain(api_connections) if self._router else succeed(None)

    async def _close_ports(self) -> None:
        await super()._close_ports()
        while self._feed_ports:
            await self._feed_ports.pop().stopListening()

    async def _close(self) -> None:
        for starting in filter(None, (self._starting, *self._starting_cells)):
            starting.cancel()  # it may wait for an upstream that never comes
            await starting
        for slow_log in self._slow_logs:
            slow_log.stop()
        await self._close_ports()
        if self._api:
            await self._api.stop()
        if self._pool:
            await self._pool.stop()
        if self._router:
            await self._router.stop()
        if self._operators:
            await self._operators.close()
        self._garbage.stop()
