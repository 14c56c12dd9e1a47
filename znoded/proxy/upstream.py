"""The back end of a proxy: receives committed commands from a member or another proxy, and forwards requests to it.

`liveness.py` detects that the upstream has failed, and `failover.py` replaces it. The new upstream resumes the stream
and is resent all pending proposals and reads, so clients notice nothing.
"""

from __future__ import annotations

import random
from collections.abc import Callable
from functools import partial
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.jute.primitives import JuteError, Reader
from znoded.net.reactor.interface import Reactor
from znoded.proxy.copy import Copy, CopyListener, StoredHistory
from znoded.proxy.failover import Failover, FailoverListener
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind, ProxyStatus
from znoded.proxy.link import Link, Route
from znoded.proxy.liveness import Liveness
from znoded.proxy.proposals import Proposals
from znoded.proxy.reads import ReadCallback, Reads
from znoded.proxy.report_link import ReportLink, first_success
from znoded.proxy.search import Addresses
from znoded.proxy.subscription import Subscription
from znoded.server.state import ServerState
from znoded.status.cluster_survey import NOT_CONNECTED, Neighbour, Place
from znoded.tree.cost import CommandCosts
from znoded.zab_raft.replica.fitness.ranking import FIT
from znoded.zab_raft.replica.waiters import Waiters

log = Logger()

STATUS_S = 1.0
STOP_TIMEOUT_S = 2.0
#: `Copy.store_history` runs when this many bytes have changed, and with each status report.
STORE_BYTES = 4 << 20


class UpstreamListener(CopyListener, FailoverListener, Protocol):
    """The callbacks by which a proxy's connection to the cluster delivers commands, settings and failures to it."""

    def leader_reached(self) -> None: ...

    def statuses(self) -> list[ProxyStatus]:
        """Return the status of this proxy and of its downstream proxies."""

    def failed(self, error: BaseException) -> None:
        """Called after a fatal error. The proxy's copy of the tree cannot be trusted and must no longer be served."""


class Upstream:
    """A proxy's `Backend`: takes the front end's requests for the upstream, and handles the frames that come back."""

    standalone = False
    leads = False

    def __init__(
        self,
        state: ServerState,
        history: StoredHistory,
        reactor: Reactor,
        route: Route,
        shuffle: Callable[[list[str]], None] = random.shuffle,
    ) -> None:
        self.addresses = Addresses(state.config.proxy.upstream)
        #: Whether the upstream accepts writes and this proxy is not stopping. No property, since each request reads it.
        self.writable = self.sessions_only = False
        self.grade: int = FIT
        #: The cluster's fsync time, as the upstream last reported it.
        self.fsync_ms = 0
        #: How often the upstream was replaced, and how many snapshots were loaded.
        self.changes = self.snapshots = 0
        self._reactor = reactor
        self._state = state
        self._copy = copy = Copy(state.tree, history)
        self._proposals = proposals = Proposals(CommandCosts(state.tree).of)
        self._reads = reads = Reads(reactor.seconds())
        self.liveness = Liveness(state, reactor, reads)
        self._subscription = Subscription(
            reactor=reactor, tree=state.tree, copy=copy, proposals=proposals, reads=reads, liveness=self.liveness
        )
        self._failover = Failover(
            state=state,
            reactor=reactor,
            route=route,
            addresses=self.addresses,
            shuffle=shuffle,
            subscription=self._subscription,
            liveness=self.liveness,
            copy=copy,
            proposals=proposals,
            reads=reads,
            on_switch=self._switched,
        )
        self._reports = ReportLink(reactor, route, self._leader_reached)
        self._waiters = Waiters(reactor)
        self._timer: IDelayedCall | None = None
        self._status_s = reactor.seconds()

    # ---- state

    @property
    def cluster_id(self) -> str:
        return self._copy.cluster

    @property
    def term(self) -> int:
        return self._state.tree.term

    @property
    def address(self) -> str:
        """The address of the current upstream; empty if there is none."""
        return self._subscription.link.address if self._subscription.link else ""

    @property
    def reaches_leader(self) -> bool:
        liveness = self.liveness
        return not liveness.is_late or liveness.is_moving or (self._reports.confirms and not liveness.is_too_old)

    @property
    def latest_digest(self) -> tuple[int, int]:
        """The latest checksum of the proxy's copy of the tree, as (log index, value)."""
        return self._copy.latest_digest

    @property
    def stall(self) -> str:
        if self._copy.has_diverged:
            return "the copy of this proxy differs from the cluster's state, and waits for a snapshot"
        if self._copy.awaits_snapshot:
            return f"this proxy is loading a snapshot from {self.address}"
        max_lag_ms = self._state.config.proxy.max_lag_ms
        if not self.liveness.is_late and self._reads.took_s * 1000 > max_lag_ms:
            return f"this proxy is more than {max_lag_ms} ms behind its cluster (proxy.max_lag_ms)"
        return ""

    @property
    def fault(self) -> str:
        """Why there is no usable upstream; empty if there is one."""
        if self.stall or not self.liveness.is_late or self.liveness.is_moving:
            return self.stall
        failures = self._failover.search.failures
        reasons = (f"{address}: {failures.get(address, 'it confirms no read')}" for address in self.addresses.all)
        return f"no upstream with a leader is reachable ({'; '.join(reasons)})"

    @property
    def outstanding(self) -> int:
        return len(self._proposals)

    @property
    def outstanding_bytes(self) -> int:
        return self._proposals.size_bytes

    @property
    def applied_count(self) -> int:
        return self._proposals.applied_count

    # ---- lifecycle

    def start(self, listener: UpstreamListener) -> Deferred[None]:
        """Start connecting. The cancellable Deferred fires when the proxy has first caught up; there is no timeout."""
        self._listener = listener
        self._copy.start(listener)
        self._failover.start(listener)
        self._tick()
        return self._waiters.until(lambda: self.liveness.was_current, None)

    def drained(self) -> Deferred[None]:
        return self._waiters.until(lambda: not self.outstanding, STOP_TIMEOUT_S)

    def stop(self) -> Deferred[None]:
        self.writable = self.sessions_only = False
        self._subscription.is_closing = True
        return self.drained().addCallback(lambda _none: self._close())

    def _close(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        self._subscription.flush()
        self._failover.stop()
        self._reports.close()
        if link := self._subscription.leave():
            link.close_when_sent()
        self._reads.fail_all()

    # ---- requests from the front end

    def propose(self, commands: list[bytes]) -> bool:
        return self.writable and self._propose(Kind.PROPOSE, commands)

    def propose_accepted(self, commands: list[bytes]) -> bool:
        return self._propose(Kind.PROPOSE, commands)

    def propose_session(self, command: bytes) -> bool:
        return self._takes_sessions and self._propose(Kind.PROPOSE, [command])

    @property
    def _takes_sessions(self) -> bool:
        return self.writable or self.sessions_only

    def propose_attach(self, command: bytes) -> bool:
        """Propose the command that moves a session to a new connection. Return False if this proxy refuses it.

        The proxy refuses while its upstream's disk is full, so that the client tries another server. But if the
        upstream is a standalone server, there is no other, so the command is forwarded anyway.
        """
        return (self._takes_sessions or not self._state.tree.membership) and self._propose(Kind.ATTACH, [command])

    def propose_change(self, command: bytes) -> bool:
        return self.writable and self._propose(Kind.CHANGE, [command])

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """Propose nothing and return False: only a leader can make later linearizable reads wait for a proposal."""
        return False

    def open_session(self, attach: int, timeout_ms: int, assigned: Callable[[int], None]) -> bool:
        """Ask the upstream to create a session. Return False, doing nothing, if the upstream accepts no writes now.

        `attach` is the token by which the connection will own the session. `assigned` gets the id, or 0 if rejected.
        """
        if self._takes_sessions:
            self._proposals.open_session(attach, timeout_ms, assigned)
            self._subscription.schedule_flush()
        return self._takes_sessions

    def _propose(self, kind: Kind, commands: list[bytes]) -> bool:
        if not self._subscription.is_closing:
            self._proposals.add(kind, commands)
            self._subscription.schedule_flush()
        return not self._subscription.is_closing

    def confirm_reads(self, then: ReadCallback) -> None:
        self._reads.collected.append(then)
        self._subscription.schedule_flush()

    def confirm_reports(self, then: ReadCallback) -> None:
        """Call `then(True)` once the leader has all reports of active sessions sent so far; `then(False)` on failure.

        If a second connection to the upstream is open, the faster of the two answers. That shortcut is not used while
        the proxy lags by more than `proxy.max_lag_ms`, so that a stale proxy stops answering and its clients leave.
        """
        if self._reports.is_open and not self.liveness.is_too_old:
            then = first_success(then)
            self._reports.confirm(then)
        self.confirm_reads(then)

    def send_to_leader(self, payload: bytes) -> None:
        if self._subscription.link is not None:
            self._subscription.send(wire.encode(Kind.TELL, payload))
        self._reports.report(payload)

    def send_to_members(self, payload: bytes) -> None:
        self._subscription.send(wire.encode(Kind.USAGE, payload))

    def neighbour(self) -> Neighbour:
        """Return the current upstream connection as a recipient of cluster-wide queries, valid until a reconnect."""
        link, is_started = self._subscription.link, self._subscription.is_started

        def send(message: bytes) -> None:
            if link is self._subscription.link:
                self._subscription.send(wire.encode(Kind.SURVEY, message))

        fault = "" if link and is_started else NOT_CONNECTED
        return Neighbour(link, Place.ABOVE, f"the upstream {self.address}".rstrip(), send, fault)

    # ---- monitoring

    def _tick(self) -> None:
        now_s, liveness = self._reactor.seconds(), self.liveness
        self._timer = self._reactor.callLater(liveness.probe_s / 2, self._tick)
        was_busy = liveness.begin_tick(now_s, self._listener.has_storm)
        if now_s - self._reads.last_sent_s >= liveness.probe_s * 0.9:
            self._subscription.probe()
        since_s = self._reads.unanswered_since_s
        if liveness.check_timeouts(now_s, was_busy):
            log.warn("upstream {address} has confirmed no read for {ms} ms", address=self.address, ms=liveness.lag_ms)
        self._avoid_delays(0.0 if since_s is None else now_s - since_s)
        self._follow_membership()
        self._failover.tick(now_s, was_busy)
        if now_s - self._status_s >= STATUS_S:
            self._status_s = now_s
            self._subscription.send(wire.encode_statuses(self._listener.statuses()))
            self._copy.store_history()

    def _follow_membership(self) -> None:
        """Update the possible upstream addresses from the membership. A worker process uses only its parent."""
        if not self._state.is_worker and self.addresses.learn(self._state.tree.membership):
            self._failover.addresses_changed()
            if warning := self.addresses.warning:
                log.warn("this proxy may lose its cluster: {warning}", warning=warning)

    def _avoid_delays(self, unanswered_s: float) -> None:
        """If the upstream answers slowly, allow fewer proposals in flight, and keep sessions alive on a second link.

        The limit grows again once answers are fast. `unanswered_s` is how long a read-index request has been waiting.
        """
        delay_s = max(self._reads.took_s, unanswered_s)
        is_delayed = delay_s > 1.5 * self.liveness.probe_s
        if is_delayed:
            self._proposals.narrow_window()
        elif delay_s < self.liveness.probe_s:
            self._proposals.widen_window()
        self._reports.tick(self._subscription.link, is_delayed and self.liveness.was_current, self.liveness.election_s)

    # ---- receiving

    def _switched(self, link: Link) -> None:
        """Prepare to receive the frames of a new upstream."""
        assert link.welcome is not None
        self.writable, self.grade = link.welcome.writable and not self._subscription.is_closing, FIT
        link.on_frame = partial(self._received, link)

    def _received(self, link: Link, kind: int, reader: Reader) -> None:
        if link is not self._subscription.link:
            return
        was_started = self._subscription.is_started
        try:
            self._handle_frame(link, kind, reader)
        except JuteError:
            raise
        except Exception as error:  # as at a member: after an unexpected error the tree must not be served
            self._subscription.is_closing = True
            self._close()
            self._listener.failed(error)
        if not was_started:
            self._failover.extend_grace()

    def _handle_frame(self, link: Link, kind: int, reader: Reader) -> None:
        if kind == Kind.COMMANDS:
            self._handle_commands(reader.long(), wire.decode_list(reader))
        elif kind == Kind.CONFIRMED:
            self._handle_confirmed(link, *reader.unpack(wire.CONFIRMED))
            grade, self.fsync_ms, sessions_only = reader.unpack(wire.HEALTH)
            self.sessions_only = sessions_only and not (self.writable or self._subscription.is_closing)
            self.grade = self._failover.record_grade(grade)
        elif kind == Kind.ASSIGNED:
            self._proposals.assigned(*reader.unpack(wire.ASSIGNED))
        elif kind == Kind.USAGE:
            self._listener.feed.usage_from_above(0, wire.rest(reader))
        elif kind == Kind.SURVEY:
            self._listener.feed.survey.received(self.neighbour(), wire.rest(reader))
        elif kind == Kind.DIGEST_REQUEST:
            self._copy.compute_digest(reader.long())
        elif kind == Kind.DIGEST:
            self._copy.compare_digest(*reader.unpack(wire.DIGEST))
        elif kind == Kind.RETELL:
            self._resend_reads()
        elif kind == Kind.SNAPSHOT and link.welcome is not None and not self._subscription.is_started:
            self._copy.begin_snapshot(link.welcome.cluster, reader.long())
        elif kind == Kind.ROWS:
            link.send(wire.encode(Kind.TAKEN))
            self._copy.add_rows(wire.decode_list(reader))
        elif kind == Kind.STARTED:
            self._handle_started(link)
        else:
            raise JuteError(f"an unexpected frame of kind {kind}")

    def _handle_commands(self, first_index: int, commands: list[bytes]) -> None:
        self.liveness.committed_s = self._reactor.seconds()
        self._proposals.applied(commands)  # first, to free the window: clients that get a reply will write again
        self._copy.committed(first_index, commands)
        if self._proposals.has_more:
            self._subscription.schedule_flush()
        if self._state.tree.dirty_bytes > STORE_BYTES:
            self._copy.store_history()
        if self._subscription.is_closing:
            self._waiters.poke()

    def _handle_started(self, link: Link) -> None:
        if self._copy.awaits_snapshot:
            self._proposals.drop_session_proposals()
            self._copy.load_snapshot()
            self.snapshots += 1
        self._follow_membership()
        self.changes += self.liveness.was_current
        self._subscription.is_started = True
        self._reports.stream_started(link)
        self._proposals.resend()
        self._subscription.probe()
        self._subscription.send(wire.encode_statuses(self._listener.statuses()))

    def _leader_reached(self) -> None:
        self._listener.leader_reached()

    def _resend_reads(self) -> None:
        self._reads.withdraw()
        if not self.liveness.is_late:
            self._leader_reached()
        self._subscription.probe()

    def _handle_confirmed(self, link: Link, number: int, writable: bool, *summary: int) -> None:
        if summary != wire.summary(self._state.tree):
            self._copy.mark_diverged(
                self._copy.position.log_index, "its zxid or counts differ from those of its upstream"
            )
        if number == wire.NO_READ:
            self._failover.frame_advanced(link)
        waiting = self._reads.confirmed(number, self._reactor.seconds())
        if waiting is None:
            return
        self._subscription.accepts_writes = writable
        self.writable = writable and not self._subscription.is_closing
        self._failover.search.succeeded(link.address)
        if self.liveness.is_late:
            self.liveness.recover()
            log.info("following upstream {address} from zxid {zxid:#x}", address=link.address, zxid=summary[0])
            self._leader_reached()
            self._subscription.schedule_flush()
            self._waiters.poke()
        for then in waiting:
            then(True)
