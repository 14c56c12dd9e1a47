"""The ZooKeeper protocol front end: joins listeners, handshake, pipeline and delivery on top of a `Backend`.

Any member serves clients: it hands their writes to the leader, holds their reads until they are confirmed, and tells
the leader whom it heard. A standalone one needs none of that.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from twisted.internet.defer import Deferred, ensureDeferred, inlineCallbacks, succeed
from twisted.internet.task import LoopingCall
from twisted.logger import Logger

from znoded.config import Config, Limits
from znoded.net.batch_policy import BatchPolicy
from znoded.net.exit import exit_in_failure
from znoded.net.open_files import grow_table, room_for_connections
from znoded.net.polling import SocketPoller
from znoded.server.auditor import Auditor
from znoded.server.backend import Backend
from znoded.server.connection import ClientConnection
from znoded.server.delivery import Delivery
from znoded.server.drain import Drain, Drainable
from znoded.server.handshake import Handshake
from znoded.server.housekeeping import Housekeeping
from znoded.server.leader_monitor import LeaderMonitor
from znoded.server.listeners import Listeners
from znoded.server.member_state import MemberState
from znoded.server.migration import MigrationListener
from znoded.server.pipeline import Pipeline
from znoded.server.read_coalescing import Moderation
from znoded.server.read_gate import ReadGate
from znoded.server.resumes import Resumes
from znoded.server.session_reports import SessionReports, report_interval_ms
from znoded.server.sessions import LiveSession
from znoded.tree.tables import ReadTable

log = Logger()

#: The answer to a readiness probe while `is_draining`.
DRAINING = "the process is draining its connections before it stops"


class FrontEnd(MemberState):
    """`start` recovers and listens; `stop` drains, makes everything durable and closes."""

    def __init__(self, config: Config, reactor: Any, backend: Backend) -> None:
        super().__init__(config, reactor, backend)
        self._reactor = reactor
        self._reports = SessionReports(backend)
        self.resumes = Resumes(self, reactor, self._reports)
        self.handshake = Handshake(self, reactor, self.resumes)
        self.pipeline = Pipeline(self, self.handshake, self.resumes)
        self.migration = MigrationListener(self, reactor, self.handshake, self.track_sessions)
        self.delivery = Delivery(self, self.pipeline, self.handshake, self.migration)
        self.moderation = Moderation(self.pipeline.serve, self._has_answered_all, self._crowd_changed)
        self.serve_received = self.moderation.serve if config.batch_delays else self.pipeline.serve
        self.poller = SocketPoller(reactor, self.serve_received)
        self.listeners = Listeners(reactor)
        #: False if its connections come through the ports of another front end in this process.
        self.has_own_ports = True
        self._housekeeping = Housekeeping(self, reactor)
        self._leader_monitor = LeaderMonitor(self)
        self.batch_policy = BatchPolicy() if config.batch_delays else None
        self._ticking = LoopingCall(self._tick)
        self._ticking.clock = reactor
        if not backend.standalone:
            self.gate = ReadGate(
                reactor, self.pipeline.serve, backend.confirm_reads, self._reports.report_readers, config.batch_delays
            )
        #: How many connections the native API may have.
        self.api_connections = config.limits.api_connections

    # ---- life

    @inlineCallbacks
    def start(self) -> Any:
        """Recover what is on disk, then serve. Fails with the error that says what is in the way."""
        if self.config.audit.enabled:
            self.delivery.auditor = Auditor(self)
            self.delivery.auditor.server("serverStart", "success")
        starting = self.backend.start()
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
            self._leader_monitor.start()
            self._ticking.start(self._report_s, now=False)
        self.track_sessions()
        self.serving = True
        if not waits_for_peers:
            yield self._open()
        self._log_start()

    def _log_start(self) -> None:
        log.info(
            "Member {member} serves {path}: {nodes} znodes, {sessions} sessions",
            member=self.config.member,
            path=self.config.data_dir,
            nodes=len(self.tree.nodes),
            sessions=len(self.sessions),
        )

    def _open(self) -> Deferred[None]:
        """Accept connections. Until the member is `serving`, they get four-letter words and no session."""
        self._housekeeping.start()
        if not self.has_own_ports:
            return succeed(None)
        self._leave_room_for_files()
        self.poller.start()
        return ensureDeferred(self.listeners.open(self.config.client, self, self.poller))

    def track_sessions(self) -> None:
        """Watch over the sessions of a state that was recovered. Nobody was heard meanwhile: each has its full timeout.

        Those that began in the log's tail are watched over already, but may have been taken over behind that.
        """
        now_ms = self.monotonic_ms()
        for session in self.tree.sessions.values():
            live = self.sessions.get(session.id)
            if live is None:
                live = self.sessions.add(session.id, session.timeout_ms, now_ms, session.attach)
            live.attach = session.attach
        self.sessions.grant_all(now_ms)

    def drain(self, api_connections: Iterable[Drainable] = ()) -> Deferred[None]:
        """Before `stop`: accept no connections, and close the open ones evenly over `client.drain_ms`.

        Fires when none is left or the time is over, and at once if it is cancelled. It never fails.
        """
        if not self.serving or not self.config.client.drain_ms:
            return succeed(None)
        self.is_draining = True
        self.listeners.close()
        clients = [connection for connection in self.admission if not connection.is_own]
        return Drain(self._reactor, [*clients, *api_connections], self.config.client.drain_ms).done

    @inlineCallbacks
    def stop(self) -> Any:
        """Take no more requests, answer those that were taken, and close. Sessions live on in the log."""
        self.serving = False
        if self._ticking.running:
            self._ticking.stop()
        self._housekeeping.stop()
        self.feed.stop()
        yield self.listeners.close()
        for connection in self.admission:
            connection.stop_reading()
        self.backend.drained().addCallback(lambda _none: self._dismiss_clients())
        yield self.backend.stop()
        self._dismiss_clients()  # whose last writes a full disk did not take
        self.poller.stop()
        if self.delivery.auditor is not None:
            self.delivery.auditor.server("serverStop", "invoked")

    def _leave_room_for_files(self) -> None:
        room = room_for_connections()
        if self.config.api.listen:
            left = room - min(self.limits.connections or room, room)
            self.api_connections = min(self.api_connections, max(left, room // 2))
            room -= self.api_connections
        self.admission.cap(room)
        grow_table()
        is_enough_for_a_proxy = self.config.is_proxy and not self.limits.connections and room >= Limits().connections
        if not (0 < self.limits.connections <= room or is_enough_for_a_proxy):
            log.warn(
                "limits.connections is {limit}, but the open file limit leaves room for {room}: raise it "
                "(LimitNOFILE= for systemd, ulimit -n for a shell)",
                limit=self.limits.connections or "0 (no limit)",
                room=room,
            )

    def _dismiss_clients(self) -> None:
        for connection in self.admission:
            connection.finish()

    def _fatal(self, error: BaseException) -> None:
        """The log is lost: acknowledge nothing more and end the process, loudly."""
        self.serving = False
        for connection in self.admission:
            connection.abort()
        exit_in_failure(self._reactor, str(error) or repr(error))

    # ---- what the back end calls

    def apply_batch(self, first_index: int, commands: list[bytes]) -> None:
        """Apply committed commands."""
        if self.feed.is_enabled:
            self.feed.committed(first_index, commands)
        self.delivery.apply_batch(first_index, commands)

    def load(self, read_table: ReadTable) -> None:
        """Take a whole state, at the start or from the leader. Clients have to ask anew for what they watch."""
        self.abort_clients(lambda _connection: True)
        self.handshake.forget_all()
        self.tree.load(read_table)
        self.sessions.forget_all()
        self.track_sessions()
        self.migration.state_replaced()
        self.feed.state_replaced()
        self.tenancy.applied()

    def leader_reached(self) -> None:
        """Whoever was heard lately is told with the next report, and who waits for a read at once."""
        self._reports.distrust_recent(self.monotonic_ms())
        self._report_again()

    # ---- the leader

    @property
    def _report_s(self) -> float:
        return report_interval_ms(self.config.tick_ms) / 1000

    def report_in_time(self) -> None:
        """The settings have changed. Reports never become rarer, because sessions keep their timeouts."""
        if self._report_s < (self._ticking.interval or 0):
            self._ticking.stop()
            self._ticking.start(self._report_s, now=False)

    def _tick(self) -> None:
        """Tell the leader whose clients were heard since the last time; see if there still is one, and a crowd."""
        now_ms = self.monotonic_ms()
        self._leader_monitor.look(now_ms)
        self._reports.report(self.admission.connections, now_ms)
        self.expiry_log.report_new(self.admission.connections)
        self.moderation.expire_crowd()

    def _report_again(self) -> None:
        """There is a way to a leader again: before it confirms a read that waited, it learns whose that is."""
        if self.gate is not None:
            self.gate.report_again()
        self._reports.report_kept_alive_again()
        self.feed.reports_lost()

    def heard(self, live: LiveSession) -> None:
        """A session is kept alive by who has no connection for it."""
        live.heard_ms = self.monotonic_ms()
        self._reports.kept_alive(live)
        self.expiry_log.report([live])

    # ---- connections

    def connection_made(self, connection: ClientConnection) -> None:
        """A client connected."""
        connection.route_sync(self.follows)
        refusal = self.admission.enter(connection, self.handshake.new_sessions.displace)
        if refusal is not None:
            self.cut_off(connection, f"refused: {refusal}")

    def connection_lost(self, connection: ClientConnection) -> None:
        """A client's connection is gone. Its session goes on until its timeout."""
        self._reports.connection_lost(connection)
        self.expiry_log.report([connection.live])
        if self.delivery.auditor is not None:
            self.delivery.auditor.connection_lost(connection)
        self.admission.leave(connection)
        self.handshake.forget(connection)
        self.watches.drop(connection)
        if self.flusher.lagging.get(connection.session_id) is connection:
            del self.flusher.lagging[connection.session_id]
        live = connection.live
        if live is not None and live.connection is connection:
            live.connection = None
        elif live is not None and live.former is connection:
            live.former = None

    def _has_answered_all(self) -> bool:
        return not self.outstanding and (self.gate is None or self.gate.is_empty)

    def _crowd_changed(self, has_crowd: bool) -> None:
        """A crowd of clients has come or left. A standalone member gains nothing by the kernel's batch policy."""
        if self.batch_policy is not None and not self.backend.standalone:
            self.batch_policy.switch(has_crowd)
