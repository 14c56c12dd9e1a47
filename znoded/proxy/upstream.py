"""The back end of a proxy: receives committed commands from a member or another proxy, and forwards requests to it.

An upstream that answers no read-index request for an election timeout is "late". It is replaced once another server
proves to have a leader. The new upstream resumes the stream and is resent all pending proposals and reads, so clients
notice nothing. In the same way a proxy moves to a member that is healthier or in its own zone, or else to the leader.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.common.backoff import Backoff
from znoded.config import Config, ConfigError
from znoded.jute.primitives import LONG, JuteError, Reader
from znoded.metrics.histogram import Histogram
from znoded.net.reactor.interface import Reactor, call_soon_of
from znoded.proxy.copy import Copy, CopyListener, StoredHistory
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind, ProxyStatus, Welcome
from znoded.proxy.leader_search import LeaderSearch
from znoded.proxy.link import Link, Route
from znoded.proxy.proposals import Proposals
from znoded.proxy.reads import ReadCallback, Reads
from znoded.proxy.report_link import ReportLink, first_success
from znoded.proxy.search import SPARE_S, Addresses, Search
from znoded.server.limiter import MIN_WINDOW_WRITES
from znoded.server.state import ServerState
from znoded.status.cluster_survey import NOT_CONNECTED, TOO_OLD, Neighbour, Place
from znoded.tree.cost import CommandCosts
from znoded.zab_raft.replica.fitness.ranking import FAR, FIT, UNFIT
from znoded.zab_raft.replica.fitness.report import LASTING_S, WINDOW_S
from znoded.zab_raft.replica.waiters import Waiters

log = Logger()

#: The number of heartbeat reads that an idle proxy sends per election timeout.
PROBES_PER_ELECTION = 4
#: Reads fail after this many election timeouts without an upstream. Until then they wait for the next upstream.
FAIL_READS_ELECTIONS = 3
#: A snapshot may stall for this many election timeouts before the proxy searches for another upstream.
SNAPSHOT_ELECTIONS = 5
#: The longest grace period of a new upstream, in election timeouts. It starts at 1 and doubles after each switch that
#: did not help. Sessions must outlast it if the upstream hangs. Progress of a large frame restarts the period.
MAX_BACKOFF_ELECTIONS = 4
#: The same limit for an upstream before 0.5, which reports no progress, so a whole frame must arrive within it.
OLD_MAX_BACKOFF_ELECTIONS = 32
STATUS_S = 1.0
STOP_TIMEOUT_S = 2.0
#: `Copy.store_history` runs when this many bytes have changed, and with each status report.
STORE_BYTES = 4 << 20


class UpstreamListener(CopyListener, Protocol):
    """The callbacks by which a proxy's connection to the cluster delivers commands, settings and failures to it."""

    @property
    def has_storm(self) -> bool: ...

    def leader_reached(self) -> None: ...

    def inherit(self, settings: Mapping[str, Any]) -> None:
        """Apply the settings received from an upstream. Raises ConfigError."""

    def statuses(self) -> list[ProxyStatus]:
        """Return the status of this proxy and of its downstream proxies."""

    def failed(self, error: BaseException) -> None:
        """Called after a fatal error. The proxy's copy of the tree cannot be trusted and must no longer be served."""


class Upstream:
    """A proxy's `Backend`: gets commits from one server at a time, forwards requests to it, and handles failover."""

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
        self.writable = False
        self.grade: int = FIT
        #: How often the upstream was replaced, and how many snapshots were loaded.
        self.changes = self.snapshots = 0
        #: The number and the durations of the periods without a working upstream. Startup counts as one.
        self.outage_count = 1
        self.outages = Histogram()
        self._reactor = reactor
        self._call_soon = call_soon_of(reactor)
        self._state = state
        self._shuffle = shuffle
        self._search = Search(reactor, route, self._shuffled_addresses(), self._choose, self._lost)
        self._leader_search = LeaderSearch(
            reactor,
            route,
            self.addresses.configured,
            is_suitable=self._is_no_worse,
            move=self._follow,
            on_lost=self._lost,
        )
        self._copy = Copy(state.tree, history)
        self._proposals = Proposals(CommandCosts(state.tree).of)
        self._reads = Reads(reactor.seconds())
        self._reports = ReportLink(reactor, route, self._leader_reached)
        self._waiters = Waiters(reactor)
        self._link: Link | None = None
        self._is_started = False  # the copy has caught up on this link, so requests may be sent
        self._is_late = True  # no read was confirmed for an election timeout, or none yet by this link
        self._is_moving = False  # late only because it has just left a working upstream for a better one
        self._was_current = False
        self._is_closed = False
        self._out: list[bytes] = []
        self._flush_is_due = False
        self._timer: IDelayedCall | None = None
        self._ticked_s = self._status_s = self._late_since_s = reactor.seconds()
        self._committed_s = 0.0  # when commands last arrived
        self._grace_until_s = 0.0  # the end of the upstream's grace period
        self._failed_switches = 0  # upstreams abandoned since one last worked well
        self._search_backoff = Backoff(LASTING_S, 4 * LASTING_S)  # between searches for a better upstream
        self._search_until_s = 0.0

    # ---- state

    @property
    def config(self) -> Config:
        """The proxy's configuration, including the settings that it inherits from the cluster."""
        return self._state.config

    @property
    def cluster_id(self) -> str:
        return self._copy.cluster

    @property
    def term(self) -> int:
        return self._state.tree.term

    @property
    def address(self) -> str:
        """The address of the current upstream; empty if there is none."""
        return self._link.address if self._link else ""

    @property
    def reaches_leader(self) -> bool:
        return not self._is_late or self._is_moving or (self._reports.confirms and not self._is_too_old)

    @property
    def leader_silent_ms(self) -> int:
        """The ms since a leader was last known to be reachable. The proxy has applied all commits older than that."""
        return int((self._reactor.seconds() - self._reads.fresh_s) * 1000)

    @property
    def _is_too_old(self) -> bool:
        return self.leader_silent_ms > self.config.proxy.max_lag_ms

    @property
    def lag_ms(self) -> int:
        """The estimated lag behind the cluster: the last read-index round trip, growing while answers are overdue."""
        if self._is_late:
            return self.leader_silent_ms
        return max(int(self._reads.took_s * 1000), self.leader_silent_ms - 2 * int(self._probe_s * 1000))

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
        if not self._is_late and self._reads.took_s * 1000 > self.config.proxy.max_lag_ms:
            return f"this proxy is more than {self.config.proxy.max_lag_ms} ms behind its cluster (proxy.max_lag_ms)"
        return ""

    @property
    def fault(self) -> str:
        """Why there is no usable upstream; empty if there is one."""
        if self.stall or not self._is_late or self._is_moving:
            return self.stall
        failures = self._search.failures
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

    @property
    def _election_s(self) -> float:
        return self.config.cell.election_ms / 1000

    @property
    def _probe_s(self) -> float:
        return self._election_s / PROBES_PER_ELECTION

    # ---- lifecycle

    def start(self, listener: UpstreamListener) -> Deferred[None]:
        """Start connecting. The cancellable Deferred fires when the proxy has first caught up; there is no timeout."""
        self._listener = listener
        self._copy.start(listener)
        self._tick()
        return self._waiters.until(lambda: self._was_current, None)

    def drained(self) -> Deferred[None]:
        return self._waiters.until(lambda: not self.outstanding, STOP_TIMEOUT_S)

    def stop(self) -> Deferred[None]:
        self.writable, self._is_closed = False, True
        return self.drained().addCallback(lambda _none: self._close())

    def _close(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None
        self._flush()
        self._search.stop()
        self._reports.close()
        if link := self._leave():
            link.close_when_sent()
        self._reads.fail_all()

    # ---- requests from the front end

    def propose(self, commands: list[bytes]) -> bool:
        return self.writable and self._propose(Kind.PROPOSE, commands)

    def propose_accepted(self, commands: list[bytes]) -> bool:
        return self._propose(Kind.PROPOSE, commands)

    def propose_attach(self, command: bytes) -> bool:
        """Propose the command that moves a session to a new connection. Return False if this proxy refuses it.

        The proxy refuses while its upstream's disk is full, so that the client tries another server. But if the
        upstream is a standalone server, there is no other, so the command is forwarded anyway.
        """
        return (self.writable or not self._state.tree.membership) and self._propose(Kind.ATTACH, [command])

    def propose_change(self, command: bytes) -> bool:
        return self.writable and self._propose(Kind.CHANGE, [command])

    def propose_ahead_of_reads(self, commands: list[bytes]) -> bool:
        """Propose nothing and return False: only a leader can make later linearizable reads wait for a proposal."""
        return False

    def open_session(self, attach: int, timeout_ms: int, assigned: Callable[[int], None]) -> bool:
        """Ask the upstream to create a session. Return False, doing nothing, if the upstream accepts no writes now.

        `attach` is the token by which the connection will own the session. `assigned` gets the id, or 0 if rejected.
        """
        if self.writable:
            self._proposals.open_session(attach, timeout_ms, assigned)
            self._schedule_flush()
        return self.writable

    def _propose(self, kind: Kind, commands: list[bytes]) -> bool:
        if not self._is_closed:
            self._proposals.add(kind, commands)
            self._schedule_flush()
        return not self._is_closed

    def confirm_reads(self, then: ReadCallback) -> None:
        self._reads.collected.append(then)
        self._schedule_flush()

    def confirm_reports(self, then: ReadCallback) -> None:
        """Call `then(True)` once the leader has all reports of active sessions sent so far; `then(False)` on failure.

        If a second connection to the upstream is open, the faster of the two answers. That shortcut is not used while
        the proxy lags by more than `proxy.max_lag_ms`, so that a stale proxy stops answering and its clients leave.
        """
        if self._reports.is_open and not self._is_too_old:
            then = first_success(then)
            self._reports.confirm(then)
        self.confirm_reads(then)

    def send_to_leader(self, payload: bytes) -> None:
        frame = wire.encode(Kind.TELL, payload)
        self._send(frame)
        self._reports.send(frame)

    def send_to_members(self, payload: bytes) -> None:
        self._send(wire.encode(Kind.USAGE, payload))

    def neighbour(self) -> Neighbour:
        """Return the current upstream connection as a recipient of cluster-wide queries, valid until a reconnect."""
        link = self._link

        def send(message: bytes) -> None:
            if link is self._link:
                self._send(wire.encode(Kind.SURVEY, message))

        fault = NOT_CONNECTED if not (link and self._is_started) else TOO_OLD if link.level < wire.SURVEY_LEVEL else ""
        return Neighbour(link, Place.ABOVE, f"the upstream {self.address}".rstrip(), send, fault)

    # ---- sending

    def _send(self, frame: bytes) -> None:
        if self._is_started:
            self._out.append(frame)
            self._schedule_flush()

    def _schedule_flush(self) -> None:
        if not self._flush_is_due:
            self._flush_is_due = True
            self._call_soon(self._flush)

    def _flush(self) -> None:
        """Send the upstream, in one write, the queued frames, a read-index request if reads wait, and new proposals.

        The leader must learn that a session is active before its read is answered, since the client then relies on a
        full session timeout. So reports of sessions go first, and reads are held back while the upstream is silent.
        """
        self._flush_is_due = False
        link = self._link
        if link is None or not self._is_started:
            return
        out, self._out = self._out, []
        if self._reads.collected and not self._is_late:
            out.append(self._read_frame(with_collected=True))
        if self._proposals.has_more:
            out += self._proposals.take()
        if out and not link.send(b"".join(out)):
            link.refuse("it does not read what this proxy sends")

    def _read_frame(self, *, with_collected: bool) -> bytes:
        number = self._reads.start_round(self._reactor.seconds(), with_collected=with_collected)
        return wire.encode(Kind.READ, LONG.pack(number))

    def _probe(self) -> None:
        if self._is_started:
            self._send(self._read_frame(with_collected=False))

    # ---- monitoring and failover

    def _tick(self) -> None:
        now_s, reads = self._reactor.seconds(), self._reads
        tick_s = self._probe_s / 2
        self._timer = self._reactor.callLater(tick_s, self._tick)
        was_busy = now_s - self._ticked_s > 2 * self._probe_s  # this process stalled, so replies may be unread
        was_busy |= (
            self._listener.has_storm and now_s - self._committed_s < self._election_s
        )  # in a reconnect storm, replies may be queued after commands
        self._ticked_s = now_s
        if now_s - reads.last_sent_s >= self._probe_s * 0.9:
            self._probe()
        since_s = reads.unanswered_since_s
        if not was_busy and not self._is_late and since_s is not None and now_s - since_s > self._election_s:
            self._become_late()
            log.warn("upstream {address} has confirmed no read for {ms} ms", address=self.address, ms=self.lag_ms)
        if self._is_moving and now_s - self._late_since_s > self._election_s:
            self._become_late()
        if self._is_late and now_s - self._late_since_s > FAIL_READS_ELECTIONS * self._election_s:
            reads.fail_all()
        self._avoid_delays(0.0 if since_s is None else now_s - since_s)
        self._follow_membership()
        if self._link is not None and self._link.is_receiving_frame():
            self._frame_advanced(self._link)
        if any(self._drawbacks) and len(self.addresses.all) > 1 and self._search_backoff.is_due(now_s):
            self._search_until_s = now_s + WINDOW_S
        if self._should_switch or self._leader_is_silent or now_s < self._search_until_s:
            self._search.dial_next()
            self._choose()
        else:
            self._search.stop()
            if reads.fresh_s > self._grace_until_s:
                self._failed_switches = 0
        if self.config.proxy.prefer_leader and self._is_calm and not was_busy:
            self._leader_search.tick(self.term, self._election_s)
        else:
            self._leader_search.interrupt()
        if now_s - self._status_s >= STATUS_S:
            self._status_s = now_s
            self._send(wire.encode_statuses(self._listener.statuses()))
            self._copy.store_history()

    def _follow_membership(self) -> None:
        """Update the possible upstream addresses from the membership. A worker process uses only its parent."""
        if not self._state.is_worker and self.addresses.learn(self._state.tree.membership):
            self._search.set_addresses(self._shuffled_addresses())
            if warning := self.addresses.warning:
                log.warn("this proxy may lose its cluster: {warning}", warning=warning)

    def _shuffled_addresses(self) -> list[str]:
        """Return the upstream addresses in random order, so that proxies spread over the members."""
        order = self.addresses.all
        self._shuffle(order)
        return order

    def _avoid_delays(self, unanswered_s: float) -> None:
        """If the upstream answers slowly, allow fewer proposals in flight, and keep sessions alive on a second link.

        The limit grows again once answers are fast. `unanswered_s` is how long a read-index request has been waiting.
        """
        delay_s = max(self._reads.took_s, unanswered_s)
        is_delayed = delay_s > 1.5 * self._probe_s
        if is_delayed:
            self._proposals.narrow_window()
        elif delay_s < self._probe_s:
            self._proposals.widen_window()
        self._reports.tick(self._link, is_delayed and self._was_current, self._election_s)

    def _become_late(self, *, is_moving: bool = False) -> None:
        """Hold reads back until an upstream confirms one. That is an outage, unless it is a move that succeeds."""
        if not self._is_late:
            self._late_since_s = self._reactor.seconds()
        has_outage = self._is_late and not self._is_moving
        if not (has_outage or is_moving):
            self.outage_count += 1
        self._is_late, self._is_moving = True, is_moving

    @property
    def _should_switch(self) -> bool:
        if self._link is None:
            return True
        # In a reconnect storm every upstream is slow, and a change would interrupt the reports of resumed sessions.
        is_slow = self._reads.took_s > self._election_s and not self._listener.has_storm
        is_poor = self._is_late or is_slow or not (self.writable or self._is_closed)
        return is_poor and self._reactor.seconds() > self._grace_until_s

    @property
    def _leader_is_silent(self) -> bool:
        """Whether the upstream is the leader, and has sent no answer and no command for half an election timeout.

        The proxy then dials the others already, so that it can switch as soon as one of them reports a later term.
        """
        since_s = self._reads.unanswered_since_s
        if since_s is None or self._leader_search.leading_term != self.term or len(self.addresses.all) == 1:
            return False
        return self._reactor.seconds() - max(since_s, self._committed_s) > self._election_s / 2

    @property
    def _is_calm(self) -> bool:
        """Whether the upstream accepts writes and answers promptly, and this proxy is not overloaded."""
        is_prompt = not self._is_late and self.lag_ms < 1000 * self._probe_s
        return is_prompt and self.writable and self.outstanding < MIN_WINDOW_WRITES and not self._listener.has_storm

    @property
    def _drawbacks(self) -> tuple[bool, ...]:
        """Whether the current upstream is (unhealthy, in another zone, far from a quorum); empty if it is silent."""
        welcome = None if self._is_late or self._link is None else self._link.welcome
        return self._drawbacks_of(self.grade, welcome.zone) if welcome else ()

    def _drawbacks_of(self, grade: int, zone: str) -> tuple[bool, ...]:
        """Return whether a server is (unhealthy, in another zone, slow to reach a quorum), to rank it as upstream."""
        return grade >= UNFIT, self.config.zone not in ("", zone), grade == FAR

    def _extend_grace(self) -> None:
        """Restart the grace period in which the current upstream is not replaced.

        A switch discards a frame in transit, so without this a large frame would never get through a slow link.
        """
        is_old = self._link is not None and self._link.level < wire.NO_READ_LEVEL
        backoff = min(
            1 << max(0, self._failed_switches - 1), OLD_MAX_BACKOFF_ELECTIONS if is_old else MAX_BACKOFF_ELECTIONS
        )
        elections = max(backoff, SNAPSHOT_ELECTIONS if self._copy.awaits_snapshot else 1)
        self._grace_until_s = self._reactor.seconds() + elections * self._election_s

    def _frame_advanced(self, link: Link) -> None:
        """Keep the current upstream for longer while a large frame is in transit, since a switch would discard it.

        The exception is the first switch, which is worth trying because another server may be faster, provided that
        another address is known and no snapshot is loading.
        """
        if self._failed_switches or self._copy.awaits_snapshot or len(self.addresses.all) == 1:
            self._extend_grace()
        if self._copy.awaits_snapshot:  # an empty report as a keepalive: the upstream drops a silent proxy
            link.send(wire.encode(Kind.TELL))

    def _choose(self) -> None:
        """Switch to the first dialled server that is a suitable upstream, preferring one that needs no snapshot."""
        now_s = self._reactor.seconds()
        is_alone = len(self.addresses.all) == 1
        for link in self._search.candidates:
            assert link.welcome is not None
            is_seamless = self._is_seamless(link.welcome)
            is_last_resort = not self._copy.cluster or is_alone or now_s - link.welcomed_s > SPARE_S / 2
            if why := self._why_not_cluster(link.welcome):
                self._search.reject(link, why)
            elif not self._should_switch:
                is_better = self._drawbacks_of(link.welcome.grade, link.welcome.zone) < self._drawbacks
                is_better |= self._leader_is_silent and link.welcome.term > self.term
                may_be_below = link.welcome.proxy_id and self.config.proxy.listen
                if is_better and is_seamless and link.welcome.writable and not may_be_below:
                    self._subscribe(link, link.welcome)
                    return
            elif self._is_as_busy(link, now_s):
                continue
            elif (is_seamless or is_last_resort) if self._is_late else (is_seamless and link.welcome.writable):
                self._subscribe(link, link.welcome)
                return

    def _is_seamless(self, welcome: Welcome) -> bool:
        """Return whether a server can resume this proxy's stream of commands without a snapshot."""
        return welcome.cluster == self._copy.cluster and welcome.oldest_index <= self._copy.position.log_index

    def _is_no_worse(self, welcome: Welcome) -> bool:
        """Return whether a server ranks at least as well as the upstream, and clients would not notice a move to it."""
        current = self._link.welcome if self._link and self._is_calm else None
        return (
            current is not None
            and self._drawbacks_of(welcome.grade, welcome.zone) <= self._drawbacks
            and self._is_seamless(welcome)
            and welcome.writable
            and welcome.settings == current.settings
        )

    def _is_as_busy(self, candidate: Link, now_s: float) -> bool:
        """Return whether `candidate` answered about as slowly as the current upstream, so failover would not help."""
        is_streaming = self._is_started and self.writable and now_s - self._committed_s < self._election_s
        assert candidate.opened_s is not None
        return is_streaming and 3 * (candidate.welcomed_s - candidate.opened_s) > now_s - self._reads.fresh_s

    def _why_not_cluster(self, welcome: Welcome) -> str:
        """Return why an upstream from a different cluster is rejected, or "" if its cluster is acceptable.

        Alternating between two clusters would grant each lock twice. So the proxy changes clusters only if a majority
        of its configured addresses lead to the new one, which can hold for only one cluster.
        """
        own, configured = self._copy.cluster, self.addresses.configured
        count = sum(self._search.clusters.get(address) == welcome.cluster for address in configured)
        if own in ("", welcome.cluster) or 2 * count > len(configured):
            return ""
        return (
            f"it belongs to cluster {welcome.cluster}, and this proxy follows cluster {own} until a majority of "
            "proxy.upstream belongs to another, or it is restarted"
        )

    def _subscribe(self, link: Link, welcome: Welcome) -> None:
        try:
            self._listener.inherit(welcome.settings)
        except ConfigError as error:
            self._search.reject(link, " ".join(str(error).split()))
            return
        self._search.take(link)
        self._follow(link)

    def _follow(self, link: Link) -> None:
        """Leave the current upstream, and ask the server at `link` for the commands that this proxy lacks."""
        welcome = link.welcome
        assert welcome is not None
        was_silent = self._leader_is_silent
        self._search.dial_last(link.address)
        self._leader_search.followed(link)
        if welcome.members:
            self.addresses.met_member()
        self.addresses.avoid(welcome.left_behind)
        if old := self._leave(is_moving=not (self._is_late or self._should_switch or was_silent)):
            old.close()
            self._failed_switches += 1
        self._link, self.grade, self._search_until_s = link, FIT, 0.0
        self._extend_grace()
        self.writable = welcome.writable and not self._is_closed
        link.on_frame = partial(self._received, link)
        cluster = b"" if self._copy.has_diverged else bytes.fromhex(self._copy.cluster)
        record = wire.SUBSCRIBE.pack(cluster, *self._copy.position, self._state.tree.options.history_bytes)
        link.send(wire.encode(Kind.SUBSCRIBE, record))

    def _leave(self, *, is_moving: bool = False) -> Link | None:
        link, self._link = self._link, None
        self._is_started = False
        self._leader_search.interrupt()
        self._become_late(is_moving=is_moving)
        self._out.clear()
        self._reads.withdraw()
        self._copy.abandon_snapshot()
        return link

    def _lost(self, link: Link, why: str) -> None:
        if link is self._link:
            if self.config.proxy.listen and not self._is_late:
                self._search.stop()  # a candidate may have reached the leader through this proxy
            self._leave()
            self._search.failed(link.address, why)
            self._search.dial_next()

    # ---- receiving

    def _received(self, link: Link, kind: int, reader: Reader) -> None:
        if link is not self._link:
            return
        was_started = self._is_started
        try:
            self._handle_frame(link, kind, reader)
        except JuteError:
            raise
        except Exception as error:  # as at a member: after an unexpected error the tree must not be served
            self._is_closed = True
            self._close()
            self._listener.failed(error)
        if not was_started:
            self._extend_grace()

    def _handle_frame(self, link: Link, kind: int, reader: Reader) -> None:
        if kind == Kind.COMMANDS:
            self._handle_commands(reader.long(), wire.decode_list(reader))
        elif kind == Kind.CONFIRMED:
            self._handle_confirmed(link, *reader.unpack(wire.CONFIRMED))
            self._set_grade(wire.rest(reader)[0] if reader.remaining else FIT)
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
        elif kind == Kind.SNAPSHOT and link.welcome is not None and not self._is_started:
            self._copy.begin_snapshot(link.welcome.cluster, reader.long())
        elif kind == Kind.ROWS:
            link.send(wire.encode(Kind.TAKEN))
            self._copy.add_rows(wire.decode_list(reader))
        elif kind == Kind.STARTED:
            self._handle_started(link)
        else:
            raise JuteError(f"an unexpected frame of kind {kind}")

    def _handle_commands(self, first_index: int, commands: list[bytes]) -> None:
        self._committed_s = self._reactor.seconds()
        self._proposals.applied(commands)  # first, to free the window: clients that get a reply will write again
        self._copy.committed(first_index, commands)
        if self._proposals.has_more:
            self._schedule_flush()
        if self._state.tree.dirty_bytes > STORE_BYTES:
            self._copy.store_history()
        if self._is_closed:
            self._waiters.poke()

    def _handle_started(self, link: Link) -> None:
        if self._copy.awaits_snapshot:
            self._proposals.drop_session_proposals()
            self._copy.load_snapshot()
            self.snapshots += 1
        self._follow_membership()
        self.changes += self._was_current
        self._is_started = True
        self._reports.stream_started(link)
        self._proposals.resend()
        self._probe()
        self._send(wire.encode_statuses(self._listener.statuses()))

    def _leader_reached(self) -> None:
        self._listener.leader_reached()

    def _resend_reads(self) -> None:
        self._reads.withdraw()
        if not self._is_late:
            self._leader_reached()
        self._probe()

    def _set_grade(self, grade: int) -> None:
        """Record the health grade that the upstream reports. A proxy caps it at UNFIT, which makes it look for another.

        The worst grade, FAILING, also sends clients away. Only a worker process takes it on: it has no other upstream.
        """
        if self.grade < UNFIT <= grade:
            self._search_backoff.reset()
        self.grade = grade if self._state.is_worker else min(grade, UNFIT)

    def _handle_confirmed(self, link: Link, number: int, writable: bool, *summary: int) -> None:
        if summary != wire.summary(self._state.tree):
            self._copy.mark_diverged(
                self._copy.position.log_index, "its zxid or counts differ from those of its upstream"
            )
        if number == wire.NO_READ:
            self._frame_advanced(link)
        waiting = self._reads.confirmed(number, self._reactor.seconds())
        if waiting is None:
            return
        self.writable = writable and not self._is_closed
        self._search.succeeded(link.address)
        if self._is_late:
            if not self._is_moving:
                self.outages.observe(self._reactor.seconds() - self._late_since_s)
            self._is_late, self._is_moving, self._was_current = False, False, True
            log.info("following upstream {address} from zxid {zxid:#x}", address=link.address, zxid=summary[0])
            self._leader_reached()
            self._schedule_flush()
            self._waiters.poke()
        for then in waiting:
            then(True)
