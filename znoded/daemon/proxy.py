"""Assembles a proxy: a front end on an `Upstream`. It has no disk, no vote and no entry in the membership."""

from __future__ import annotations

from collections.abc import Callable, Collection
from dataclasses import dataclass, replace
from functools import partial

from twisted.logger import Logger

from znoded.admin.listeners import OperatorListeners
from znoded.config import Config
from znoded.daemon.admin_routes import proxy_router
from znoded.daemon.common_features import (
    Workers,
    admin_listener,
    memory_monitor,
    native_api,
    process_features,
    proxy_port,
    slow_log,
)
from znoded.daemon.features import Feature, metrics_of
from znoded.daemon.front_end import FrontEnd, Hosting, Role
from znoded.daemon.service import Process
from znoded.net.reactor.interface import Reactor
from znoded.proxy.copy import Front
from znoded.proxy.health import ProxyHealth
from znoded.proxy.identity import ProxyIdentity
from znoded.proxy.link import Route, route_of
from znoded.proxy.settings import InheritedSettings
from znoded.proxy.status import UpstreamStatus
from znoded.proxy.upstream import Upstream
from znoded.server.availability import Availability
from znoded.server.listeners import Listeners
from znoded.server.state import ServerState
from znoded.status.four_letter_words import Words
from znoded.status.slow_log import measured_requests

log = Logger()


@dataclass(frozen=True)
class Proxy:
    """A front end, and the parts beside it that only a proxy has. Its start fires once it has a current copy."""

    front_end: FrontEnd[Upstream]
    health: ProxyHealth
    settings: InheritedSettings
    status: UpstreamStatus


def assemble_proxy(
    config: Config,
    reactor: Reactor,
    own_keys: Collection[str] = (),
    route: Route | None = None,
    make_upstream: Callable[..., Upstream] = Upstream,
    hosting: Hosting | None = None,
    *,
    is_worker: bool = False,
    shows_members: bool = False,
) -> Proxy:
    """`own_keys` are not inherited from the cluster. `route` is by default that of the configuration.

    Unless it `shows_members`, /zookeeper/config is empty as at a standalone server: Curator would connect to them.
    """

    def fail(error: BaseException) -> None:
        """A worker exits even if it has other cells: a new process gets new copies."""
        (health.cell_failed if router and not is_worker else front_end.fail)(error)

    def diverged(index: int) -> None:
        front_end.disown_answers()
        front_end.alarms.found(f"a worker on {identity.host_name}" if is_worker else f"proxy {identity.name}", index)

    def inherited(config: Config) -> None:
        words.allow(config.words.allow)
        front_end.delivery.follow_audit_settings()
        front_end.pipeline.limit_frames(config.limits.frame_bytes)

    def settings_changed() -> None:
        front_end.feed.settings_changed()
        front_end.report_in_time()

    def tick() -> None:
        """After a live export, a worker's clients go to the parent: a cutover counts only a member's own."""
        if is_worker and availability.follows:
            state.admission.abort(lambda connection: connection.live is not None)

    hosting = hosting or Hosting(Listeners(reactor))
    router = hosting.router
    state: ServerState = ServerState(
        config,
        lambda *stored: upstream.read_stored(*stored),
        shows_members=shows_members,
        is_worker=is_worker,
        cell_name=hosting.cell_name,
        occupancy=hosting.occupancy,
    )
    front = Front(
        state,
        feed=lambda: front_end.feed,
        has_storm=lambda: availability.has_storm,
        apply_batch=lambda first_index, commands: front_end.apply_batch(first_index, commands),
        load=lambda read_table: front_end.load(read_table),
        leader_reached=lambda: front_end.leader_reached(),
        diverged=diverged,
        inherit=lambda upstreams: settings.inherit(upstreams),
        statuses=lambda: [] if is_worker else identity.statuses(),  # a worker is a part of its parent
    )
    upstream: Upstream = make_upstream(config, reactor, front, fail, route or route_of(config, reactor))
    availability: Availability = Availability(state.tree, upstream)
    health = ProxyHealth(state, availability, upstream, reactor)
    settings: InheritedSettings = InheritedSettings(state, availability, own_keys, inherited, settings_changed)
    role = Role(
        start_backend=upstream.start,
        readiness=health.readiness,
        open_session=upstream.open_session,
        confirm_reports=upstream.confirm_reports,
        words=lambda: words,
        tick=tick,
        log_start=lambda: _log_start(state, identity.name, upstream.cluster_id),
        name=lambda: f"proxy {identity.name}",
        above=lambda: [upstream.neighbour()],
    )
    front_end: FrontEnd[Upstream] = FrontEnd(state, availability, upstream, reactor, role, hosting)
    identity: ProxyIdentity = ProxyIdentity(
        state, upstream, settings, front_end.feed, front_end.clients, lambda: words.server
    )
    status = UpstreamStatus(
        upstream,
        state,
        front_end.clients,
        front_end.feed,
        lambda: identity.name,
        lambda: health.fault,
        lambda: {name: cell.upstream_status for name, cell in router.cells.items()} if router else {},
    )
    words: Words = hosting.make_words(front_end, front_end.make_status(status))
    return Proxy(front_end, health, settings, status)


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
    beside: Callable[[FrontEnd[Upstream]], list[Feature]] = lambda _proxy: [],
) -> list[Feature]:
    """It counts as started before it has an upstream: the members may be started only after it, or never.

    The features of `beside(proxy)` run while it waits for one, too.
    """
    config, reactor = process.config, process.reactor
    workers = Workers(config, reactor)
    hosting = replace(workers.hosting(), on_listening=partial(process.supervisor.started, "waiting for an upstream"))
    proxy = assemble_proxy(config, reactor, own_keys, hosting=hosting).front_end
    api, api_connections = native_api(proxy)
    first = [
        *process_features(process, memory_monitor(process, [proxy])),
        Feature(may_wait=lambda: True),
        *beside(proxy),
    ]
    features = [
        *workers.around([proxy], proxy.start, api_connections),
        slow_log(reactor, lambda: measured_requests(proxy.stats, config)),
        proxy_port(proxy),
        api,
    ]
    operators = OperatorListeners(proxy.words.server, reactor, *metrics_of(first), *metrics_of(features))
    return [
        *first,
        admin_listener(operators, proxy_router(proxy, operators.collector, workers.readiness(proxy))),
        *features,
    ]
