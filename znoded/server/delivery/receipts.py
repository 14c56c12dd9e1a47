"""Infers which watch events a client has received, so that setWatches2 does not replay them after a reconnect.

A "receipt" is the zxid up to which a session is known to have received its events. A client's last zxid advances only
with replies, the protocol has no acknowledgement, and a TCP ACK may come from a proxy. But a Java or C client
disconnects when it has read nothing for 2/3 of its session timeout. So a client that still pings that long after an
event was sent has read the event, unless it is working through a backlog. Three conditions must hold:

- Time: the read timeout has passed on the server, with a margin for network delay.
- Count: enough pings arrived to show that it has passed on the client too, even if they were delayed in transit.
- Backlog: the time starts when a slow client would have read all frames sent so far, and no output is queued.

A client that has received all its events has missed nothing, however far the tree has advanced. Its receipt is renewed
before the history drops that zxid; otherwise a reconnect could not be served from the history.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from znoded.common.feature_level import Level
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.status.server_view import StateView
from znoded.tree.receipts import receipts_command

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection

#: The time that the slowest supported client takes to read one frame.
FRAME_MS = 10
MIN_MARGIN_MS = 500
#: The maximum number of unconfirmed `Mark`s per connection.
MAX_MARKS = 64
#: The receipts of all connections are collected for this long and become one command.
BATCH_S = 0.1
MAX_BATCH_RECEIPTS = 4096
#: Receipts are renewed whenever the history has advanced by this fraction of its retention time or size limit.
RENEWAL_SHARE = 1 / 8
#: Receipts are also renewed after this many bytes of history: a client may reconnect to a proxy, which keeps less.
MAX_RENEWAL_BYTES = 4 << 20


class Mark(NamedTuple):
    """A record that events up to `zxid` were sent. They count as received at `due_ms` and after `due_pings` pings."""

    zxid: int
    due_ms: int
    due_pings: int
    #: The number of the ping at which the mark was created.
    ping: int


def pings_in_read_timeout(timeout_ms: int) -> int:
    """Return the fewest ping intervals that together last longer than a client's read timeout (2/3 of `timeout_ms`).

    It assumes the Java client's interval: up to 1 s less than a third of the session timeout, and at most 10 s.
    """
    third_ms = max(1, timeout_ms // 3)
    interval_ms = min(third_ms, max(1000, third_ms - 1000), 10_000)
    return timeout_ms * 2 // 3 // interval_ms + 1


class Listener:
    """Infers which events a client with persistent watches has received, from the timing of the client's pings."""

    __slots__ = (
        "_drained_ms",
        "_event_ping",
        "_frames",
        "_is_marked",
        "_marks",
        "_pings",
        "_proved_ping",
        "extra_frames",
    )

    def __init__(self) -> None:
        #: The number of frames that were queued joined together, and so are missing from the connection's packet count.
        self.extra_frames = 0
        self._frames = self._pings = self._drained_ms = 0
        #: The number of the first ping after the last event, and the `ping` of the last confirmed mark.
        self._event_ping = self._proved_ping = 0
        self._is_marked = True
        self._marks: deque[Mark] = deque()

    def on_ping(self, now_ms: int, timeout_ms: int, frames: int, sent_zxid: int | None) -> int:
        """Record a ping, and return the zxid up to which it proves that the client has received its events, or 0.

        `frames` counts the frames queued for the connection so far. `sent_zxid` is None while some are still unsent.
        """
        self._pings += 1
        frames += self.extra_frames
        if new_frames := frames - self._frames:
            self._drained_ms = max(self._drained_ms, now_ms) + new_frames * FRAME_MS
            self._is_marked = False
        self._frames = frames + 1  # the answer to this ping
        marks = self._marks
        if sent_zxid is None:
            self._is_marked = self._is_marked and not marks
            marks.clear()
            return 0
        received = 0
        while marks and marks[0].due_ms <= now_ms and marks[0].due_pings <= self._pings:
            mark = marks.popleft()
            received, self._proved_ping = mark.zxid, mark.ping
        if not self._is_marked and len(marks) < MAX_MARKS:
            self._is_marked = True
            due_ms = max(self._drained_ms, now_ms) + timeout_ms * 2 // 3 + max(timeout_ms // 12, MIN_MARGIN_MS)
            marks.append(Mark(sent_zxid, due_ms, self._pings + pings_in_read_timeout(timeout_ms), self._pings))
        return received

    def notified(self) -> None:
        """Record that watch events were queued since the last ping, so the client no longer counts as up to date."""
        self._is_marked = False
        self._event_ping = self._pings + 1

    @property
    def has_received_all(self) -> bool:
        """Whether the client has received all events that were queued before its last ping.

        False before the first ping, because more setWatches requests may follow.
        """
        return self._pings > 0 and self._proved_ping >= self._event_ping


class Receipts:
    """Replicates, through the log, the zxid up to which each local client has received its watch events."""

    def __init__(
        self,
        state: StateView,
        connections: Iterable[ClientConnection],
        availability: Availability,
        backend: Backend,
        reactor: Reactor,
    ) -> None:
        self._state = state
        self._tree = state.tree
        self._connections = connections
        self._availability = availability
        self._backend = backend
        self._reactor = reactor
        self._collected: dict[int, int] = {}
        self._renewed_ms = state.monotonic_ms()
        self._renewed_bytes = 0

    def on_ping(self, connection: ClientConnection, listener: Listener) -> None:
        """Handle a ping before its reply. If it proves that events were received, queue that receipt for proposal."""
        live = connection.live
        if live is None or not connection.owns_session:
            return
        if connection.was_notified:
            connection.was_notified = False
            listener.notified()
        sent_zxid = None if connection.is_blocked or self._tree.migration is not None else self._tree.zxid
        now_ms = self._state.monotonic_ms()
        if zxid := listener.on_ping(now_ms, live.timeout_ms, connection.stats.packets_sent, sent_zxid):
            if not self._collected:
                self._reactor.callLater(BATCH_S, self._propose)
            self._collected[live.session_id] = zxid

    def renew(self) -> None:
        """Record that clients with no watch event in flight are up to date at the current zxid, if a renewal is due.

        Call this several times a second. It does not wait for pings: under load, the change history may drop a client's
        recorded zxid between two pings. Nothing is proposed unless a znode has changed, so an idle cluster stays idle.
        """
        tree, history, now_ms = self._tree, self._tree.history.log, self._state.monotonic_ms()
        step_ms = tree.options.history_retention_ms * RENEWAL_SHARE
        step_bytes = min(tree.options.history_bytes * RENEWAL_SHARE, MAX_RENEWAL_BYTES)
        if now_ms - self._renewed_ms < step_ms and history.packed_bytes - self._renewed_bytes < step_bytes:
            return
        self._renewed_ms, self._renewed_bytes = now_ms, history.packed_bytes
        changed_zxid = history.last_revision
        for connection in self._connections:
            if connection.listener is None or connection.has_ended or not connection.owns_session:
                continue
            is_outdated = tree.receipts.get(connection.session_id, 0) < changed_zxid
            if is_outdated and not connection.was_notified and connection.listener.has_received_all:
                self._collected[connection.session_id] = tree.zxid
        self._propose()

    def _propose(self) -> None:
        """Propose the collected receipts: the zxid up to which each session has received its watch events.

        A rejected proposal is dropped. That can repeat events after a reconnect, but never loses any.
        """
        collected, self._collected = list(self._collected.items()), {}
        if self._availability.serving and self._tree.level >= Level.ONE_ENGINE and self._tree.migration is None:
            for start in range(0, len(collected), MAX_BATCH_RECEIPTS):
                self._backend.propose(
                    [receipts_command(wall_ms(), dict(collected[start : start + MAX_BATCH_RECEIPTS]))]
                )
