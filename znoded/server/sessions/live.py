"""Tracks the last contact with each session's client, and finds the sessions that have timed out.

The tracker only decides that a session is due. The expiry is a command like any other, and takes effect through the
log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING, NamedTuple
from weakref import WeakValueDictionary

from znoded.common.addresses import Address
from znoded.common.session_reports import Activity, ClientReport
from znoded.server.sessions.hold import ExpiryHold
from znoded.server.sessions.reports import END_OF_TIME_MS, REPORT_GRACE_MS, report_interval_ms, server_of
from znoded.tree.history.endings import ending_in

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection

#: A stop of the session clock counts as an outage for a session if it exceeds the session's timeout divided by this.
TIMEOUT_DIVISOR = 4
#: How many outages in a row may restart a silent session's timeout. A slow disk looks like an endless series of them.
MAX_OUTAGES = 4
#: In place of a server id: the session's process has given it up.
NO_SERVER = -1


@dataclass
class Reporter:
    """The leader's record of a process that reports active sessions: when its last report arrived and was sent."""

    arrived_ms: int
    sent_ms: int = 0  # by the sender's clock


class LastClient(NamedTuple):
    """A session's client, as the process with the id `server` last saw it. See `LastClients`."""

    attach: int
    server: int
    contact_ms: int
    #: The encoded `Ending` that the session has if its client does not return.
    ending: bytes
    #: Whether it has called this process's HTTP API.
    is_api: bool = False

    def supersedes(self, other: LastClient) -> bool:
        """Return whether this is the later client. One of the HTTP API may use several servers with one attach."""
        if self.attach != other.attach:
            return self.attach > other.attach
        return self.server == other.server or self.contact_ms >= other.contact_ms


class LiveSession:
    """The local, unreplicated state of a session: its connection, its last contact and its expiry bookkeeping."""

    __slots__ = (
        "attach", "proposed_attach", "bucket_ms", "client", "closing", "connection",
        "former", "contact_ms", "is_resuming", "late_ms", "outages", "restarted_ms", "session_id", "silence_slot_ms",
        "timeout_ms", "reporter", "reporter_offset_ms", "server",
    )  # fmt: skip

    def __init__(self, session_id: int, timeout_ms: int, contact_ms: int, attach: int) -> None:
        self.session_id = session_id
        self.timeout_ms = timeout_ms
        self.contact_ms = contact_ms
        self.late_ms = 0  # a contact after a long silence; becomes `contact_ms` once the leader confirms
        self.restarted_ms = self.outages = 0  # see `restart_clock`
        self.reporter: Reporter | None = None  # at the leader: the process that last reported this session
        self.reporter_offset_ms = 0  # the leader's clock minus the reporter's
        self.server = 0  # the id of the process that serves it, or `NO_SERVER`; 0 if its attach tells
        self.is_resuming = False  # a resume here counted as contact, and its attach is not applied yet
        self.attach = attach
        self.proposed_attach = attach  # the highest attach (ownership token) proposed by this process
        self.connection: ClientConnection | None = None
        self.former: ClientConnection | None = None  # the old connection, still reading after a takeover elsewhere
        self.closing = False
        self.bucket_ms = 0  # the current expiry bucket; entries in other buckets are stale
        self.silence_slot_ms = 0  # likewise, the current slot in the `SilenceTimer`
        self.client: LastClient | None = None  # does not count while there is a `connection`

    @property
    def address(self) -> str:
        """The address of this session's last client, or "" if this process does not know it."""
        if self.connection is not None:
            return str(Address(self.connection.host, self.connection.port))
        return ending_in(self.client.ending).address if self.client else ""

    @property
    def silent_since_ms(self) -> int:
        """The start of its timeout: the last contact, with a grace if it was reported, or the end of a later outage."""
        return max(self.contact_ms + (REPORT_GRACE_MS if self.reporter else 0), self.restarted_ms)

    @property
    def server_id(self) -> int:
        """The id of the process that last served this session's client, or `NO_SERVER` if that has given it up."""
        return self.server or server_of(self.attach)


class SessionTracker:
    """Tracks the live sessions, and finds those that have timed out. Callers pass monotonic times in ms.

    A session is due at the first multiple of `step_ms` after its timeout. It moves to a later expiry bucket only when
    its old bucket comes due, so `touch` never updates the buckets.
    """

    def __init__(
        self, tick_ms: int, now_ms: int, leads: Callable[[], bool] = lambda: True, cut_off_ms: int = 0, hold_ms: int = 0
    ) -> None:
        """`cut_off_ms` is how long other servers may go on serving sessions after they lose the leader.

        `hold_ms` is the longest time by which a backlog of connections may delay an expiry.
        """
        self.step_ms = int(report_interval_ms(tick_ms))
        self._cut_off_ms = cut_off_ms + 3 * self.step_ms  # a step each to request, to time out and to close
        self._reporters: WeakValueDictionary[int, Reporter] = WeakValueDictionary()
        self._sessions: dict[int, LiveSession] = {}
        #: Returns the session with an id, or None. It is the dict's own method for speed: every write calls it.
        self.get = self._sessions.get
        #: The ids of the sessions that were active here since the last report to the leader.
        self.unreported: set[int] = set()
        self._buckets: dict[int, list[LiveSession]] = {}
        self._keeps_buckets = True
        #: Returns whether this process is the leader, where client contact counts without a report.
        self.leads = leads
        self._next_bucket_ms = self._boundary_after(now_ms)
        self._overdue: list[LiveSession] = []
        #: The number of sessions that this member has expired.
        self.expired_count = 0
        self.hold = ExpiryHold(hold_ms, tick_ms // 2)

    def __len__(self) -> int:
        return len(self._sessions)

    def __iter__(self) -> Iterator[LiveSession]:
        return iter(self._sessions.values())

    def add(self, session_id: int, timeout_ms: int, now_ms: int, attach: int) -> LiveSession:
        """Start timing a session for expiry, with a full timeout from `now_ms`. `attach` names its connection."""
        live = LiveSession(session_id, timeout_ms, now_ms, attach)
        self._sessions[session_id] = live
        self._put(live)
        return live

    def touch(self, live: LiveSession, now_ms: int) -> None:
        """Record contact with a session's client, which restarts its timeout.

        If a connected client was silent for over half its timeout, the leader may expire the session before it learns
        of this contact. So other processes only note it in `late_ms`, until the leader confirms the session is alive.
        """
        self.unreported.add(live.session_id)
        is_late = now_ms - live.contact_ms > live.timeout_ms >> 1
        if not (is_late and (live.connection or live.former)) or self.leads():
            live.contact_ms = now_ms
        else:
            live.late_ms = now_ms

    def receive_report(self, report: Activity, now_ms: int) -> None:
        """At the leader, restart the timeouts of the sessions that another process reports as active."""
        session_ids, sender, sent_ms, orphans, has_backlog = report
        if (reporter := self._reporters.get(sender)) is None:
            reporter = self._reporters[sender] = Reporter(now_ms)
        offset_ms = now_ms - sent_ms
        reporter.arrived_ms, reporter.sent_ms = now_ms, sent_ms
        server = server_of(sender)
        for live in filter(None, map(self.get, session_ids)):
            live.contact_ms, live.reporter, live.reporter_offset_ms = now_ms, reporter, offset_ms
            live.server = server
        for live in filter(None, map(self.get, orphans)):
            if live.server_id == server:
                live.server = NO_SERVER
        if sent_ms == END_OF_TIME_MS:
            self.hold.stopped(server)
        else:
            self.hold.reported(server, now_ms, has_backlog)

    def receive_clients(self, report: ClientReport, arrived_ms: int) -> None:
        """At the leader, keep each reported client, unless its session has ended or has a later one."""
        for entry in report.entries:
            client = LastClient(entry.attach, report.server, arrived_ms - entry.idle_ms, entry.ending)
            if (live := self.get(entry.session_id)) and (live.client is None or client.supersedes(live.client)):
                live.client = client

    def expect_reports(self, sessions: Iterable[LiveSession], confirmed_ms: int) -> None:
        """Delay the expiry of sessions whose clients may be active at another server without the leader knowing yet.

        That server can answer them for up to half a session timeout after `confirmed_ms`, so their timeouts start then.
        """
        unknown = Reporter(confirmed_ms)
        for live in sessions:
            live.reporter, live.reporter_offset_ms = unknown, 0

    def renew(self, live: LiveSession, timeout_ms: int, now_ms: int) -> None:
        """Restart the timeout of a resumed session, with the newly negotiated `timeout_ms`."""
        live.is_resuming, live.server = False, 0
        if live.former is None:
            live.contact_ms = now_ms
        else:
            self.touch(live, now_ms)  # the leader may have applied the attach much earlier
        is_shorter, live.timeout_ms = timeout_ms < live.timeout_ms, timeout_ms
        if is_shorter:
            self._put(live)  # its old bucket would be too late

    def remove(self, session_id: int) -> LiveSession | None:
        """Stop tracking an ended session, and return it, or None if it is unknown."""
        self.unreported.discard(session_id)
        if (live := self._sessions.pop(session_id, None)) is not None:
            self.hold.forget(live)
        return live

    def forget_all(self) -> None:
        """Drop all sessions, because the tree that they belong to was replaced."""
        self._sessions.clear()
        self.hold.clear()
        self._buckets.clear()
        self._overdue.clear()

    def due(self, now_ms: int, limit: int) -> list[LiveSession]:
        """Return up to `limit` sessions that have timed out at `now_ms`. Each is marked closing, and returned once."""
        ended: list[LiveSession] = []
        while len(ended) < limit and self.has_due(now_ms):
            live = self._overdue.pop()
            live.closing = True
            ended.append(live)
        return ended

    def has_due(self, now_ms: int) -> bool:
        """Return whether any session has timed out at `now_ms`. If so, the last item of `_overdue` is one of them."""
        self._empty_buckets(now_ms)
        while self._overdue:
            live = self._overdue[-1]
            if not live.closing and self._sessions.get(live.session_id) is live:
                if (deadline_ms := self._deadline_ms(live)) > now_ms:
                    self._put(live)
                elif (held_until_ms := self.hold.extend(live, deadline_ms, now_ms)) > now_ms:
                    self._put(live, self._boundary_after(held_until_ms - 1))
                else:
                    return True
            self._overdue.pop()
        return False

    def suspend_expiry(self) -> None:
        """Stop indexing sessions by deadline, to save CPU while this process expires none. `has_due` resumes."""
        self._keeps_buckets = False
        self.hold.clear()
        self._buckets.clear()
        self._overdue.clear()

    def _empty_buckets(self, now_ms: int) -> None:
        if not self._keeps_buckets:
            self._keeps_buckets = True
            self._next_bucket_ms = self._boundary_after(now_ms)
            self._overdue = list(self._sessions.values())  # `has_due` puts those with time left into buckets
        while self._next_bucket_ms <= now_ms:
            bucket_ms = self._next_bucket_ms
            self._overdue += [live for live in self._buckets.pop(bucket_ms, ()) if live.bucket_ms == bucket_ms]
            self._next_bucket_ms += self.step_ms

    def reopen(self, ended: Iterable[LiveSession]) -> None:
        """Clear the `closing` mark of sessions whose expiry failed, so that they are checked for a timeout again."""
        for live in ended:
            live.closing = False
            self._overdue.append(live)

    def restart_clock(self, now_ms: int, stopped_ms: int | None = None) -> bool:
        """Give sessions a full timeout again after an outage, and return whether that saved an overdue session.

        If `stopped_ms`, the outage's length, is given, two kinds of session get no more time: those whose timeout is
        much longer than the outage, and those that have already stayed silent through `MAX_OUTAGES` outages. This sets
        `restarted_ms`, not `contact_ms`, since another process may be timing the client's silence.
        """
        has_saved = False
        for live in self._sessions.values():
            if stopped_ms is None or live.contact_ms > live.restarted_ms:
                live.outages = 0
            if stopped_ms is None or (stopped_ms > live.timeout_ms // TIMEOUT_DIVISOR and live.outages < MAX_OUTAGES):
                live.restarted_ms = now_ms
                live.outages += stopped_ms is not None
                has_saved |= now_ms - live.contact_ms > live.timeout_ms
        return has_saved

    def expiry_buckets(self) -> dict[int, list[int]]:
        """Return the session ids grouped by expiry time in ms, for the four-letter word `dump`."""
        buckets: dict[int, list[int]] = {}
        for live in self._sessions.values():
            buckets.setdefault(self._earliest_ms(live), []).append(live.session_id)
        return buckets

    def _boundary_after(self, time_ms: int) -> int:
        return (time_ms // self.step_ms + 1) * self.step_ms

    def _earliest_ms(self, live: LiveSession) -> int:
        return self._boundary_after(live.silent_since_ms + live.timeout_ms)

    def _deadline_ms(self, live: LiveSession) -> int:
        """Return when a session may expire: one timeout after the last request that any server may have answered.

        That is normally the last request that the leader knows of. But a server that loses the leader can go on
        answering the client for up to half a timeout. So if its reports stopped within half a timeout of that request,
        count from when it must have disconnected the client. After a longer silence of the client, a server reports
        before it answers. Proxies relay reports at once, so they add no time.
        """
        since_ms, reporter, half_ms = live.silent_since_ms, live.reporter, live.timeout_ms // 2
        if reporter and reporter.sent_ms + live.reporter_offset_ms <= live.contact_ms + half_ms:
            since_ms = max(since_ms, reporter.arrived_ms + min(half_ms, self._cut_off_ms))
        return self._boundary_after(since_ms + live.timeout_ms)

    def _put(self, live: LiveSession, not_before_ms: int = 0) -> None:
        if not self._keeps_buckets:
            return
        live.bucket_ms = max(self._earliest_ms(live), self._next_bucket_ms, not_before_ms)
        self._buckets.setdefault(live.bucket_ms, []).append(live)
