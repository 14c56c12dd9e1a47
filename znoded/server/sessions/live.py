"""Live sessions: who was heard when, and whose time is up.

The tracker decides when a session has been silent too long. Ending it is a command like any other, so the decision
takes effect only through the log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import TYPE_CHECKING
from weakref import WeakValueDictionary

from znoded.server.sessions.reports import read_report, report_interval_ms

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection

#: To a session, a stop of the clock is an outage if it takes longer than its timeout divided by this.
TIMEOUT_DIVISOR = 4
#: A silent session gets a new timeout after so many outages. A slow disk looks like one after another, without end.
MAX_OUTAGES = 4


@dataclass
class Reporter:
    """A member, proxy or worker: when its last report reached the leader, and what its own clock showed."""

    arrived_ms: int
    sent_ms: int = 0


class LiveSession:
    """What a member knows of a session beyond the replicated state."""

    __slots__ = (
        "address", "address_attach", "address_term", "attach", "attach_asked", "bucket_ms", "closing", "connection",
        "former", "heard_ms", "is_resuming", "late_ms", "outages", "restarted_ms", "session_id", "silence_slot_ms",
        "timeout_ms", "reporter", "reporter_offset_ms",
    )  # fmt: skip

    def __init__(self, session_id: int, timeout_ms: int, heard_ms: int, attach: int) -> None:
        self.session_id = session_id
        self.timeout_ms = timeout_ms
        self.heard_ms = heard_ms
        self.late_ms = 0  # a sign of life that becomes `heard_ms` when the leader has confirmed it
        self.restarted_ms = self.outages = 0  # see `restart_clock`
        self.reporter: Reporter | None = None  # at the leader: the other process that last heard it
        self.reporter_offset_ms = 0  # from that one's clock to the leader's
        self.is_resuming = False  # a resume here counted as a sign of life, and no attach was applied since
        self.attach = attach
        self.attach_asked = attach  # the greatest that a connection here asked for
        self.connection: ClientConnection | None = None
        self.former: ClientConnection | None = None  # one that reads on, although another member has the session
        self.closing = False
        self.bucket_ms = 0  # the one bucket whose entry for this session counts
        self.silence_slot_ms = 0  # the same for the `SilenceTimer`
        # For the log: its client's address as of an attach, and the term whose leader was told.
        self.address, self.address_attach, self.address_term = "", 0, 0

    @property
    def silent_since_ms(self) -> int:
        """From when its timeout counts, if this process is the leader."""
        return max(self.heard_ms, self.restarted_ms)


class SessionTracker:
    """Expires silent sessions. Times are milliseconds of a monotonic clock and come in as arguments.

    A session is due at the first multiple of `step_ms` after its timeout. It is put into its next bucket when its old
    one comes due, so a touch moves no bucket.
    """

    def __init__(
        self, tick_ms: int, now_ms: int, leads: Callable[[], bool] = lambda: True, cut_off_ms: int = 0
    ) -> None:
        """`cut_off_ms`: for so long a process keeps its clients when the leader confirms nothing."""
        self.step_ms = int(report_interval_ms(tick_ms))
        self._cut_off_ms = cut_off_ms + 3 * self.step_ms  # to ask, to miss the answer, and to close
        self._reporters: WeakValueDictionary[int, Reporter] = WeakValueDictionary()
        self._sessions: dict[int, LiveSession] = {}
        #: The live session of an id, or None: the dictionary's own method, since every write looks one up.
        self.get = self._sessions.get
        #: The ids of those that this process heard and has not reported to the leader.
        self.heard: set[int] = set()
        self._buckets: dict[int, list[LiveSession]] = {}
        self._keeps_buckets = True
        #: Whether this process is the leader, so that what it hears counts without a report.
        self.leads = leads
        self._next_bucket_ms = self._boundary_after(now_ms)
        self._overdue: list[LiveSession] = []
        #: How many ended because this member decided so.
        self.expired_count = 0

    def __len__(self) -> int:
        return len(self._sessions)

    def __iter__(self) -> Iterator[LiveSession]:
        return iter(self._sessions.values())

    def add(self, session_id: int, timeout_ms: int, now_ms: int, attach: int) -> LiveSession:
        """Start to watch over a session, with its full timeout ahead of it."""
        live = LiveSession(session_id, timeout_ms, now_ms, attach)
        self._sessions[session_id] = live
        self._put(live)
        return live

    def touch(self, live: LiveSession, now_ms: int) -> None:
        """This process heard the session's client.

        A lease covers no silence of more than half the timeout. After one, a connection gains no time until the leader
        has confirmed a request of it (see the pipeline): the leader may never get this report.
        """
        self.heard.add(live.session_id)
        is_late = now_ms - live.heard_ms > live.timeout_ms >> 1
        if not (is_late and (live.connection or live.former)) or self.leads():
            live.heard_ms = now_ms
        else:
            live.late_ms = now_ms

    def reported(self, report: bytes, now_ms: int) -> None:
        """Take another process's report, at the leader."""
        session_ids, sender, sent_ms = read_report(report)
        reporter, offset_ms = self._reporters.setdefault(sender, Reporter(now_ms)), now_ms - sent_ms
        reporter.arrived_ms, reporter.sent_ms = now_ms, sent_ms
        for live in filter(None, map(self.get, session_ids)):
            live.heard_ms, live.reporter, live.reporter_offset_ms = now_ms, reporter if sender else None, offset_ms

    def expect_reports(self, sessions: Iterable[LiveSession], confirmed_ms: int) -> None:
        """An unknown process may serve these sessions, on a lease from that time."""
        unknown = Reporter(confirmed_ms)
        for live in sessions:
            live.reporter, live.reporter_offset_ms = unknown, 0

    def renew(self, live: LiveSession, timeout_ms: int, now_ms: int) -> None:
        """A client came back for its session, with a timeout negotiated anew."""
        live.is_resuming = False
        if live.former is None:
            live.heard_ms = now_ms
        else:
            self.touch(live, now_ms)  # the leader may have applied the attach much earlier
        is_shorter, live.timeout_ms = timeout_ms < live.timeout_ms, timeout_ms
        if is_shorter:
            self._put(live)  # its old bucket would be too late

    def remove(self, session_id: int) -> LiveSession | None:
        """Forget a session that ended; its entry in a bucket is dropped when that comes due."""
        self.heard.discard(session_id)
        return self._sessions.pop(session_id, None)

    def forget_all(self) -> None:
        """The state they belong to was replaced by another."""
        self._sessions.clear()
        self._buckets.clear()
        self._overdue.clear()

    def due(self, now_ms: int, limit: int) -> list[LiveSession]:
        """At most `limit` sessions whose time is up at `now_ms`. Each is marked closing and given out once."""
        ended: list[LiveSession] = []
        while len(ended) < limit and self.has_due(now_ms):
            live = self._overdue.pop()
            live.closing = True
            ended.append(live)
        return ended

    def has_due(self, now_ms: int) -> bool:
        """Whether `due` would give out a session. That one is then the last of `_overdue`."""
        self._empty_buckets(now_ms)
        while self._overdue:
            live = self._overdue[-1]
            if not live.closing and self._sessions.get(live.session_id) is live:
                if self._deadline_ms(live) <= now_ms:
                    return True
                self._put(live)
            self._overdue.pop()
        return False

    def pass_over(self) -> None:
        """Another process ends sessions. No buckets are kept until `due` is called, so sessions cost no time here."""
        self._keeps_buckets = False
        self._buckets.clear()
        self._overdue.clear()

    def _empty_buckets(self, now_ms: int) -> None:
        if not self._keeps_buckets:
            self._keeps_buckets = True
            self._next_bucket_ms = self._boundary_after(now_ms)
            self._overdue = list(self._sessions.values())  # `due` puts those that have time left into buckets
        while self._next_bucket_ms <= now_ms:
            bucket_ms = self._next_bucket_ms
            self._overdue += [live for live in self._buckets.pop(bucket_ms, ()) if live.bucket_ms == bucket_ms]
            self._next_bucket_ms += self.step_ms

    def reopen(self, ended: Iterable[LiveSession]) -> None:
        """The end of these sessions could not be proposed: they come due again."""
        for live in ended:
            live.closing = False
            self._overdue.append(live)

    def restart_clock(self, now_ms: int, stopped_ms: int | None = None) -> bool:
        """Give a full timeout to all sessions, or to those for which a stop of `stopped_ms` is an outage.

        Returns whether that saved one. None counts as heard: another process may be counting its silence.
        """
        has_saved = False
        for live in self._sessions.values():
            if stopped_ms is None or live.heard_ms > live.restarted_ms:
                live.outages = 0
            if stopped_ms is None or (stopped_ms > live.timeout_ms // TIMEOUT_DIVISOR and live.outages < MAX_OUTAGES):
                live.restarted_ms = now_ms
                live.outages += stopped_ms is not None
                has_saved |= now_ms - live.heard_ms > live.timeout_ms
        return has_saved

    def expiry_buckets(self) -> dict[int, list[int]]:
        """Deadline in ms to the ids that end then, for the word `dump`."""
        buckets: dict[int, list[int]] = {}
        for live in self._sessions.values():
            buckets.setdefault(self._earliest_ms(live), []).append(live.session_id)
        return buckets

    def _boundary_after(self, time_ms: int) -> int:
        return (time_ms // self.step_ms + 1) * self.step_ms

    def _earliest_ms(self, live: LiveSession) -> int:
        return self._boundary_after(live.silent_since_ms + live.timeout_ms)

    def _deadline_ms(self, live: LiveSession) -> int:
        """The timeout counts from the last request that a server may have answered.

        After a silence of half the timeout, a server answers nothing unreported. If its reports ended sooner, it may
        have answered until its lease lapsed or it was cut off. Reports are relayed at once, so hops add nothing.
        """
        since_ms, reporter, half_ms = live.silent_since_ms, live.reporter, live.timeout_ms // 2
        if reporter and reporter.sent_ms + live.reporter_offset_ms <= live.heard_ms + half_ms:
            since_ms = max(since_ms, reporter.arrived_ms + min(half_ms, self._cut_off_ms))
        return self._boundary_after(since_ms + live.timeout_ms)

    def _put(self, live: LiveSession) -> None:
        if not self._keeps_buckets:
            return
        live.bucket_ms = max(self._earliest_ms(live), self._next_bucket_ms)
        self._buckets.setdefault(live.bucket_ms, []).append(live)
