"""`twistd znoded-proxy`: the command line, and the service made of it."""

from __future__ import annotations

import os
from collections.abc import Collection
from functools import partial
from typing import Any

from twisted.application.service import MultiService

from znoded.access import kerberos
from znoded.access.operator import OperatorAccess
from znoded.access.sasl_users import with_reloaded_users
from znoded.admin.listeners import OperatorListeners
from znoded.admin.login import Login
from znoded.admin.proxy_pages import proxy_pages
from znoded.admin.web_page import add_web_page
from znoded.api.metrics import api_figures
from znoded.api.page_routes import PageRoutes
from znoded.config import Config
from znoded.config.proxy_file import load_proxy
from znoded.daemon.cells_service import CellsService
from znoded.daemon.options import FrontEndOptions
from znoded.daemon.service import FrontEndService, process_service
from znoded.net.supervisor import Supervisor
from znoded.proxy.proxy import Proxy
from znoded.status.process import garbage_figures
from znoded.status.slow_log import SlowLog, measured_requests


class Options(FrontEndOptions):
    """The command line of `twistd znoded-proxy`; what is given there wins over the configuration file."""

    longdesc = "Serves ZooKeeper clients and the native API from a copy of a cluster's tree in memory."

    def __init__(self) -> None:
        super().__init__()
        self.own_keys: Collection[str] = ()
        self._upstream: list[str] = []

    def opt_upstream(self, addresses: str) -> None:
        """HOST:PORT[,HOST:PORT...]: peer ports of members, or proxy.listen of a standalone server or a proxy."""
        self._upstream += addresses.replace(",", " ").split()

    def load(self, overrides: dict[str, object]) -> None:
        if self._upstream:
            overrides["proxy.upstream"] = self._upstream
        self.config, self.own_keys, self.notes = load_proxy(self["config"], overrides)
        if self["config"] and os.path.isfile(path := os.path.abspath(self["config"])):
            self.config = with_reloaded_users(self.config, [path], lambda: load_proxy(path, overrides).config)


def makeService(options: Options) -> MultiService:
    """The service that runs one proxy and its admin listener."""
    service = CellsService if options.config.proxy.cells else ProxyService
    return process_service(options, partial(service, options.config, own_keys=options.own_keys))


class ProxyService(FrontEndService):
    """Runs a proxy with its admin listener."""

    kind = "proxy"

    def __init__(
        self, config: Config, reactor: Any, supervisor: Supervisor | None = None, own_keys: Collection[str] = ()
    ) -> None:
        """`own_keys` are those that the proxy does not inherit from its cluster."""
        super().__init__(config, reactor, supervisor)
        self._own_keys = own_keys
        self._operators: OperatorListeners | None = None
        self._slow_log: SlowLog | None = None

    async def _start(self) -> None:
        """It counts as started before it has an upstream: the members may be started only after it."""
        config, reactor = self._config, self._reactor
        self._front_end = proxy = Proxy(config, reactor, self._own_keys)
        self._make_pool(proxy)
        access = OperatorAccess(None, lambda: proxy.config.auth)
        self._operators = OperatorListeners(
            proxy.words.server, reactor, partial(garbage_figures, self._garbage), lambda: api_figures(self._api)
        )
        readiness = self._with_workers(proxy.look_at_readiness)
        pages = proxy_pages(proxy, self._operators.metrics, readiness, reactor, access)
        add_web_page(pages, PageRoutes(proxy, reactor, access))
        if config.auth.kerberos:
            kerberos.prepare(config.auth.kerberos)
        await self._operators.open(pages, Login(config, access))
        proxy.on_listening = partial(self._supervisor.started, "waiting for an upstream")
        await self._start_workers()
        await proxy.start()
        self._slow_log = SlowLog(reactor, lambda: measured_requests(proxy.stats, config))
        self._slow_log.start()
        await self._open_ports()

    async def _close(self) -> None:
        if self._starting:
            self._starting.cancel()  # it may wait for an upstream that never comes
            await self._starting
        if self._slow_log:
            self._slow_log.stop()
        if self._operators:
            await self._stop_front_end()
            await self._operators.close()
        self._garbage.stop()
