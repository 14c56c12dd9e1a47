"""Assembles the parts that every member, proxy and worker needs to serve the clients of one cluster."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic

from twisted.internet.defer import Deferred

from znoded.access.requirements import inspect_sockets
from znoded.admin.routes.client_addresses import ClientAddresses
from znoded.admin.routes.cluster_report import ClusterReport
from znoded.admin.routes.sessions import LOGINS_TOPIC, MAX_LOGIN_SESSIONS, logins_of
from znoded.admin.ui.edits import Edits
from znoded.api.backend import Backend as ApiBackend
from znoded.api.reads import Reads
from znoded.api.waiting import WAIT_TIMEOUT_S, Waiting
from znoded.daemon.front_end import BackendT, FrontEnd, Role
from znoded.migrate.live.listener import MigrationListener
from znoded.net.backlog import backlog_of
from znoded.net.reactor.interface import Reactor
from znoded.net.tls.shared_lists import revocations_of
from znoded.proxy.cells.api import require_cell
from znoded.proxy.cells.router import Router
from znoded.proxy.feed.feed import Feed, feed_metrics
from znoded.server.admission import Occupancy
from znoded.server.availability import Availability
from znoded.server.handshake import new_mark
from znoded.server.hooks import Hooks, Observers
from znoded.server.listeners import Listeners
from znoded.server.metrics import namespace_metrics
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.local_session import LocalSession
from znoded.server.sessions.orphans import Orphans
from znoded.server.sessions.reports import server_of
from znoded.server.shedding import Shedding
from znoded.server.state import ServerState
from znoded.status.certificates import CertificateExpiry, deadline_metrics
from znoded.status.directory import Directory
from znoded.status.four_letter_words import Words
from znoded.status.load import recording
from znoded.status.server_status import ServerStatus
from znoded.tenants.api_rules import ApiRules
from znoded.tenants.metrics import tenant_metrics
from znoded.tenants.moves import TenantMoves
from znoded.tenants.tenancy import Tenancy
from znoded.tenants.throttle import Throttle
from znoded.tree.sessions import next_attach


def _plain_words(state: ServerState, _availability: Availability, _feed: Feed, status: ServerStatus) -> Words:
    return Words(status, state.config.words.allow)


@dataclass(frozen=True)
class Hosting:
    """What a server gets from the process that hosts it: listening ports, and hooks for workers and request routing."""

    listeners: Listeners
    #: False if the server's connections come through another cell's ports.
    has_own_ports: bool = True
    on_listening: Callable[[], None] = lambda: None
    make_words: Callable[[ServerState, Availability, Feed, ServerStatus], Words] = _plain_words
    #: The member number and random process id in attaches (session ownership tokens), if a worker pool assigns them.
    number: int | None = None
    mark: int | None = None
    #: At a parent: tells the workers the log index of the last command.
    publish_index: Callable[[int], None] | None = None
    #: The remaining fields are set only at a proxy with several cells.
    router: Router | None = None
    cell_name: str = ""
    occupancy: Occupancy | None = None


class Server(Generic[BackendT]):
    """Builds and wires together the parts of a member, proxy or worker process that serve one cluster's clients.

    These are the ZooKeeper protocol server (`front_end`), tenant limits, moves of tenants between clusters, live
    migration from ZooKeeper, and the stream of committed commands to proxies (`feed`).
    """

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        backend: BackendT,
        reactor: Reactor,
        feed: Feed,
        role: Role,
        hosting: Hosting,
    ) -> None:
        inspect_sockets(state.config)
        router = hosting.router
        number = state.number if hosting.number is None else hosting.number
        owner = number, new_mark() if hosting.mark is None else hosting.mark
        backlog = backlog_of(reactor)
        leases = Leases(
            reactor=reactor,
            clock_ms=lambda: state.monotonic_ms(),
            backend=backend,
            uplink=role.uplink,
            sessions=state.sessions,
            connections=state.admission,
            orphans=Orphans(state.sessions, server_of(next_attach(0, *owner))),
            has_backlog=lambda: availability.has_storm or backlog.exists(),
            level=lambda: state.tree.level,
        )
        self.feed, self.survey = feed, feed.survey
        self.survey.on(recording.TOPIC, state.load.answer)
        self.shedding = Shedding(state, availability, backend, reactor, self.survey)
        self.migration = MigrationListener(state, availability, backend, reactor)
        self.moves = TenantMoves(state, availability, backend)
        self.tenancy = Tenancy(state, availability, backend, reactor, feed.share_usage, feed.is_enabled)
        throttle = Throttle(state, leases, self.tenancy)
        hooks = Hooks(
            observers=Observers(self.migration, feed, self.tenancy, self.moves),
            migration=self.migration,
            admit=router.guard(state, throttle.admit) if router else throttle.admit,
            quota_allows=self.tenancy.may_watch,
            router=router,
            tick=self.shedding.tick,
        )
        status = ServerStatus(state, availability, hosting.listeners, state.clients, role.status)
        words = hosting.make_words(state, availability, feed, status)
        self.directory = words.directory = Directory(status, lambda: backend.cluster_id, self.survey)
        self.front_end: FrontEnd[BackendT] = FrontEnd(
            state=state,
            availability=availability,
            backend=backend,
            reactor=reactor,
            leases=leases,
            words=words,
            role=role,
            hooks=hooks,
            listeners=hosting.listeners,
            has_own_ports=hosting.has_own_ports,
            on_listening=hosting.on_listening,
            owner=owner,
        )
        state.clients.register(partial(tenant_metrics, state.tree, self.tenancy))
        status.register(partial(feed_metrics, feed), partial(namespace_metrics, state))
        certificates = CertificateExpiry(state.config)
        status.register_in_mntr(certificates.mntr_metrics)
        status.register(partial(certificates.revocation_metrics, revocations_of(reactor)))
        state.clients.deadlines = partial(certificates.deadlines, revocations_of(reactor))
        status.register(partial(deadline_metrics, state.clients))
        self.report = ClusterReport(status, self.survey, state.is_worker)
        self.addresses = ClientAddresses(state.sessions, self.front_end.last_clients, self.survey)
        logins = partial(logins_of, state.sessions, self.front_end.last_clients)
        self.survey.on(LOGINS_TOPIC, lambda ids: list(map(logins, ids[:MAX_LOGIN_SESSIONS])))
        self.edits = Edits(api_backend(self), partial(require_cell, router, hosting.cell_name) if router else None)

    def start(self, start_backend: Callable[[], Deferred[None]]) -> Deferred[Any]:
        """Start streaming commands to proxies, start the back end, and serve clients. Fails with any startup error."""
        self.feed.start(self.tenancy.reported)
        return self.front_end.start(start_backend)


def reads_of(front_end: FrontEnd[Any]) -> Reads:
    """Return a `Reads`, through which HTTP handlers make linearizable reads of the front end's tree."""
    return Reads(front_end.tree, front_end.availability, front_end.gate, front_end.reactor)


def api_backend(server: Server[Any]) -> ApiBackend:
    """Build a back end for the HTTP API. It can read at once, but can write only after its `start`."""
    front_end = server.front_end
    state, availability, reactor = front_end.state, front_end.availability, front_end.reactor
    waiting = Waiting(state.tree, front_end.observers, reactor)
    return ApiBackend(
        state=state,
        availability=availability,
        limiter=front_end.limiter,
        log=front_end.backend,
        reactor=reactor,
        reads=reads_of(front_end),
        session=LocalSession(state, availability, front_end.connections, reactor, int(WAIT_TIMEOUT_S * 1000)),
        sessions=front_end.unconnected,
        waiting=waiting,
        tenants=ApiRules(state.tree, server.tenancy, waiting),
    )
