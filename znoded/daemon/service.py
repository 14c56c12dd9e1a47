"""The start and the stop of a process that serves clients, whether it is a member or a proxy."""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import Any

from twisted.application.service import MultiService, Service
from twisted.internet.defer import CancelledError, Deferred, gatherResults, maybeDeferred
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.api.site import ApiSite
from znoded.config import Config
from znoded.daemon.options import FrontEndOptions
from znoded.net.exit import exit_in_failure, exit_on_fatal_errors, limit_stop, until_next_signal
from znoded.net.garbage_collection import GarbageCollection
from znoded.net.listen import Listener
from znoded.net.process import ProcessService
from znoded.net.reactor import set_up_reactor
from znoded.net.supervisor import Supervisor
from znoded.server.drain import Drainable
from znoded.server.feed.listener import listen_for_proxies
from znoded.server.front_end import FrontEnd
from znoded.workers.pool import Pool

log = Logger()

#: So long, at most, a thread waits for a reactor that is busy. The disk rests meanwhile: the log's thread gets a batch
#: just before the last one is applied. With less, the reactor and a large checkpoint lose more by taking turns.
SWITCH_INTERVAL_S = 0.0001


def process_service(options: FrontEndOptions, make: Callable[[Any, Supervisor], Service]) -> MultiService:
    """The top service of the process, with the one that `make(reactor, supervisor)` gives."""
    reactor = set_up_reactor()
    reactor.callWhenRunning(exit_on_fatal_errors)
    sys.setswitchinterval(SWITCH_INTERVAL_S)
    for note in options.notes:
        log.warn("{note}", note=note)
    service = ProcessService(options.parent, reactor, options.config.logging.format)
    make(reactor, Supervisor(options.parent)).setServiceParent(service)
    return service


class FrontEndService(Service):
    """Runs a front end with its native API and its port for proxies, and ends the process when it cannot start."""

    #: What messages call it.
    kind: str
    _front_end: FrontEnd

    def __init__(self, config: Config, reactor: Any, supervisor: Supervisor | None) -> None:
        self._config = config
        self._reactor = reactor
        self._supervisor = supervisor or Supervisor()
        self._garbage = GarbageCollection(reactor)
        self._pool: Pool | None = None
        self._api: ApiSite | None = None
        self._api_port: Listener | None = None
        self._proxy_port: Listener | None = None
        self._starting: Deferred[None] | None = None
        self._closing: Deferred[None] | None = None

    async def _start(self) -> None:
        """Start the front end and all else, then `_open_ports`."""
        raise NotImplementedError

    async def _close(self) -> None:
        """End `_starting`, then stop all that has started, with `_stop_front_end`."""
        raise NotImplementedError

    def startService(self) -> None:
        """Begin to start; the reactor has to run before a failure can stop it."""
        super().startService()  # type: ignore[no-untyped-call]
        self._supervisor.starting()
        self._garbage.start()
        self._reactor.callWhenRunning(self._begin)

    def _begin(self) -> None:
        self._starting = Deferred.fromCoroutine(self._start())
        self._starting.addErrback(self._failed)

    def _make_pool(self, *front_ends: FrontEnd) -> None:
        """As soon as the front ends are made."""
        self._pool = Pool(self._reactor, self._config, front_ends) if self._config.client.workers else None

    def _with_workers(self, readiness: Callable[[], Deferred[str]]) -> Callable[[], Deferred[str]]:
        return lambda: readiness().addCallback(lambda fault: fault or self._workers_fault())

    def _workers_fault(self) -> str:
        return self._pool.fault if self._pool else ""

    async def _start_workers(self) -> None:
        """Just before the front ends start."""
        if self._pool:
            await self._pool.start()

    async def _open_ports(self) -> None:
        """The last step of the start."""
        self._proxy_port = await listen_for_proxies(self._reactor, self._config, self._front_end.feed)
        if self._config.api.listen:
            self._api = ApiSite(self._front_end, self._reactor)
            self._api.start()
            self._api_port = await self._api.listen(self._config.api.listen)
        self._garbage.freeze()
        self._supervisor.started("running")

    def _failed(self, failure: Failure) -> None:
        """Errors of the system and those with a class of their own say what is wrong; any other needs its traceback."""
        if failure.check(CancelledError):
            return  # by `_stop`
        if failure.type.__module__ == "builtins" and not failure.check(OSError):
            log.failure("the {kind} cannot start", failure, kind=self.kind)
        exit_in_failure(self._reactor, f"the {self.kind} cannot start: {failure.getErrorMessage()}")

    def stopService(self) -> Deferred[None]:
        """Send the clients elsewhere, finish what was begun for them, then close the admin listener."""
        super().stopService()  # type: ignore[no-untyped-call]
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        drain_s = self._config.client.drain_ms / 1000
        self._supervisor.stopping(drain_s)
        stopped = limit_stop(self._reactor, drain_s)
        try:
            if drain_s and self._closing is None:
                await self._close_ports()
                draining = self._drain(list(self._api.open_channels) if self._api else [])
                if self._pool and self._front_end.is_draining:
                    draining = gatherResults([draining, self._pool.drain()]).addCallback(lambda _both: None)
                await until_next_signal(self._reactor, draining)
            await (self._closing or self._close())
        finally:
            stopped()

    def _drain(self, api_connections: list[Drainable]) -> Deferred[None]:
        return self._front_end.drain(api_connections)

    async def _close_ports(self) -> None:
        ports, self._api_port, self._proxy_port = (self._api_port, self._proxy_port), None, None
        for port in filter(None, ports):
            await port.stopListening()

    async def _stop_front_end(self) -> None:
        await self._close_ports()
        if self._api:
            await self._api.stop()
        if self._pool:
            await self._pool.stop()
        await maybeDeferred(self._front_end.stop)
