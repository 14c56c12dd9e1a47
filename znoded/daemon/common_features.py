"""The components (`Feature`s) that both members and proxies run, such as the HTTP API and worker processes."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred, gatherResults, maybeDeferred

from znoded.access import kerberos
from znoded.access.revocation_files import start_revocations
from znoded.admin.listener.listeners import OperatorListeners
from znoded.admin.listener.router import Router
from znoded.api.transport.site import ApiSite
from znoded.config import Config
from znoded.config.default_listener import how_to_open
from znoded.daemon.features import Feature
from znoded.daemon.front_end import FrontEnd, stop_all
from znoded.daemon.server import Hosting, Server, api_backend
from znoded.daemon.service import Process
from znoded.net.listen import Listener, reached_at
from znoded.net.reactor.interface import Reactor
from znoded.proxy.feed.listener import listen_for_proxies
from znoded.proxy.workers.pool import Pool
from znoded.server.drain import Drainable
from znoded.server.listeners import Listeners
from znoded.server.monitors.memory import MemoryMonitor
from znoded.status.process import garbage_metrics
from znoded.status.slow_log import SlowLog


def memory_monitor(process: Process, front_ends: Sequence[FrontEnd[Any]]) -> MemoryMonitor:
    monitor = MemoryMonitor(process.config, process.reactor, process.memory_limit, [each.tree for each in front_ends])
    for each in front_ends:
        each.words.server.register_in_mntr(monitor.metrics)
    return monitor


def process_features(process: Process, memory: MemoryMonitor) -> list[Feature]:
    """Return the components that start before any listener: revocation lists, GC, the memory monitor and Kerberos."""
    garbage, keys = process.garbage, process.config.auth.kerberos
    collector = Feature(garbage.start, garbage.stop, metrics=[partial(garbage_metrics, garbage)])
    revocations = Feature(start=partial(start_revocations, process.config, process.reactor))
    features = [revocations, collector, Feature(memory.start, memory.stop, metrics=[memory.metrics])]
    return [*features, Feature(start=partial(kerberos.prepare, keys))] if keys else features


def admin_listener(operators: OperatorListeners, router: Router) -> Feature:
    start = partial(operators.open, router)
    return Feature(start, operators.close, disconnect=operators.abort_connections, announce=operators.announce)


def slow_log(reactor: Reactor, measured: Callable[[], Any]) -> Feature:
    log = SlowLog(reactor, measured)
    return Feature(log.start, log.stop)


def port(listen: Callable[[], Awaitable[Listener | None]]) -> Feature:
    """Return a server component that opens a port with `listen()`, and closes it as soon as a drain or stop begins."""
    listeners: list[Listener] = []
    closing: list[Deferred[Any]] = []

    async def start() -> None:
        listeners.extend(filter(None, [await listen()]))

    def close() -> None:
        while listeners:
            closing.append(maybeDeferred(listeners.pop().stopListening))

    async def stop() -> None:
        close()
        while closing:
            await closing.pop()

    return Feature(start, stop, drain=close)


def proxy_port(server: Server[Any]) -> Feature:
    front_end = server.front_end
    return port(lambda: listen_for_proxies(front_end.reactor, lambda: front_end.config, server.feed))


def http_api(server: Server[Any]) -> tuple[Feature, Callable[[], list[Drainable]]]:
    """Return the server component that runs the HTTP API, and a function that lists its open connections.

    The web site is created only at start, by which time a proxy has inherited its limits from the server it follows.
    """
    site: ApiSite | None = None

    async def listen() -> Listener | None:
        nonlocal site
        if not (endpoint := server.front_end.config.api.listen):
            return None
        site = server.shedding.api = ApiSite(api_backend(server))
        site.start()
        return await site.listen(endpoint)

    listener = port(listen)

    async def stop() -> None:
        server.edits.backend.stop()
        await listener.stop()
        if site:
            await site.stop()

    def disconnect() -> None:
        if site:
            site.abort_connections()

    feature = Feature(
        listener.start, stop, listener.drain, disconnect, metrics=[lambda: site.metrics() if site else ()]
    )
    return feature, lambda: list(site.open_channels) if site else []


class Workers:
    """Owns a server's client listeners and, if `client.workers` is set, the worker processes that serve its clients."""

    def __init__(self, config: Config, reactor: Reactor) -> None:
        self._config = config
        self._pool = Pool(reactor, config) if config.client.workers else None
        self._listeners = self._pool.listeners if self._pool else Listeners(reactor)

    def hosting(self) -> Hosting:
        """Return the listeners and callbacks through which one cluster's clients are shared with the workers.

        With several clusters, build each one's server right after its call: clusters are numbered in that order.
        """
        if (pool := self._pool) is None:
            return Hosting(self._listeners)
        return Hosting(self._listeners, make_words=pool.add_cell, mark=pool.mark, publish_index=pool.next_publisher())

    def cpu_s(self) -> float:
        """Return the CPU time used by this process and its workers."""
        return time.process_time() + (self._pool.cpu_s if self._pool else 0)

    def fault(self) -> str:
        """Return why the readiness probe must fail because the worker processes are starting or stopping, or ""."""
        return self._pool.fault if self._pool else ""

    def readiness(self, front_end: FrontEnd[Any]) -> Callable[[], Deferred[str]]:
        return lambda: front_end.role.readiness().addCallback(lambda fault: fault or self.fault())

    def features(
        self,
        front_ends: Sequence[FrontEnd[Any]],
        start: Callable[[], Any],
        api_connections: Callable[[], Iterable[Drainable]],
    ) -> list[Feature]:
        """Return the components that start, drain and stop the worker processes and this process's own client serving.

        Workers start first. They also stop first, because this process must still answer their pending writes.
        """
        first, *others = front_ends
        serving = Feature(start, partial(stop_all, front_ends), lambda: first.drain(api_connections(), others))
        if (pool := self._pool) is None:
            return [replace(serving, announce=self._announce)]

        def drain() -> Deferred[Any]:
            own = serving.drain()
            return gatherResults([own, pool.drain()] if first.availability.is_draining else [own])

        own_ports = Feature(serving.start, serving.stop, announce=self._announce)
        return [Feature(start=pool.start), own_ports, Feature(stop=pool.stop, drain=drain)]

    def _announce(self) -> Iterator[str]:
        for how, addresses in (("", self._listeners.plain_addresses), (" with TLS", self._listeners.tls_addresses)):
            if addresses:
                yield f"Clients connect{how} to {','.join(map(reached_at, addresses))}"
        yield from how_to_open(self._config)
