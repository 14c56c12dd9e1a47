"""A connected client has a live session: the one rule by which members, proxies and workers keep their clients.

Only the leader expires sessions, so every process reports to it which sessions it heard, and asks for a linearizable
read behind each report. The back end delivers both in that order, and calls `report_again` before it repeats a read
whose report may be lost. A confirmed read therefore proves three things about the time at which the report was sent:
the leader has the report, no newer leader had been elected, and no session whose lease held has expired.

A client is kept for half of its session timeout from that time: its lease. The other half covers the silence before the
report, so what a client sends after a longer silence is not answered until it is confirmed itself (see the pipeline),
and a client that is silent for nearly all of its timeout is disconnected (see `SilenceTimer`).

A standalone server is its own leader and quorum. Its leases never lapse, and `LiveSession.closing` tells it of an
expiry that is being written.

Such a client's packets may be lost while watch events still reach it. Clients take any frame for a sign that their
session lives, and this process may apply the expiry later than another one gives the lock away.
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

#: Sessions that fall silent within so long share a timer.
SLOT_MS = 50


def silent_at_ms(live: LiveSession, standalone: bool = False) -> int:
    """When its client is disconnected, unless it is heard. The last sixteenth is for late timers and slow clocks."""
    return (live.silent_since_ms if standalone else live.heard_ms) + live.timeout_ms - live.timeout_ms // 16


class SilenceTimer:
    """A session is looked at once per timeout, and a request costs nothing here."""

    def __init__(self, reactor: Reactor, clock_ms: Callable[[], int], backend: Backend) -> None:
        self._backend = backend
        self._reactor = reactor
        self._clock_ms = clock_ms
        self._slots: dict[int, tuple[list[LiveSession], Any]] = {}

    def watch(self, live: LiveSession) -> None:
        """The session has a connection here."""
        slot_ms = silent_at_ms(live, self._backend.standalone) // SLOT_MS * SLOT_MS + SLOT_MS
        if slot_ms == live.silence_slot_ms and slot_ms in self._slots:
            return
        live.silence_slot_ms = slot_ms
        if slot_ms not in self._slots:
            delay_s = max(slot_ms - self._clock_ms(), 0) / 1000
            self._slots[slot_ms] = [], self._reactor.callLater(delay_s, self._look, slot_ms)
        self._slots[slot_ms][0].append(live)

    def stop(self) -> None:
        """Watch none any more."""
        slots, self._slots = self._slots, {}
        for _, timer in slots.values():
            timer.cancel()

    def _look(self, slot_ms: int) -> None:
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


#: For timeouts so short that the regular reports could not renew half of them.
MIN_LEASE_MS = 4 * MIN_REPORT_MS
#: Leases that end so soon are ended together with one that has, which bounds the passes over all connections.
SLACK_MS = 25
#: With so many confirmations outstanding, reports are still sent, but no further read is asked for.
MAX_OUTSTANDING = 64
LOG_LINES_PER_MINUTE = 10
_NEVER = sys.maxsize

log = Logger()


def lease_ms(timeout_ms: int) -> int:
    """How long a confirmed report lets a process keep a client with this session timeout."""
    return max(timeout_ms // 2, MIN_LEASE_MS)


class Leases:
    """Reports the sessions that one process hears, and closes the connections whose lease has lapsed."""

    def __init__(
        self,
        reactor: Reactor,
        clock_ms: Callable[[], int],
        backend: Backend,
        uplink: Uplink,
        sessions: SessionTracker,
        connections: Iterable[ClientConnection],
    ) -> None:
        """Each report empties `sessions.heard`. `connections` must allow closing while iterating."""
        self._reactor = reactor
        self._clock_ms = clock_ms
        self._backend = backend
        self._uplink = uplink
        self._id = SystemRandom().randrange(1, 1 << 63)
        self._heard = sessions.heard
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
        #: Each session that was reported and not confirmed, with the first round that confirms it, and when.
        self._unconfirmed: dict[int, tuple[int, int]] = {}
        self._waiting_since_ms: int | None = None
        #: When the report was sent whose round trip is being timed. The first report after its confirmation is next.
        self.timed_report_ms: int | None = None
        #: The shortest lease of any connection, and a time before which none lapses. Both may be too low.
        self._shortest_ms = self._first_lapse_ms = _NEVER

    def stop(self) -> None:
        """Cancel the timers."""
        self._silence.stop()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()

    @property
    def unconfirmed_ms(self) -> int:
        """For how long confirmations have been asked for and none has come."""
        return 0 if self._waiting_since_ms is None else self._clock_ms() - self._waiting_since_ms

    # ---- reports

    def report(self) -> None:
        """Tell the leader now which sessions were heard, so that it knows before it confirms the next read."""
        if self._heard and not self._backend.leads:
            self._tell(self._take_heard())

    def report_last(self) -> None:
        """Give each client its whole timeout to move, and tell the leader that no later request is answered."""
        self.report()
        self._backend.tell_leader(report_of((), self._id, END_OF_TIME_MS))

    def report_again(self) -> None:
        """There is a new leader or a new connection to it, and earlier reports may be lost.

        One that is older than its session's timeout protects nobody. If it were repeated, a process that reconnects
        again and again, and gets nothing confirmed, would keep the locks of its former clients for ever.
        """
        self._take_heard()
        now_ms = self._clock_ms()
        for session_id, (_, reported_ms) in list(self._unconfirmed.items()):
            if (live := self._live_session(session_id)) is None or now_ms - reported_ms > live.timeout_ms:
                del self._unconfirmed[session_id]
        self._tell(self._unconfirmed)

    def renew(self, is_regular: bool = False) -> None:
        """Send a report, also an empty one, with a read that confirms it.

        A regular one waits for the leader's heartbeat, while all leases are long and confirmations come in time.
        """
        self._tell(self._take_heard())
        uplink = self._uplink
        is_in_time = self._waiting_since_ms is None and not self._outstanding
        can_wait = is_regular and is_in_time and self._shortest_ms >= uplink.long_lease_ms
        self._ask(uplink.confirm_at_heartbeat if can_wait and uplink.confirm_at_heartbeat else uplink.confirm_reports)
        self._watch()

    def _take_heard(self) -> Collection[int]:
        heard = dict.fromkeys(self._heard, (self._round + 1, self._clock_ms()))
        self._heard.clear()
        self._unconfirmed |= heard
        return heard

    def _tell(self, session_ids: Collection[int]) -> None:
        if not self._backend.leads:
            self._backend.tell_leader(report_of(session_ids, self._id, self._clock_ms()))

    def _ask(self, confirm: Callable[[Callable[[bool], None]], None]) -> None:
        now_ms = self._clock_ms()
        if self._waiting_since_ms is None:
            self._waiting_since_ms = now_ms
        if self.timed_report_ms is None:
            self.timed_report_ms = now_ms
        if self._outstanding < MAX_OUTSTANDING:
            self._outstanding += 1
            self._round += 1
            confirm(partial(self._answered, self._round, now_ms))

    def _answered(self, number: int, sent_ms: int, is_confirmed: bool) -> None:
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
        """A connection is about to get its session. False if that took so long that it has no lease."""
        self._silence.watch(live)
        live.reporter = None
        if self._backend.standalone:
            return True
        if is_kept := self._keep(connection, live.timeout_ms, self._clock_ms()):
            self._heard.add(live.session_id)  # the leader may have applied the command much earlier
        return is_kept

    def covers(self, timeout_ms: int) -> bool:
        """Whether a client with this timeout would have a lease now. A new process has that long to get its first."""
        age_ms = self._clock_ms() - self.confirmed_ms if self.confirmed_ms else self.unconfirmed_ms
        return self._backend.standalone or age_ms < lease_ms(timeout_ms)

    def _keep(self, connection: ClientConnection, timeout_ms: int, until_ms: int) -> bool:
        lapse_ms = self.lapse_ms(connection, timeout_ms)
        if lapse_ms <= until_ms:
            return False
        self._shortest_ms = min(self._shortest_ms, lease_ms(timeout_ms))
        self._first_lapse_ms = min(self._first_lapse_ms, lapse_ms)
        return True

    def lapse_ms(self, connection: ClientConnection, timeout_ms: int) -> int:
        """When its lease ends. The committed command that gave it its session counts as a confirmed report."""
        return max(self.confirmed_ms, connection.accepted_ms) + lease_ms(timeout_ms)

    @property
    def _due_ms(self) -> int:
        return max(self.confirmed_ms + self._shortest_ms, self._first_lapse_ms)

    def enforce(self) -> None:
        """Close the connections whose lease has lapsed. It looks at none while reports are confirmed in time.

        To be called before each batch of requests too: a process that was paused reads its sockets before timers run.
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
            if not self._keep(connection, connection.live.timeout_ms, now_ms + SLACK_MS):
                connection.abort()
                count += 1
        if count:
            self.lapsed_count += count
            self._log.warn(
                "closed {count} client connections: the leader has confirmed no session report within half of their "
                "session timeout (failover, network fault, slow disk or process pause)",
                count=count,
            )

    def _watch(self) -> None:
        """Enforce now, and again when the next lease lapses."""
        self.enforce()
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        if self._due_ms < _NEVER:
            self._timer = self._reactor.callLater(max(self._due_ms - self._clock_ms(), 1) / 1000, self._watch)
