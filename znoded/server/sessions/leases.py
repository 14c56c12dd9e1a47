"""Session leases: members, proxies and workers keep a client connected only while its session is known to be alive.

Only the leader expires sessions, so every process reports its active sessions to the leader, and requests a
linearizable read after each report. The back end delivers both in that order, and calls `report_again` before it
retries a read whose report may be lost. A confirmed read therefore proves that the leader has the report and that, when
it was sent, no newer leader had been elected and no session with a valid lease had expired.

A client's lease lasts for half of its session timeout from that time. The other half covers the silence before the
report, so a request after a longer silence is not answered until it is confirmed itself (see the pipeline).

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

from znoded.net.rate_limited_log import RateLimitedLog
from znoded.net.reactor.interface import Reactor
from znoded.server.backend import Backend, Uplink
from znoded.server.connection import ClientConnection
from znoded.server.sessions.live import LiveSession, SessionTracker
from znoded.server.sessions.reports import END_OF_TIME_MS, MIN_REPORT_MS, report_of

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
        """Schedule the next silence check for a session that is connected to this process."""
        slot_ms = silent_at_ms(live, self._backend.standalone) // SLOT_MS * SLOT_MS + SLOT_MS
        if slot_ms == live.silence_slot_ms and slot_ms in self._slots:
            return
        live.silence_slot_ms = slot_ms
        if slot_ms not in self._slots:
            delay_s = max(slot_ms - self._clock_ms(), 0) / 1000
            self._slots[slot_ms] = [], self._reactor.callLater(delay_s, self._check_slot, slot_ms)
        self._slots[slot_ms][0].append(live)

    def stop(self) -> None:
        """Cancel all scheduled silence checks."""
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
LOG_LINES_PER_MINUTE = 10
_NEVER = sys.maxsize

log = Logger()


def lease_ms(timeout_ms: int) -> int:
    """Return the lease duration: how long a client may stay connected after the last confirmed session report."""
    return max(timeout_ms // 2, MIN_LEASE_MS)


class Leases:
    """Reports this process's active sessions to the leader, and closes the connections whose lease has lapsed."""

    def __init__(
        self,
        reactor: Reactor,
        clock_ms: Callable[[], int],
        backend: Backend,
        uplink: Uplink,
        sessions: SessionTracker,
        connections: Iterable[ClientConnection],
    ) -> None:
        """Create the tracker. Each report clears `sessions.unreported`. `connections` may be closed while iterated."""
        self._reactor = reactor
        self._clock_ms = clock_ms
        self._backend = backend
        self._uplink = uplink
        self._id = SystemRandom().randrange(1, 1 << 63)
        self._unreported = sessions.unreported
        self._live_session = sessions.get
        self._connections = connections
        self._silence = SilenceTimer(reactor, clock_ms, backend)
        self._log = RateLimitedLog.about(log, reactor, "lapsed leases", LOG_LINES_PER_MINUTE)
        self._timer: IDelayedCall | None = None
        #: When the newest confirmed report was sent.
        self.confirmed_ms = 0
        #: How many connections were closed because their lease had lapsed.
        self.lapsed_count = 0
        self._round = self._outstanding = 0
        #: By id, the reported but unconfirmed sessions: the first round that confirms each, and the report's time.
        self._unconfirmed: dict[int, tuple[int, int]] = {}
        self._waiting_since_ms: int | None = None
        #: The send time of the report whose round trip is being timed. Once it is confirmed, the next report is timed.
        self.timed_report_ms: int | None = None
        #: Lower bounds on the shortest lease of any connection, and on the time at which the first lease lapses.
        self._shortest_ms = self._first_lapse_ms = _NEVER

    def stop(self) -> None:
        """Cancel the timers."""
        self._silence.stop()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    @property
    def unconfirmed_ms(self) -> int:
        """How long this process has been waiting for any confirmation from the leader; 0 if it is not waiting."""
        return 0 if self._waiting_since_ms is None else self._clock_ms() - self._waiting_since_ms

    # ---- reports

    def report(self) -> None:
        """Send the leader the sessions active since the last report, so it has them before confirming the next read."""
        if self._unreported and not self._backend.leads:
            self._send_report(self._take_unreported())

    def report_last(self) -> None:
        """Send the leader the final session report at shutdown, so that clients have a full timeout to reconnect."""
        self.report()
        self._backend.send_to_leader(report_of((), self._id, END_OF_TIME_MS))

    def report_again(self) -> None:
        """Resend the unconfirmed session reports, which may be lost after a leader change or a reconnect.

        Reports older than their session's timeout are dropped, since they protect no client. Otherwise a process that
        keeps reconnecting, and gets nothing confirmed, would keep its former clients' locks alive for ever.
        """
        self._take_unreported()
        now_ms = self._clock_ms()
        for session_id, (_, reported_ms) in list(self._unconfirmed.items()):
            if (live := self._live_session(session_id)) is None or now_ms - reported_ms > live.timeout_ms:
                del self._unconfirmed[session_id]
        self._send_report(self._unconfirmed)

    def renew(self, is_regular: bool = False) -> None:
        """Renew the leases: send a session report, even an empty one, and request a read that confirms it.

        `is_regular` marks the periodic call. To save messages, its confirmation waits for the leader's next heartbeat,
        if all leases are long enough and no earlier confirmation is outstanding.
        """
        self._send_report(self._take_unreported())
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
        if not self._backend.leads:
            self._backend.send_to_leader(report_of(session_ids, self._id, self._clock_ms()))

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
        """Start the lease of a connection whose handshake is completing. Return False if it has already lapsed."""
        self._silence.watch(live)
        live.reporter = None
        if self._backend.standalone:
            return True
        if has_lease := self._track_lease(connection, live.timeout_ms, self._clock_ms()):
            self._unreported.add(live.session_id)  # the leader may have applied the command much earlier
        return has_lease

    def covers(self, timeout_ms: int) -> bool:
        """Return whether the leader's last confirmation is recent enough to serve a client with this session timeout.

        A new process has one lease duration to get its first confirmation.
        """
        age_ms = self._clock_ms() - self.confirmed_ms if self.confirmed_ms else self.unconfirmed_ms
        return self._backend.standalone or age_ms < lease_ms(timeout_ms)

    def _track_lease(self, connection: ClientConnection, timeout_ms: int, until_ms: int) -> bool:
        """Return whether a connection's lease lasts beyond `until_ms`.

        If so, update the shortest lease and the earliest lease end of all connections.
        """
        lapse_ms = self.lapse_ms(connection, timeout_ms)
        if lapse_ms <= until_ms:
            return False
        self._shortest_ms = min(self._shortest_ms, lease_ms(timeout_ms))
        self._first_lapse_ms = min(self._first_lapse_ms, lapse_ms)
        return True

    def lapse_ms(self, connection: ClientConnection, timeout_ms: int) -> int:
        """Return when a connection's lease ends. Its committed handshake counts as a confirmed session report."""
        return max(self.confirmed_ms, connection.accepted_ms) + lease_ms(timeout_ms)

    @property
    def _due_ms(self) -> int:
        return max(self.confirmed_ms + self._shortest_ms, self._first_lapse_ms)

    def enforce(self) -> None:
        """Close the connections whose lease has lapsed. No connection is scanned while confirmations arrive in time.

        Also call this before each batch of requests: a process that was paused reads its sockets before timers run.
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
        """Close the connections whose lease has lapsed, and set the timer for the next lapse."""
        self.enforce()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        if self._due_ms < _NEVER:
            self._timer = self._reactor.callLater(
                max(self._due_ms - self._clock_ms(), 1) / 1000, self._enforce_and_rearm
            )
