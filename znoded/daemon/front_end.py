"""The front end that members, proxies and workers share: builds the parts that serve clients on top of a `Backend`.

It hands writes to the leader, holds reads until they are confirmed, and tells the leader whom it heard. A standalone
server needs none of that. Each part is given the parts that it uses; a lambda joins two that need each other.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar, final

from twisted.internet.defer import Deferred, ensureDeferred, gatherResults, inlineCallbacks, succeed
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from znoded.config import Config, Limits
from znoded.metrics.metric import MetricSource
from znoded.migrate.live.listener import MigrationListener
from znoded.net.open_files import grow_table, room_for_connections
from znoded.net.polling import SocketPoller
from znoded.net.reactor.batch_policy import BatchPolicy
from znoded.net.reactor.interface import Reactor
from znoded.process.exit import exit_in_failure
from znoded.proxy.cells.router import Router
from znoded.proxy.feed.feed import Feed, takes_proxies
from znoded.proxy.feed.metrics import feed_metrics
from znoded.server import metrics
from znoded.server.admission import Occupancy
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.server.connection import NEW, ClientConnection, Received
from znoded.server.connections import Connections
from znoded.server.delivery.delivery import Delivery
from znoded.server.delivery.flusher import Flusher
from znoded.server.delivery.receipts import Receipts
from znoded.server.drain import Drainable, drain_before_stop
from znoded.server.handshake import Handshake, new_mark
from znoded.server.limiter import Limiter
from znoded.server.listeners import Listeners
from znoded.server.metrics import namespace_metrics
from znoded.server.monitors.alarms import Alarms
from znoded.server.monitors.housekeeping import Housekeeping
from znoded.server.monitors.leader import LeaderMonitor
from znoded.server.requests.answers import Answers
from znoded.server.requests.pipeline import Pipeline
from znoded.server.requests.queue import RequestQueue
from znoded.server.requests.read_coalescing import ReadCoalescer
from znoded.server.requests.read_gate import ReadGate
from znoded.server.sessions.expiry import SessionExpiry
from znoded.server.sessions.expiry_log import ExpiryLog
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.new_sessions import OpenSession
from znoded.server.sessions.reports import report_interval_ms
from znoded.server.sessions.resumes import Resumes
from znoded.server.sessions.unconnected import UnconnectedSessions
from znoded.server.shedding import Shedding
from znoded.server.state import ServerState
from znoded.server.subscribers import Subscribers
from znoded.server.unread_output import UnreadOutput
from znoded.status.clients import Clients
from znoded.status.cluster_survey import ClusterSurvey, Neighbour
from znoded.status.four_letter_words import Words
from znoded.status.load import recording
from znoded.status.server_status import ServerStatus
from znoded.status.server_view import BackendView
from znoded.status.stats import ServerStats
from znoded.tenants.metrics import tenant_metrics
from znoded.tenants.moves import TenantMoves
from znoded.tenants.tenancy import Tenancy
from znoded.tenants.throttle import Throttle
from znoded.tree.tables import ReadTable

log = Logger()


BackendT = TypeVar("BackendT", bound=Backend)


@dataclass(frozen=True)
class Role:
    """What differs between a member, a proxy and a worker, beside the back end."""

    #: Starts the back end with its listener; fires when clients may be let in.
    start_backend: Callable[[], Deferred[None]]
    #: Fires with what keeps a linearizable read from being answered, as a probe asks; empty if nothing does.
    readiness: Callable[[], Deferred[str]]
    open_session: OpenSession
    #: Calls its argument with True when the leader, with a quorum, has all reports sent so far; False without a leader.
    confirm_reports: Callable[[Callable[[bool], None]], None]
    #: They are made after the front end, since they report on it.
    words: Callable[[], Words]
    #: Called with each report to the leader.
    tick: Callable[[], None]
    log_start: Callable[[], None]
    #: For surveys: what it is called, and the other members or the upstream.
    name: Callable[[], str]
    above: Callable[[], list[Neighbour]]
    #: At a member: whether its log has entries that are not applied yet.
    has_unapplied: Callable[[], bool] = lambda: False
    #: At a member: what to add to a timeout that waits for a commit.
    disk_slack_ms: Callable[[], int] = lambda: 0


def _plain_words(_front_end: FrontEnd[Any], status: ServerStatus) -> Words:
    return Words(status, status.config.words.allow)


@dataclass(frozen=True)
class Hosting:
    """What a front end shares with the other cells of its process, and with its workers or its parent."""

    listeners: Listeners
    #: False if its connections come through the ports of another cell.
    has_own_ports: bool = True
    on_listening: Callable[[], None] = lambda: None
    make_words: Callable[[FrontEnd[Any], ServerStatus], Words] = _plain_words
    #: What its attaches are made of, where a parent decides that.
    number: int | None = None
    mark: int | None = None
    #: At a parent: tells the workers the log index of the last command.
    publish_index: Callable[[int], None] | None = None
    #: At a worker: called before requests are served.
    catch_up: Callable[[], None] | None = None
    #: Where a proxy has several cells.
    router: Router | None = None
    cell_name: str = ""
    occupancy: Occupancy | None = None


@final
class FrontEnd(Generic[BackendT]):
    """`start` recovers and listens; `stop` makes everything durable and closes. Only `daemon` takes it whole."""

    def __init__(
        self,
        state: ServerState,
        availability: Availability,
        backend: BackendT,
        reactor: Reactor,
        role: Role,
        hosting: Hosting,
    ) -> None:
        config, router = state.config, hosting.router
        self.state = state
        self.availability = availability
        self.backend = backend
        self.reactor = reactor
        self.role = role
        self.listeners = hosting.listeners
        self._on_listening = hosting.on_listening
        self.tree, self.sessions, self.watches = state.tree, state.sessions, state.watches
        self.sessions.leads = lambda: backend.leads
        self.admission, self.stats = state.admission, state.stats
        #: Called after each batch of commands, when its replies are sent.
        self.applied: Subscribers[[]] = Subscribers()
        self.survey = ClusterSurvey(
            reactor,
            role.name,
            None if config.is_proxy else config.member,
            lambda: [*role.above(), *self.feed.neighbours()],
        )
        self.shedding = Shedding(state, availability, backend, reactor, self.survey)
        self.tenancy = Tenancy(
            state,
            availability,
            backend,
            reactor,
            lambda report: self.feed.share_usage(report),
            takes_proxies(config),
            lambda: throttle.go_on(),
        )
        self.limiter = limiter = Limiter(state, availability, backend, self.tenancy.may_watch)
        self.leases = leases = Leases(
            reactor, lambda: state.monotonic_ms(), backend, role.confirm_reports, self.sessions, self.admission
        )
        self.flusher = flusher = Flusher(self.tree, self.stats)
        unread = UnreadOutput(state, limiter, reactor)
        self.queue = RequestQueue(state, leases, unread, reactor)
        self.expiry_log = ExpiryLog(reactor, backend, self.tree)
        self.alarms = Alarms(reactor, backend, self.tree)
        self.feed: Feed = Feed(
            state,
            availability,
            backend,
            reactor,
            role.open_session,
            role.confirm_reports,
            self.tenancy.reported,
            self.survey,
            hosting.publish_index,
        )
        #: Where reads wait that another member could know better; None where there is no other member.
        self.gate = (
            None
            if backend.standalone
            else ReadGate(reactor, self._serve, backend.confirm_reads, leases.report, config.batch_delays)
        )
        self.resumes = Resumes(state, availability, leases, reactor)
        self.handshake = Handshake(
            state,
            availability,
            limiter,
            backend,
            flusher,
            leases,
            self.gate,
            self.expiry_log,
            reactor,
            self.resumes,
            role.open_session,
            lambda then: self.migration.confirm(then),
            role.words,
            state.number if hosting.number is None else hosting.number,
            new_mark() if hosting.mark is None else hosting.mark,
            router,
        )
        self.unconnected = UnconnectedSessions(state, self.handshake, leases, self.expiry_log)
        throttle: Throttle = Throttle(state, leases, self.tenancy, self._serve)
        answers = Answers(
            state, limiter, backend, Receipts(self.tree, lambda: state.monotonic_ms(), availability, backend, reactor)
        )
        self.pipeline: Pipeline = Pipeline(
            state,
            availability,
            limiter,
            backend,
            flusher,
            self.queue,
            leases,
            self.gate,
            self.handshake,
            answers,
            router.guard(state, throttle.admit) if router else throttle.admit,
            router is not None,
        )
        self.migration: MigrationListener = MigrationListener(
            state, availability, backend, reactor, self.handshake, self.track_sessions
        )
        self.moves = TenantMoves(state, availability, backend, flusher)
        self.delivery = Delivery(
            state,
            availability,
            flusher,
            self.expiry_log,
            self.pipeline,
            self.handshake,
            self.migration,
            self.moves.applied,
            self._before_replies,
        )
        self.coalescer = ReadCoalescer(self.pipeline.serve, self._has_answered_all, self._crowd_changed)
        serves = [self.pipeline.serve, self.coalescer.serve if config.batch_delays else self.pipeline.serve]
        serve_read, serve_polled = (_receiver(self.stats, hosting.catch_up, serve) for serve in serves)
        self.connections = Connections(
            state,
            availability,
            limiter,
            flusher,
            unread,
            self.expiry_log,
            self.handshake,
            self.pipeline,
            self.delivery,
            serve_read,
            serve_polled,
        )
        self.poller = SocketPoller(reactor, router.serve if router else serve_polled) if hosting.has_own_ports else None
        self._housekeeping = Housekeeping(state, availability, limiter, backend, reactor)
        self._expiry = SessionExpiry(state, availability, backend, leases, reactor, role.has_unapplied)
        self.applied.add(self._expiry.applied)
        self.leader_monitor = LeaderMonitor(state, availability, backend, leases, role.disk_slack_ms)
        self.batch_policy = BatchPolicy() if config.batch_delays else None
        self._ticking = LoopingCall(self._tick)
        self._ticking.clock = reactor
        self.survey.on(recording.TOPIC, state.load.answer)
        self.clients = Clients(
            self.admission,
            self.stats,
            self.watches,
            state.load.namespaces,
            [
                partial(metrics.request_metrics, self.stats, self.watches),
                partial(metrics.connection_metrics, self.admission, limiter.hits),
                partial(metrics.handshake_metrics, self.handshake, self.resumes),
                partial(metrics.session_metrics, self.sessions, leases),
                partial(tenant_metrics, self.tree, self.tenancy),
            ],
        )

    def make_status(self, backend: BackendView) -> ServerStatus:
        """This front end with its back end, for the four-letter words and the metrics."""
        sources: list[MetricSource] = [
            partial(metrics.batching_metrics, self.gate, self.coalescer, self.batch_policy),
            metrics.TreeMetrics(self.tree, lambda: self.state.monotonic_ms()).collect,
            self._housekeeping.tree_monitor.metrics,
            partial(metrics.alarm_metrics, self.alarms),
            partial(feed_metrics, self.feed),
            partial(namespace_metrics, self.state),
        ]
        return ServerStatus(self.state, self.availability, self.listeners, self.clients, backend, sources)

    def _serve(self, received: Received, confirmed: bool = False, held_s: float = 0.0) -> None:
        self.pipeline.serve(received, confirmed, held_s)

    @property
    def config(self) -> Config:
        return self.state.config

    @property
    def words(self) -> Words:
        return self.role.words()

    # ---- life

    @inlineCallbacks
    def start(self) -> Any:
        """Recover what is on disk, then serve. Fails with the error that says what is in the way."""
        self.delivery.follow_audit_settings()
        if self.delivery.auditor is not None:
            self.delivery.auditor.server("serverStart", "success")
        starting = self.role.start_backend()
        waits_for_peers = not self.backend.standalone and not starting.called
        if waits_for_peers:
            # Its peers may be started only after a probe of this member has passed: so `ruok` is answered meanwhile.
            try:
                yield self._open()
            except Exception:
                starting.addErrback(lambda _cancelled: None).cancel()
                raise
        yield starting
        if not self.backend.standalone:  # there may be no leader yet, and clients may come already
            self.leader_monitor.start()
            self._ticking.start(self._report_s, now=False)
        self.track_sessions()
        self.availability.serving = True
        if not waits_for_peers:
            yield self._open()
        self.role.log_start()

    def _open(self) -> Deferred[None]:
        """Accept connections. Until the member is `serving`, they get four-letter words and no session."""
        self._expiry.start()
        self._housekeeping.start()
        if self.poller is None:
            return succeed(None)
        self._leave_room_for_files()
        self.poller.start()
        opening = self.listeners.open(
            self.config.client, self.connections, self.poller, self.words.is_word, self.handshake.answer_probe
        )
        return ensureDeferred(opening).addCallback(lambda _none: self._on_listening())

    def track_sessions(self) -> None:
        """Watch over the sessions of a state that was recovered. Nobody was heard meanwhile: each has its full timeout.

        Those that began in the log's tail are watched over already, but may have been taken over behind that.
        """
        now_ms = self.state.monotonic_ms()
        for session in self.tree.sessions.values():
            live = self.sessions.get(session.id)
            if live is None:
                live = self.sessions.add(session.id, session.timeout_ms, now_ms, session.attach)
            live.attach = session.attach
        self.sessions.grant_all(now_ms)

    def drain(self, api_connections: Iterable[Drainable] = (), others: Sequence[FrontEnd[Any]] = ()) -> Deferred[None]:
        """Before `stop`: accept no connections, and close the open ones evenly over `client.drain_ms`.

        Fires when none is left or the time is over, and at once if it is cancelled. It never fails.
        `others` are the other cells of the process, whose connections take their turns too.
        """
        cells = [self, *others]
        if not (self.config.client.drain_ms and any(each.availability.serving for each in cells)):
            return succeed(None)
        self.listeners.close()
        clients: list[ClientConnection] = []
        for each in cells:
            each.availability.is_draining = True
            clients += (connection for connection in each.admission if not connection.is_own)
        if others:
            clients.sort(key=lambda connection: connection.accepted_ms)
        return drain_before_stop(self.reactor, [*clients, *api_connections], self.config.client.drain_ms)

    @inlineCallbacks
    def stop(self) -> Any:
        """Take no more requests, answer those that were taken, and close. Sessions live on in the log."""
        self.availability.serving = False
        if self._ticking.running:
            self._ticking.stop()
            self.leases.report()  # so that each client has its whole timeout to move
        self.leases.stop()
        self._expiry.stop()
        self._housekeeping.stop()
        self.alarms.stop()
        self.feed.stop()
        yield self.listeners.close()
        for connection in self.admission:
            connection.stop_reading()
        self.backend.drained().addCallback(lambda _none: self._dismiss_clients())
        yield self.backend.stop()
        self._dismiss_clients()  # whose last writes a full disk did not take
        if self.poller is not None:
            self.poller.stop()
        if self.delivery.auditor is not None:
            self.delivery.auditor.server("serverStop", "invoked")

    def _leave_room_for_files(self) -> None:
        room = room_for_connections()
        if self.config.api.listen:
            left = room - min(self.state.limits.connections or room, room)
            self.state.api_connections = min(self.state.api_connections, max(left, room // 2))
            room -= self.state.api_connections
        self.admission.cap(room)
        grow_table()
        is_enough_for_a_proxy = (
            self.config.is_proxy and not self.state.limits.connections and room >= Limits().connections
        )
        if not (0 < self.state.limits.connections <= room or is_enough_for_a_proxy):
            log.warn(
                "limits.connections is {limit}, but the open file limit leaves room for {room}: raise it "
                "(LimitNOFILE= for systemd, ulimit -n for a shell)",
                limit=self.state.limits.connections or "0 (no limit)",
                room=room,
            )

    def _dismiss_clients(self) -> None:
        for connection in self.admission:
            connection.finish()

    def fail(self, error: BaseException) -> None:
        """The log is lost: acknowledge nothing more and end the process, loudly."""
        self.availability.serving = False
        for connection in self.admission:
            connection.abort()
        exit_in_failure(self.reactor, str(error) or repr(error))

    # ---- what the back end calls

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply committed commands."""
        if self.feed.is_enabled:
            self.feed.committed(first_index, commands)
        self.delivery.apply_batch(first_index, commands)
        self.applied()

    def _before_replies(self) -> None:
        """A batch is applied, and its replies are not sent yet."""
        self.migration.changed()
        self.tenancy.applied()

    def disown_answers(self) -> None:
        """The tree differs from the cluster's: no client may go on as if what it has read were right."""
        self.state.divergences += 1
        self.admission.abort(lambda connection: connection.state is not NEW)

    def load(self, read_table: ReadTable) -> None:
        """Take a whole state, at the start or from the leader. Clients have to ask anew for what they watch."""
        self.admission.abort(lambda _connection: True)
        self.handshake.forget_all()
        self.tree.load(read_table)
        self.sessions.forget_all()
        self.track_sessions()
        self.migration.state_replaced()
        self.feed.state_replaced()
        self.tenancy.applied()

    def leader_reached(self) -> None:
        """There is a new leader, or a new way to it: reports that may be lost are sent again before any read."""
        self.leases.report_again()
        self.feed.reports_lost()
        if self._ticking.running:
            self.leases.renew()

    # ---- the leader

    @property
    def _report_s(self) -> float:
        """The tick may be far longer than the shortest session timeout, which a proxy inherits from its cluster."""
        return report_interval_ms(min(self.config.tick_ms, self.config.session_timeout_min_ms // 2)) / 1000

    def report_in_time(self) -> None:
        """The settings have changed. Reports never become rarer, because sessions keep their timeouts."""
        if self._report_s < (self._ticking.interval or 0):
            self._ticking.stop()
            self._ticking.start(self._report_s, now=False)

    def _tick(self) -> None:
        """Tell the leader whose clients were heard since the last time; see if there still is one, and a crowd."""
        self.role.tick()
        now_ms = self.state.monotonic_ms()
        self.leases.renew()
        self.leader_monitor.look(now_ms)
        self.expiry_log.report_new(self.admission.connections)
        self.coalescer.expire_crowd()

    # ---- batching

    def _has_answered_all(self) -> bool:
        return not self.backend.outstanding and (self.gate is None or self.gate.is_empty)

    def _crowd_changed(self, has_crowd: bool) -> None:
        """A crowd of clients has come or left. A standalone member gains nothing by the kernel's batch policy."""
        if self.batch_policy is not None and not self.backend.standalone:
            self.batch_policy.switch(has_crowd)


def _receiver(
    stats: ServerStats, catch_up: Callable[[], None] | None, serve: Callable[[Received], None]
) -> Callable[[Received], None]:
    """Takes what was read from sockets. Bytes are counted here, since the pipeline sees those that wait twice."""

    def receive(received: Received) -> None:
        for _, data in received:
            stats.received_bytes += len(data)
        if catch_up is not None:
            catch_up()
        serve(received)

    return receive


async def stop_all(front_ends: Sequence[FrontEnd[Any]]) -> None:
    """Stop those of one process. The one that owns the ports is the last: its poller reads the connections of all."""
    if guests := [each for each in front_ends if each.poller is None]:
        await guests[0].listeners.close()
        await gatherResults([each.stop() for each in guests])
    for each in front_ends:
        if each.poller is not None:
            await each.stop()
