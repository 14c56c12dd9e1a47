"""Which watch events a client has received, so that setWatches2 does not replay them after a reconnect.

A client's last zxid moves only with replies, and the protocol has no acknowledgement. A TCP ACK may come from a proxy.
But a Java or C client disconnects when it has read nothing for 2/3 of its session timeout. So a client that still
pings that long after an event was sent has read past the event, unless it reads a backlog. Three conditions must hold:

- Time: the read timeout has passed here, with a margin for the delay of the network.
- Count: so many pings came that it has passed at the client too. Pings that were held up on the way prove no more.
- Backlog: the time starts when a slow client would have read all frames sent so far, and nothing is queued here.
"""

from __future__ import annotations

from collections import deque
from typing import TYPE_CHECKING, NamedTuple

from znoded.feature_level import Level
from znoded.net.reactor.interface import Reactor, wall_ms
from znoded.server.availability import Availability
from znoded.server.backend import Backend
from znoded.status.server_view import StateView
from znoded.tree.receipts import receipts_command

if TYPE_CHECKING:
    from znoded.server.connection import ClientConnection

#: The slowest reader that is allowed for takes this long for a frame.
FRAME_MS = 10
MIN_MARGIN_MS = 500
#: Marks kept for one connection.
MAX_MARKS = 64
#: The receipts of all connections are collected for this long and become one command.
BATCH_S = 0.1


class Mark(NamedTuple):
    """All events up to `zxid` were sent. They count as received at a ping with this time and number, or later ones."""

    zxid: int
    due_ms: int
    due_pings: int


def pings_in_read_timeout(timeout_ms: int) -> int:
    """How many intervals between pings outlast a client's read timeout. Java pings early, and at least every 10 s."""
    third_ms = max(1, timeout_ms // 3)
    interval_ms = min(third_ms, max(1000, third_ms - 1000), 10_000)
    return timeout_ms * 2 // 3 // interval_ms + 1


class Listener:
    """The events on their way to one connection that has persistent watches."""

    __slots__ = ("_drained_ms", "_frames", "_is_marked", "_marks", "_pings", "extra_frames")

    def __init__(self) -> None:
        #: Frames that were queued in one piece, and so are missing in the connection's count.
        self.extra_frames = 0
        self._frames = self._pings = self._drained_ms = 0
        self._is_marked = True
        self._marks: deque[Mark] = deque()

    def pinged(self, now_ms: int, timeout_ms: int, frames: int, sent_zxid: int | None) -> int:
        """A ping is about to be answered: the zxid that it proves to be received, or 0.

        `frames` were made for the connection so far. `sent_zxid` is None while the socket has not taken them all.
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
            received = marks.popleft().zxid
        if not self._is_marked and len(marks) < MAX_MARKS:
            self._is_marked = True
            due_ms = max(self._drained_ms, now_ms) + timeout_ms * 2 // 3 + max(timeout_ms // 12, MIN_MARGIN_MS)
            marks.append(Mark(sent_zxid, due_ms, self._pings + pings_in_read_timeout(timeout_ms)))
        return received


class Receipts:
    """Proposes the receipts of one member's connections, so that every member knows them."""

    def __init__(self, state: StateView, availability: Availability, backend: Backend, reactor: Reactor) -> None:
        self._state = state
        self._tree = state.tree
        self._availability = availability
        self._backend = backend
        self._reactor = reactor
        self._collected: dict[int, int] = {}

    def pinged(self, connection: ClientConnection, listener: Listener) -> None:
        """A ping of this connection is about to be answered."""
        live = connection.live
        if live is None or not connection.owns_session:
            return
        sent_zxid = None if connection.is_blocked or self._tree.migration is not None else self._tree.zxid
        now_ms = self._state.monotonic_ms()
        if zxid := listener.pinged(now_ms, live.timeout_ms, connection.stats.packets_sent, sent_zxid):
            if not self._collected:
                self._reactor.callLater(BATCH_S, self._propose)
            self._collected[live.session_id] = zxid

    def _propose(self) -> None:
        """A receipt that the log does not take is dropped: its events are then repeated, not lost."""
        collected, self._collected = self._collected, {}
        if self._availability.serving and self._tree.level >= Level.ONE_ENGINE and self._tree.migration is None:
            self._backend.propose([receipts_command(wall_ms(), collected)])
