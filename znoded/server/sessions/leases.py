"""Session leases: members, proxies and workers keep a client connected only while its session is known to be alive.

Only the leader expires sessions, so every process reports its active sessions to the leader, and requests a
linearizable read after each report. The back end delivers both in that order, and calls `report_again` before it
retries a read whose report may be lost. A confirmed read therefore proves that the leader has the report. It also
proves that at the report's send time, no newer leader existed and no session with a valid lease had expired.

A client may stay connected for half its session timeout from that send time: this is its lease. The other half allows
for the client's silence before the report. After a longer silence, its next request waits for a read of its own.

A client that is silent for nearly its whole timeout is disconnected (see `SilenceTimer`). Its packets may be lost while
watch events still reach it, and clients take any frame as proof that their session is alive. Meanwhile another process
may apply the expiry first, and grant the client's lock to someone else.

A standalone server is its own leader and quorum. Its leases never lapse, and `LiveSession.closing` marks an expiry that
is being written.
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Iterable
from functools import partial
from random import SystemRandom
from typing import Any

from twisted.internet.interfaces import IDelayedCall
from twisted.logger import Logger

from znoded.common.feature_level import Level
from znoded.common.session_reports import Activity
from znoded.jute.ops import Op
from znoded.net.rate_limited_log import RateLimitedLog
from znoded.net.reactor.interface import Reactor
from znoded.server.backend import Backend, Uplink
from znoded.server.connection import ClientConnection
from znoded.server.sessions.live import LiveSession, SessionTracker
from znoded.server.sessions.orphans import Orphans
from znoded.server.sessions.reports import END_OF_TIME_MS, MIN_REPORT_MS, REPORT_GRACE_MS, SERVER_BITS

#: Sessions whose silence deadlines fall in the same slot of this length share a timer.
SLOT_MS = 50


def silent_at_ms(live: LiveSession, standalone: bool = False) -> int:
    """Return when to disconnect a silent client: at 15/16 of its session timeout, in case timers or clocks lag."""
    return (live.silent_since_ms if standalone else live.contact_ms) + live.timeout_ms - live.timeout_ms // 16


class SilenceTimer:
    """Disconnects clients that are silent for nearly their session timeout.

    Each session is checked about once per timeout, so there is no cost per request.
    """

    def __init__(self, reactor: Reactor, clock_ms: Callable[[], int], backend: Backend) -> None:
        self._backend = backend
        self._reactor = reactor
        self._clock_ms = clock_ms
        self._slots: dict[int, tuple[list[LiveSession], Any]] = {}

    def watch(self, live: LiveSession) -> None:
        """Set a timer that disconnects a session's client if it stays silent for nearly its session timeout."""
        slot_ms = silent_at_ms(live, self._backend.standalone) // SLOT_MS * SLOT_MS + SLOT_MS
        if slot_ms == live.silence_slot_ms and slot_ms in self._slots:
            return
        live.silence_slot_ms = slot_ms
        if slot_ms not in self._slots:
            delay_s = max(slot_ms - self._clock_ms(), 0) / 1000
            self._slots[slot_ms] = [], self._reactor.callLater(delay_s, self._check_slot, slot_ms)
        self._slots[slot_ms][0].append(live)

    def stop(self) -> None:
        slots, self._slots = self._slots, {}
        for _, timer in slots.values():
            timer.cancel()

    def _check_slot(self, slot_ms: int) -> None:
        now_ms = self._clock_ms()
        for live in self._slots.pop(slot_ms)[0]:
            if live.silence_slot_ms != slot_ms:
                continue
            connections = [each for each in (live.connection, live.former) if each and not each.has_ended]
            if now_ms >= silent_at_ms(live, self._backend.standalone):
                for connection in connections:
                    connection.abort()
            elif connections:
                self.watch(live)


#: The minimum lease. With a very short session timeout, regular reports could not renew half of it in time.
MIN_LEASE_MS = 4 * MIN_REPORT_MS
#: When a lease lapses, those due within this time lapse with it. That bounds the number of scans of all connections.
SLACK_MS = 25
#: With this many confirmations in flight, reports are still sent, but no further confirmation is requested.
MAX_OUTSTANDING = 64
#: A client's close that arrives within this time of a connect response may have crossed it.
CROSSING_MS = 1_000
LOG_LINES_PER_MINUTE = 10
_NEVER = sys.maxsize
_GRACE_LEVEL = Level.REPORT_GRACE

log = Logger()


def lease_ms(timeout_ms: int) -> int:
    """Return how long a client may stay connected while the leader does not confirm that its session is alive."""
    return max(timeout_ms // 2, MIN_LEASE_MS)


class Leases:
    """Reports active sessions to the leader, and disconnects clients when the leader stops confirming the reports."""

    def __init__(
        self,
        *,
        reactor: Reactor,
        clock_ms: Callable[[], int],
        backend: Backend,
        uplink: Uplink,
        sessions: SessionTracker,
        connections: Iterable[ClientConnection],
        orphans: Orphans,
        has_backlog: Callable[[], bool],
        level: Callable[[], int],
    ) -> None:
        """`sessions` has the active sessions to report. `connections` must allow closing one during iteration.

        Reports also carry the `orphans`, and whether new clients wait at this process, as `has_backlog()` tells.
        `level()` is the cluster's feature level.
        """
        self._reactor = reactor
        self._clock_ms = clock_ms
        self._backend = backend
        self._uplink = uplink
        self._level = level
        self.orphans, self.has_backlog = orphans, has_backlog
        self._id = SystemRandom().randrange(1, 1 << 63 - SERVER_BITS) << SERVER_BITS | orphans.server_id
        self._unreported = sessions.unreported
        self._live_session = sessions.get
        self._connections = connections
        self._silence = SilenceTimer(reactor, clock_ms, backend)
        self._log = RateLimitedLog.about(log, reactor, "lapsed leases", LOG_LINES_PER_MINUTE)
        self._timer: IDelayedCall | None = None
        self._timer_due_ms = 0
        #: When the newest confirmed report was sent.
        self.confirmed_ms = 0
        #: How many connections were closed because their lease had lapsed.
        self.lapsed_count = 0
        self._round = self._outstanding = 0
        #: The sessions in the last report, and when it was sent.
        self._reported: set[int] = set()
        self._reported_ms = 0
        #: By id, the reported but unconfirmed sessions: the first round that confirms each, and the report's time.
        self._unconfirmed: dict[int, tuple[int, int]] = {}
        self._waiting_since_ms: int | None = None
        #: The send time of the report whose round trip is being timed. Once it is confirmed, the next report is timed.
        self.timed_report_ms: int | None = None
        #: Lower bounds on the shortest lease of any connection, and on the time at which the first lease lapses.
        self._shortest_ms = self._first_lapse_ms = _NEVER

    def stop(self) -> None:
        self._silence.stop()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    @property
    def unconfirmed_ms(self) -> int:
        """How long this process has waited for the leader to confirm a report of active sessions; 0 if it is not."""
        return 0 if self._waiting_since_ms is None else self._clock_ms() - self._waiting_since_ms

    # ---- reports

    def report(self) -> None:
        """Tell the leader which sessions were active here since the last report, so that it does not expire them."""
        if self._unreported and not self._backend.leads:
            self._send_report(self._take_unreported())

    def report_before_reads(self) -> None:
        """Report the active sessions, unless all were in a report whose grace at the leader covers these reads.

        Only half of the grace is used, since clocks differ. A leader of release 0.10 gives none.
        """
        is_in_grace = self._clock_ms() < self._reported_ms + REPORT_GRACE_MS // 2
        if not (is_in_grace and self._unreported.issubset(self._reported) and self._level() >= _GRACE_LEVEL):
            self.report()

    def report_last(self) -> None:
        """At shutdown, send the last report, which restarts the active sessions' timeouts. Answer nothing after it."""
        self.report()
        self._backend.send_to_leader(Activity((), self._id, END_OF_TIME_MS).encode())

    def report_again(self) -> None:
        """Report again the active sessions that the leader may have missed, after a leader change or a reconnect.

        A session is left out if its report is older than its timeout. Otherwise a process that keeps reconnecting, and
        never gets a report confirmed, would keep its former clients' locks alive for ever.
        """
        self._take_unreported()
        now_ms = self._clock_ms()
        for session_id, (_, reported_ms) in list(self._unconfirmed.items()):
            if (live := self._live_session(session_id)) is None or now_ms - reported_ms > live.timeout_ms:
                del self._unconfirmed[session_id]
        self.orphans.find_again(now_ms)
        if not self._backend.leads:
            self._send_report(self._unconfirmed)

    def renew(self, is_regular: bool = False) -> None:
        """Report the active sessions to the leader, and ask it to confirm that, so that clients may stay connected.

        The confirmation is a linearizable read. To save messages, the periodic call (`is_regular`) lets it wait for the
        leader's next heartbeat, unless a session timeout is too short for that or an earlier read is unanswered.
        """
        session_ids = self._take_unreported()
        if not self._backend.leads:
            self._send_report(session_ids)
        uplink = self._uplink
        is_in_time = self._waiting_since_ms is None and not self._outstanding
        can_wait = is_regular and is_in_time and self._shortest_ms >= uplink.long_lease_ms
        self._confirm(
            uplink.confirm_at_heartbeat if can_wait and uplink.confirm_at_heartbeat else uplink.confirm_reports
        )
        self._enforce_and_rearm()

    def _take_unreported(self) -> Collection[int]:
        taken = dict.fromkeys(self._unreported, (self._round + 1, self._clock_ms()))
        self._unreported.clear()
        self._unconfirmed |= taken
        return taken

    def _send_report(self, session_ids: Collection[int]) -> None:
        self._reported, self._reported_ms = set(session_ids), (now_ms := self._clock_ms())
        report = Activity(session_ids, self._id, now_ms, self.orphans.to_report(now_ms), self.has_backlog())
        self._backend.send_to_leader(report.encode())

    def _confirm(self, confirm: Callable[[Callable[[bool], None]], None]) -> None:
        now_ms = self._clock_ms()
        if self._waiting_since_ms is None:
            self._waiting_since_ms = now_ms
        if self.timed_report_ms is None:
            self.timed_report_ms = now_ms
        if self._outstanding < MAX_OUTSTANDING:
            self._outstanding += 1
            self._round += 1
            confirm(partial(self._on_confirmation, self._round, now_ms))

    def _on_confirmation(self, number: int, sent_ms: int, is_confirmed: bool) -> None:
        self._outstanding -= 1
        if is_confirmed:
            self.enforce()  # a lease that has lapsed is not renewed: the report may have come after an expiry
            self.confirmed_ms = max(self.confirmed_ms, sent_ms)
            self._waiting_since_ms = None
            if self.timed_report_ms is not None and sent_ms >= self.timed_report_ms:
                self.timed_report_ms = None
            self._unconfirmed = {each: report for each, report in self._unconfirmed.items() if report[0] > number}

    # ---- connections

    def admit(self, connection: ClientConnection, live: LiveSession) -> bool:
        """Start checking that the leader keeps a newly connected session alive. Return False if it is too late.

        It is too late if the handshake took half the session timeout, and the leader confirmed nothing meanwhile.
        """
        self._silence.watch(live)
        live.reporter = None
        if self._backend.standalone:
            return True
        if has_lease := self._track_lease(connection, live.timeout_ms, self._clock_ms()):
            self._unreported.add(live.session_id)  # the leader may have applied the command much earlier
        return has_lease

    def disconnected(self, connection: ClientConnection, live: LiveSession) -> None:
        """Give up the session of a closed connection, unless its client was served until it left or fell silent.

        A client that closes right after a resume may have given up just before the response reached it.
        """
        now_ms = self._clock_ms()
        is_just_resumed = (
            connection.last_op == Op.CREATE_SESSION
            and connection.attach >> SERVER_BITS > 1  # the session's first connection has the number 1
            and now_ms - live.contact_ms < CROSSING_MS
        )
        has_left = connection.was_dropped and not is_just_resumed
        is_silent = now_ms >= silent_at_ms(live, self._backend.standalone)
        if not (self.covers(live.timeout_ms) and (has_left or is_silent)):
            self.orphans.add(live)

    def covers(self, timeout_ms: int) -> bool:
        """Return whether the leader has confirmed this process's active sessions within half of this session timeout.

        Only then may such a client be served. A new process is given that much time to get its first confirmation.
        """
        age_ms = self._clock_ms() - self.confirmed_ms if self.confirmed_ms else self.unconfirmed_ms
        return self._backend.standalone or age_ms < lease_ms(timeout_ms)

    def _track_lease(self, connection: ClientConnection, timeout_ms: int, until_ms: int) -> bool:
        """Return whether a client with this session timeout may stay past `until_ms` if the leader confirms no more.

        If so, include its deadline in the bounds that decide when `enforce` next scans the connections.
        """
        lapse_ms = self.lapse_ms(connection, timeout_ms)
        if lapse_ms <= until_ms:
            return False
        self._shortest_ms = min(self._shortest_ms, lease_ms(timeout_ms))
        self._first_lapse_ms = min(self._first_lapse_ms, lapse_ms)
        return True

    def lapse_ms(self, connection: ClientConnection, timeout_ms: int) -> int:
        """Return when to close a connection unless the leader confirms again that its session is alive.

        That is half a session timeout after the last confirmed report was sent. A committed handshake counts as one.
        """
        return max(self.confirmed_ms, connection.accepted_ms) + lease_ms(timeout_ms)

    @property
    def _due_ms(self) -> int:
        return max(self.confirmed_ms + self._shortest_ms, self._first_lapse_ms)

    def enforce(self) -> None:
        """Disconnect each client for which the leader has not confirmed, in half a session timeout, that it is alive.

        This is cheap while the leader responds. Call it before each batch of requests too: a process that was paused
        reads its sockets before its timers run.
        """
        if self._shortest_ms == _NEVER:
            return  # no connection has a lease, as on a standalone server
        now_ms = self._clock_ms()
        if now_ms < self._due_ms:
            return
        count = 0
        self._shortest_ms = self._first_lapse_ms = _NEVER
        for connection in self._connections:
            if connection.live is None or connection.has_ended:
                continue
            if not self._track_lease(connection, connection.live.timeout_ms, now_ms + SLACK_MS):
                connection.abort()
                count += 1
        if count:
            self.lapsed_count += count
            self._log.warn(
                "closed {count} client connections: the leader has confirmed no session report within half of their "
                "session timeout (failover, network fault, slow disk or process pause)",
                count=count,
            )

    def _enforce_and_rearm(self) -> None:
        """Disconnect the clients whose sessions the leader has not confirmed in time, and schedule the next check.

        A timer that fires too early is kept, since a cancelled one would wake the process all the same.
        """
        self.enforce()
        due_ms = self._due_ms
        if self._timer is not None and self._timer.active():
            if self._timer_due_ms <= due_ms:
                return
            self._timer.cancel()
        if due_ms < _NEVER:
            self._timer_due_ms = due_ms
            self._timer = self._reactor.callLater(max(due_ms - self._clock_ms(), 1) / 1000, self._enforce_and_rearm)
