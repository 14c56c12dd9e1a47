"""Assembles a proxy: a server that follows a member and serves clients, with no disk, vote or membership entry."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.admin.listener.listeners import OperatorListeners
from znoded.config import Config
from znoded.daemon.admin_routes import proxy_router
from znoded.daemon.common_features import (
    Workers,
    admin_listener,
    http_api,
    memory_monitor,
    process_features,
    proxy_port,
    slow_log,
)
from znoded.daemon.features import Feature, metrics_of
from znoded.daemon.front_end import FrontEnd, Role
from znoded.daemon.server import Hosting, Server
from znoded.daemon.service import Process
from znoded.net.reactor.interface import Reactor
from znoded.proxy.copy import StoredHistory
from znoded.proxy.feed.feed import Feed
from znoded.proxy.feed.wire import ProxyStatus, index_of
from znoded.proxy.link import Route, route_of
from znoded.proxy.settings import InheritedSettings
from znoded.proxy.status import ProxyHealth, ProxyIdentity, UpstreamStatus
from znoded.proxy.upstream import Upstream
from znoded.proxy.workers.progress import ParentFeed
from znoded.server.availability import Availability
from znoded.server.backend import Uplink
from znoded.server.listeners import Listeners
from znoded.server.state import ServerState
from znoded.status.slow_log import measured_requests
from znoded.tree.tables import ReadTable

log = Logger()


@dataclass(frozen=True)
class Proxy:
    """Holds the parts of a proxy, and passes the commands, snapshots and settings from its upstream on to them."""

    server: Server[Upstream]
    health: ProxyHealth
    settings: InheritedSettings
    status: UpstreamStatus
    identity: ProxyIdentity
    #: Whether a fatal error stops only this cell, while the process keeps serving the other cells.
    fails_alone: bool

    def start(self) -> Deferred[None]:
        """Start the proxy. The Deferred fires once its copy of the tree is current."""
        return self.server.start(partial(self.front_end.backend.start, self))

    @property
    def front_end(self) -> FrontEnd[Upstream]:
        return self.server.front_end

    @property
    def feed(self) -> Feed:
        return self.server.feed

    @property
    def has_storm(self) -> bool:
        return self.front_end.availability.has_storm

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        self.front_end.apply_batch(first_index, commands)

    def load(self, read_table: ReadTable) -> None:
        self.front_end.load(read_table)

    def leader_reached(self) -> None:
        self.front_end.leader_reached()

    def inherit(self, settings: Mapping[str, Any]) -> None:
        self.settings.inherit(settings)

    def statuses(self) -> list[ProxyStatus]:
        """Return the statuses to report upstream. A worker reports none, since it counts as part of its parent."""
        return [] if self.front_end.state.is_worker else self.status.statuses(self.settings.laxer)

    def diverged(self, index: int) -> None:
        state, identity = self.front_end.state, self.identity
        state.invalidate_reads()
        subject = f"a worker on {identity.host_name}" if state.is_worker else f"proxy {identity.name}"
        self.front_end.alarms.report_divergence(subject, index)

    def failed(self, error: BaseException) -> None:
        (self.health.cell_failed if self.fails_alone else self.front_end.fail)(error)


def assemble_proxy(
    config: Config,
    reactor: Reactor,
    own_keys: Collection[str] = (),
    route: Route | None = None,
    make_upstream: Callable[..., Upstream] = Upstream,
    hosting: Hosting | None = None,
    *,
    parent: ParentFeed | None = None,
    shows_members: bool = False,
) -> Proxy:
    """Build a proxy or, if `parent` is set, a worker: a child process that serves some of its parent's clients.

    The configuration keys in `own_keys` are not inherited from the cluster. `route` leads to the upstream. Unless
    `shows_members` is true, /zookeeper/config is empty, so that Curator does not connect to the members.
    """
    hosting = hosting or Hosting(Listeners(reactor))
    router, is_worker, history = hosting.router, parent is not None, StoredHistory()
    state = ServerState(
        config,
        history.read,
        shows_members=shows_members,
        is_worker=is_worker,
        cell_name=hosting.cell_name,
        occupancy=hosting.occupancy,
    )
    upstream = make_upstream(state, history, reactor, route or route_of(config, reactor))
    availability = Availability(state.tree, upstream)
    health = ProxyHealth(state, availability, upstream, reactor)
    identity = ProxyIdentity(state, hosting.listeners)
    uplink = Uplink(
        open_session=upstream.open_session,
        confirm_reports=upstream.confirm_reports,
        name=lambda: f"proxy {identity.name}",
        neighbours=lambda: [upstream.neighbour()],
        left_behind=lambda: upstream.addresses.left_behind,
    )
    feed = Feed(state, availability, upstream, reactor, uplink, hosting.publish_index)
    cells = router.cells if router else {}
    status = UpstreamStatus(
        upstream, state, feed, identity, health, lambda: {name: cell.upstream_status for name, cell in cells.items()}
    )

    def tick() -> None:
        """In a worker process, drop clients while migrating from ZooKeeper: the cutover would miss their sessions."""
        if is_worker and availability.follows:
            state.admission.abort(lambda connection: connection.live is not None)

    def catch_up() -> None:
        if parent and upstream.reaches_leader:
            parent.catch_up(partial(index_of, state.tree))

    role = Role(
        uplink=uplink,
        status=status,
        readiness=health.readiness,
        tick=tick,
        log_start=lambda: _log_start(state, identity.name, upstream.cluster_id),
        catch_up=catch_up if is_worker else None,
    )
    server = Server(
        state=state, availability=availability, backend=upstream, reactor=reactor, feed=feed, role=role, hosting=hosting
    )
    front_end = server.front_end

    def inherited(config: Config) -> None:
        front_end.words.allow(config.words.allow)
        front_end.delivery.follow_audit_settings()
        front_end.pipeline.limit_frames(config.limits.frame_bytes)

    def settings_changed() -> None:
        feed.settings_changed()
        front_end.update_report_interval()

    settings = InheritedSettings(state, availability, own_keys, inherited, settings_changed)
    # On a fatal error a worker exits even if it has other cells, since its replacement loads fresh copies.
    return Proxy(server, health, settings, status, identity, fails_alone=router is not None and not is_worker)


def _log_start(state: ServerState, name: str, cluster_id: str) -> None:
    if state.is_worker:
        log.info("serving clients, with a copy of {nodes} znodes", nodes=len(state.tree.nodes))
        return
    log.info(
        "Proxy {name} serves {cell}cluster {cluster}: {nodes} znodes, {sessions} sessions",
        name=name,
        cell=f"cell {state.cell_name}, " if state.cell_name else "",
        cluster=cluster_id,
        nodes=len(state.tree.nodes),
        sessions=len(state.sessions),
    )


def proxy_features(
    process: Process,
    own_keys: Collection[str] = (),
    extra: Callable[[FrontEnd[Upstream]], list[Feature]] = lambda _proxy: [],
) -> list[Feature]:
    """Build a proxy, and return the start and stop callbacks (`Feature`) of its components, in start order.

    The proxy counts as started before it has an upstream, since the members may start later, or never. `own_keys` are
    settings not to inherit from the cluster. `extra` adds components that run even before there is an upstream.
    """
    config, reactor = process.config, process.reactor
    workers = Workers(config, reactor)
    hosting = replace(workers.hosting(), on_listening=partial(process.supervisor.started, "waiting for an upstream"))
    proxy = assemble_proxy(config, reactor, own_keys, hosting=hosting)
    server, front_end = proxy.server, proxy.front_end
    api, api_connections = http_api(server)
    first = [
        *process_features(process, memory_monitor(process, [front_end])),
        Feature(may_wait=lambda: True),
        *extra(front_end),
    ]
    features = [
        *workers.features([front_end], proxy.start, api_connections),
        slow_log(reactor, lambda: measured_requests(front_end.stats, config)),
        proxy_port(server),
        api,
    ]
    operators = OperatorListeners(front_end.words.server, reactor, *metrics_of(first), *metrics_of(features))
    return [
        *first,
        admin_listener(operators, proxy_router(server, operators.collector, workers.readiness(front_end))),
        *features,
    ]
