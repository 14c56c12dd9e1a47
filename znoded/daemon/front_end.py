"""The part of a member, proxy or worker process that serves clients (the front end), built on top of a `Backend`.

It forwards writes to the leader, delays reads until a read-index round confirms them, and reports active sessions to
the leader. A standalone server needs none of that. Optional functionality is called only through `Hooks`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar, final

from twisted.internet.defer import Deferred, ensureDeferred, gatherResults, inlineCallbacks, succeed
from twisted.logger import Logger

from znoded.config import Config, Limits
from znoded.net.backlog import backlog_of
from znoded.net.open_files import connection_capacity, grow_table
from znoded.net.polling import SocketPoller
from znoded.net.reactor.batch_policy import BatchPolicy
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic
from znoded.process.exit import exit_in_failure
from znoded.process.output_queue import output_metrics
from znoded.server import metrics
from znoded.server.availability import Availability
from znoded.server.backend import Backend, Uplink
from znoded.server.connection import ClientConnection, Received
from znoded.server.connections import Connections
from znoded.server.delivery.delivery import Delivery
from znoded.server.drain import Drainable, drain_before_stop
from znoded.server.handshake import Handshake
from znoded.server.hooks import Hooks
from znoded.server.limiter import Limiter
from znoded.server.listeners import Listeners
from znoded.server.monitors.alarms import Alarms
from znoded.server.monitors.housekeeping import Housekeeping
from znoded.server.monitors.leader import LeaderMonitor
from znoded.server.requests.pipeline import Pipeline
from znoded.server.requests.read_coalescing import ReadCoalescer
from znoded.server.sessions.expiry import SessionClock
from znoded.server.sessions.expiry_log import ExpiryLog
from znoded.server.sessions.last_clients import LastClients
from znoded.server.sessions.leases import Leases
from znoded.server.sessions.reports import report_interval_ms
from znoded.server.sessions.unconnected import UnconnectedSessions
from znoded.server.state import ServerState
from znoded.status.four_letter_words import Words
from znoded.status.server_view import BackendView
from znoded.status.stats import ServerStats
from znoded.tree.sessions import AT_A_PROXY
from znoded.tree.tables import ReadTable

log = Logger()


BackendT = TypeVar("BackendT", bound=Backend)


@dataclass(frozen=True)
class Role:
    """What the client-serving code needs that differs between a member, a proxy and a worker process.

    That is the link toward the leader, a view of the server's status, and callbacks such as the readiness probe.
    """

    uplink: Uplink
    status: BackendView
    #: Runs a readiness probe. Fires with the reason why a linearizable read cannot be served, or with "".
    readiness: Callable[[], Deferred[str]]
    #: Called with each periodic session report to the leader.
    tick: Callable[[], None]
    log_start: Callable[[], None]
    #: At a worker: called before requests are served.
    catch_up: Callable[[], None] | None = None


@final
class FrontEnd(Generic[BackendT]):
    """Builds, starts and stops the parts that serve ZooKeeper clients: handshake, requests, watches and sessions.

    Code outside `daemon` is given only the parts that it needs, never this object.
    """

    def __init__(
        self,
        *,
        state: ServerState,
        availability: Availability,
        backend: BackendT,
        reactor: Reactor,
        leases: Leases,
        words: Words,
        role: Role,
        hooks: Hooks,
        listeners: Listeners,
        has_own_ports: bool,
        on_listening: Callable[[], None],
        owner: tuple[int, int],
    ) -> None:
        self.state, self.availability, self.backend, self.reactor = state, availability, backend, reactor
        self.leases, self.words, self.role, self.observers = leases, words, role, hooks.observers
        self._tick_features = hooks.tick
        self.listeners, self._on_listening = listeners, on_listening
        self.tree, self.sessions, self.watches = state.tree, state.sessions, state.watches
        self.admission, self.stats, self.clients = state.admission, state.stats, state.clients
        has_delays, uplink, router = state.config.batch_delays, role.uplink, hooks.router

        # The path of a request
        limiter = Limiter(state, availability, backend, hooks.quota_allows, reactor.seconds, self.read_delay_s)
        self.limiter = limiter
        self.last_clients = last_clients = LastClients(
            reactor=reactor,
            sessions=state.sessions,
            availability=availability,
            backend=backend,
            leases=leases,
            clock_ms=lambda: state.monotonic_ms(),
            server_name=_namer(state.is_worker, owner[0], uplink.name),
        )
        self.handshake = handshake = Handshake(
            state=state,
            availability=availability,
            backend=backend,
            reactor=reactor,
            limiter=limiter,
            leases=leases,
            clients=last_clients,
            open_session=uplink.open_session,
            words=words,
            hooks=hooks,
            owner=owner,
        )
        self.pipeline = pipeline = Pipeline(
            state=state,
            availability=availability,
            backend=backend,
            reactor=reactor,
            limiter=limiter,
            leases=leases,
            handshake=handshake,
            clients=last_clients,
            hooks=hooks,
        )
        self.gate = pipeline.gate
        self.delivery = Delivery(
            state=state,
            availability=availability,
            expiry_log=ExpiryLog(reactor, backend, last_clients),
            clients=last_clients,
            pipeline=pipeline,
            handshake=handshake,
            hooks=hooks,
        )
        self.coalescer = ReadCoalescer(pipeline.serve, self._has_answered_all, self._burst_changed)
        self.batch_policy = BatchPolicy() if has_delays else None
        serve_polled = _receiver(self.stats, role.catch_up, self.coalescer.serve if has_delays else pipeline.serve)
        self.connections = Connections(
            state=state,
            availability=availability,
            limiter=limiter,
            leases=leases,
            clients=last_clients,
            handshake=handshake,
            pipeline=pipeline,
            delivery=self.delivery,
            serve_read=_receiver(self.stats, role.catch_up, pipeline.serve),
            serve_polled=serve_polled,
        )
        self.poller = SocketPoller(reactor, router.serve if router else serve_polled) if has_own_ports else None
        self.unconnected = UnconnectedSessions(state, handshake, leases, last_clients)

        # Timers
        self.alarms = Alarms(reactor, backend, self.tree)
        self.leader_monitor = LeaderMonitor(state, availability, backend, leases, uplink.disk_slack_ms)
        self._housekeeping = Housekeeping(state, availability, limiter, pipeline.receipts, backend, reactor)
        self._session_clock = SessionClock(
            state=state,
            availability=availability,
            backend=backend,
            leases=leases,
            clients=last_clients,
            reactor=reactor,
            has_unapplied=uplink.has_unapplied,
        )
        self._ticking = Periodic(reactor, self._tick)
        self._register_metrics()

    def _register_metrics(self) -> None:
        self.clients.register(
            partial(metrics.request_metrics, self.stats, self.watches),
            partial(metrics.connection_metrics, self.admission, self.limiter.hits),
            partial(metrics.handshake_metrics, self.handshake, self.handshake.resumes),
            partial(metrics.backlog_metrics, backlog_of(self.reactor), self.sessions.hold),
            partial(metrics.session_metrics, self.sessions, self.leases),
            output_metrics,
        )
        self.words.server.register(
            partial(metrics.batching_metrics, self.gate, self.coalescer, self.batch_policy),
            metrics.TreeMetrics(self.tree, lambda: self.state.monotonic_ms()).collect,
            self._housekeeping.tree_monitor.metrics,
            partial(metrics.alarm_metrics, self.alarms),
        )

    @property
    def config(self) -> Config:
        return self.state.config

    # ---- lifecycle

    @inlineCallbacks
    def start(self, start_backend: Callable[[], Deferred[None]]) -> Any:
        """Start the back end, open the client ports and begin serving. The Deferred fails with any startup error."""
        self.delivery.follow_audit_settings()
        result = "failure"
        try:
            yield from self._start(start_backend)
            result = "success"
        finally:
            if self.delivery.auditor is not None:
                self.delivery.auditor.server("serverStart", result)

    def _start(self, start_backend: Callable[[], Deferred[None]]) -> Any:
        starting = start_backend()
        waits_for_peers = not self.backend.standalone and not starting.called
        if waits_for_peers:
            # Listen already, to answer `ruok`: the peers may be started only after this member passes a probe.
            try:
                yield self._open()
            except Exception:
                starting.addErrback(lambda _cancelled: None).cancel()
                raise
        yield starting
        if not self.backend.standalone:  # clients may arrive before there is a leader
            self.leader_monitor.start()
            self._ticking.start(self._report_s, now=False)
        self.state.track_sessions()
        self.availability.serving = True
        if not waits_for_peers:
            yield self._open()
        self.role.log_start()

    def _open(self) -> Deferred[None]:
        """Start accepting connections. Until the server is `serving`, it answers only four-letter words."""
        self._session_clock.start()
        self._housekeeping.start()
        if self.poller is None:
            return succeed(None)
        self._fit_file_limit()
        self.poller.start()
        opening = self.listeners.open(
            self.config.client, self.connections, self.poller, self.words.is_word, self.handshake.answer_probe
        )
        return ensureDeferred(opening).addCallback(lambda _none: self._on_listening())

    def drain(self, api_connections: Iterable[Drainable] = (), others: Sequence[FrontEnd[Any]] = ()) -> Deferred[None]:
        """Stop accepting connections, and close the open ones evenly over `client.drain_ms`. Call it before `stop`.

        Fires when none is left or the time is over, and at once if it is cancelled. It never fails. `others` serve the
        other clusters behind the same proxy; their connections are drained in the same pass.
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
        """Stop reading requests, answer the accepted ones, and stop the back end. Sessions survive in the log."""
        self.availability.serving = False
        if self._ticking.running:
            self._ticking.stop()
            self.last_clients.report()
            self.leases.report_last()
        self.leases.stop()
        self._session_clock.stop()
        self._housekeeping.stop()
        self.alarms.stop()
        for observer in self.observers:
            observer.stopping()
        yield self.listeners.close()
        for connection in self.admission:
            connection.stop_reading()
        self.backend.drained().addCallback(lambda _none: self._dismiss_clients())
        yield self.backend.stop()
        self._dismiss_clients()  # any clients whose last writes were blocked by a full disk
        if self.poller is not None:
            self.poller.stop()
        if self.delivery.auditor is not None:
            self.delivery.auditor.server("serverStop", "invoked")

    def _fit_file_limit(self) -> None:
        """Cap the client and API connections to fit the open file limit, and warn if that limit is too low."""
        capacity = connection_capacity()
        if self.config.api.listen:
            left = capacity - min(self.state.limits.connections or capacity, capacity)
            self.state.api_connections = min(self.state.api_connections, max(left, capacity // 2))
            capacity -= self.state.api_connections
        self.admission.cap(capacity)
        grow_table()
        is_enough_for_a_proxy = (
            self.config.is_proxy and not self.state.limits.connections and capacity >= Limits().connections
        )
        if not (0 < self.state.limits.connections <= capacity or is_enough_for_a_proxy):
            log.warn(
                "limits.connections is {limit}, but the open file limit leaves room for {room}: raise it "
                "(LimitNOFILE= for systemd, ulimit -n for a shell)",
                limit=self.state.limits.connections or "0 (no limit)",
                room=capacity,
            )

    def _dismiss_clients(self) -> None:
        for connection in self.admission:
            connection.finish()

    def fail(self, error: BaseException) -> None:
        """Handle a fatal back end error: abort all connections, so nothing more is acknowledged, and exit."""
        self.availability.serving = False
        for connection in self.admission:
            connection.abort()
        exit_in_failure(self.reactor, str(error) or repr(error))

    # ---- callbacks from the back end

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply committed commands to the tree, and send the resulting replies and watch events to clients."""
        if self.tree.alarms:
            self.alarms.forget_stored()
        self.delivery.apply_batch(first_index, commands)

    def load(self, read_table: ReadTable) -> None:
        """Replace the tree with a checkpoint or snapshot. Clients have to reconnect, and to set their watches again."""
        self.admission.abort(lambda _connection: True)
        self.state.opening.clear()
        self.tree.load(read_table)
        self.sessions.forget_all()
        self.state.track_sessions()
        for live in self.sessions:
            self.leases.orphans.add(live)
        for observer in self.observers:
            observer.state_replaced()

    def leader_reached(self) -> None:
        """On reaching a leader anew, resend the possibly lost reports of active sessions, ahead of any read."""
        self.leases.report_again()
        self.last_clients.report_again()
        for observer in self.observers:
            observer.leader_reached()
        if self._ticking.running:
            self.leases.renew()

    # ---- session reports to the leader

    @property
    def _report_s(self) -> float:
        """How often to tell the leader which sessions are active, derived from the tick and the shortest timeout."""
        return report_interval_ms(min(self.config.tick_ms, self.config.session_timeout_min_ms // 2)) / 1000

    def read_delay_s(self) -> float:
        """Return how long the leader's confirmation of the next session report is overdue. Reads wait as long."""
        if not self.leases.confirmed_ms:
            return 0
        return (self.state.monotonic_ms() - self.leases.confirmed_ms) / 1000 - self._ticking.interval_s

    def update_report_interval(self) -> None:
        """Report active sessions more often if new settings require it; never less often, as sessions keep timeouts."""
        if self._report_s < self._ticking.interval_s and self._ticking.running:
            self._ticking.start(self._report_s, now=False)

    def _tick(self) -> None:
        """Tell the leader which sessions were active, and check for a lost leader and the end of a request burst."""
        self.role.tick()
        now_ms = self.state.monotonic_ms()
        self.leases.renew(is_regular=True)
        self.leader_monitor.check(now_ms)
        self._tick_features()
        self.last_clients.report()
        self.coalescer.expire_burst()

    # ---- batching

    def _has_answered_all(self) -> bool:
        return not self.backend.outstanding and (self.gate is None or self.gate.is_empty)

    def _burst_changed(self, is_in_burst: bool) -> None:
        """Use the kernel's batch scheduling policy while requests come in a burst, except on a standalone server."""
        if self.batch_policy is not None and not self.backend.standalone:
            self.batch_policy.switch(is_in_burst)


def _namer(is_worker: bool, member: int, own_name: Callable[[], str]) -> Callable[[], str]:
    """Return a function that names this process as the server of a session. A worker does not know its own number."""
    if not is_worker:
        return own_name
    return lambda: f"a worker of {own_name() if member == AT_A_PROXY else f'member {member}'}"


def _receiver(
    stats: ServerStats, catch_up: Callable[[], None] | None, serve: Callable[[Received], None]
) -> Callable[[Received], None]:
    """Return a function that counts the received bytes, calls `catch_up` if given, and passes the input to `serve`.

    Bytes are counted here because the code behind `serve` can see buffered input twice.
    """

    def receive(received: Received) -> None:
        for _, data in received:
            stats.received_bytes += len(data)
        if catch_up is not None:
            catch_up()
        serve(received)

    return receive


async def stop_all(front_ends: Sequence[FrontEnd[Any]]) -> None:
    """Stop serving clients for each cluster of a process. The one that reads all the shared sockets stops last."""
    if portless := [each for each in front_ends if each.poller is None]:
        await portless[0].listeners.close()
        await gatherResults([each.stop() for each in portless])
    for each in front_ends:
        if each.poller is not None:
            await each.stop()
