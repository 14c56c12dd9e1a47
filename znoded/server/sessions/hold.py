"""Holds back, at the leader, the expiry of sessions whose clients may be waiting in a server's backlog.

A server cannot know whose connection it has not accepted yet, or whose TLS handshake has not ended. So a backlog at any
server counts as a sign of life of every session that has no server: its process has stopped reporting, or has sent its
client away (see `Orphans`). A session at a healthy server gets no more time.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from twisted.logger import Logger

if TYPE_CHECKING:
    from znoded.server.sessions.live import LiveSession

#: A process that has not reported for this long is dropped from the table.
FORGET_MS = 3_600_000
#: How many gaps in the reports of a process are remembered.
MAX_GAPS = 8

log = Logger()


@dataclass(slots=True)
class _Server:
    """When a process last reported, and the (length, end) of the last gaps in its reports."""

    reported_ms: int
    gaps: deque[tuple[int, int]] = field(default_factory=lambda: deque(maxlen=MAX_GAPS))


class ExpiryHold:
    """Decides for how long a timed-out session is kept. Callers pass monotonic times in ms."""

    def __init__(self, max_hold_ms: int, slack_ms: int) -> None:
        """Delay no expiry by more than `max_hold_ms`. `slack_ms` is several intervals between two reports."""
        self._max_hold_ms = max_hold_ms
        self._slack_ms = slack_ms
        self._servers: dict[int, _Server] = {}
        self._backlog_ms: int | None = None
        #: The sessions that are held back, each with the start of its timeout.
        self._held: dict[LiveSession, int] = {}
        #: How many sessions were ever held back, and how many of those before the present hold.
        self.total_count = self._logged_count = 0
        self._is_logged = False

    def __len__(self) -> int:
        return len(self._held)

    def reported(self, server: int, now_ms: int, has_backlog: bool) -> None:
        """Record that the process with the id `server` runs, and whether clients wait in its queues."""
        if server not in self._servers:
            self._servers = {key: each for key, each in self._servers.items() if now_ms - each.reported_ms < FORGET_MS}
            self._servers[server] = _Server(now_ms)
        record = self._servers[server]
        if now_ms - record.reported_ms > self._slack_ms:
            record.gaps.append((now_ms - record.reported_ms, now_ms))
        record.reported_ms = now_ms
        if has_backlog:
            self._backlog_ms = now_ms

    def stopped(self, server: int) -> None:
        """Record that the process with the id `server` has sent its last report."""
        self._servers.pop(server, None)

    def extend(self, live: LiveSession, deadline_ms: int, now_ms: int) -> int:
        """Return when to expire a session that timed out at `deadline_ms`. It is held back if that is after `now_ms`.

        It gets a full timeout after the last backlog, since its client may be pausing between two attempts.
        """
        if self._backlog_ms is not None and not self.has_reported(live.server_id, live, now_ms):
            deadline_ms = min(self._backlog_ms + live.timeout_ms, deadline_ms + self._max_hold_ms)
        if deadline_ms > now_ms:
            self.total_count += live not in self._held
            self._held[live] = live.silent_since_ms
        else:
            self.forget(live)
        return deadline_ms

    def has_reported(self, server_id: int, live: LiveSession, now_ms: int) -> bool:
        """Return whether a process has reported without a gap of half a session's timeout since its last contact.

        Such a gap ends the lease, and makes a client leave. Its last pings may be read just after the gap.
        """
        server, half_ms = self._servers.get(server_id), live.timeout_ms // 2
        if server is None or now_ms - server.reported_ms > half_ms:
            return False
        return not any(gap_ms > half_ms and end_ms + self._slack_ms > live.contact_ms for gap_ms, end_ms in server.gaps)

    def forget(self, live: LiveSession) -> None:
        """Stop counting a session as held back, because it has ended."""
        self._held.pop(live, None)

    def clear(self) -> None:
        """Forget all sessions and servers, because this member does not time the sessions now."""
        self._servers.clear()
        self._held.clear()

    def check(self) -> None:
        """Stop counting the sessions whose clients are back, and log when a hold begins or ends."""
        if self._held:
            self._held = {live: since_ms for live, since_ms in self._held.items() if live.silent_since_ms == since_ms}
        if self._held and not self._is_logged:
            self._is_logged = True
            log.warn(
                "holding back the expiry of sessions whose server was lost, for at most {ms} ms "
                "(limits.expiry_hold_ms): their clients may be waiting in a backlog of connections or TLS handshakes",
                event="expiry_held",
                ms=self._max_hold_ms,
            )
        elif self._is_logged and not self._held:
            count, self._logged_count, self._is_logged = self.total_count - self._logged_count, self.total_count, False
            log.info("the hold on expiry is over; it kept {count} sessions", event="expiry_hold_ended", count=count)
