"""Infers which watch events a client has received, so that setWatches2 does not replay them after a reconnect.

A "receipt" is the zxid up to which a session is known to have received its events. A client's last zxid advances only
with replies, the protocol has no acknowledgement, and a TCP ACK may come from a proxy. But a Java or C client
disconnects when it has read nothing for 2/3 of its session timeout. So a client that still pings that long after an
event was sent has read the event, unless it is working through a backlog. Three conditions must hold:

- Time: the read timeout has passed on the server, with a margin for network delay.
- Count: the client sent more pings than fit in a read timeout, which rules out pings that were merely delayed.
- Backlog: the time starts when a slow client would have read all frames sent so far, and no output is queued.

A client that has received all its events has missed nothing, however far the tree has advanced. Its receipt is renewed
before the history drops that zxid; otherwise a reconnect could not be served from the history.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import TYPE_CHECKING, NamedTuple

from znoded.common.feature_level import Level
from znoded.config.proxy_file import PROXY_HISTORY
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
#: The longest time and the most history between renewals: a client may reconnect to a proxy, which keeps less.
MAX_RENEWAL_MS = PROXY_HISTORY.retention_ms * RENEWAL_SHARE
MAX_RENEWAL_BYTES = 4 << 20


class Mark(NamedTuple):
    """A point up to which watch events count as received, once both the time `due_ms` and ping `due_pings` come."""

    zxid: int
    due_ms: int
    due_pings: int
    #: The number of the ping at which the mark was created.
    ping: int


def pings_in_read_timeout(timeout_ms: int) -> int:
    """Return the fewest ping intervals that together last longer than a client's read timeout (2/3 of `timeout_ms`).

    It assumes the Java client's ping interval: a third of the session timeout less 1 s, kept within about 1 to 10 s.
    """
    third_ms = max(1, timeout_ms // 3)
    interval_ms = min(third_ms, max(1000, third_ms - 1000), 10_000)
    return timeout_ms * 2 // 3 // interval_ms + 1


class Listener:
    """Infers which watch events one client has received: if it still pings long after they were sent, it has them."""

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
        """Record a ping, and return the zxid up to which the client has now surely received its watch events, or 0.

        A client disconnects if it reads nothing for 2/3 of the session's `timeout_ms`, so a later ping proves receipt.
        `frames` counts all frames queued so far. `sent_zxid` is the zxid sent so far; None while frames are unsent.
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
        """Record that new watch events were queued for the client, which it is not yet known to have received."""
        self._is_marked = False
        self._event_ping = self._pings + 1

    @property
    def has_received_all(self) -> bool:
        """Whether the client has received all events that were queued before its last ping.

        False before the first ping, because more setWatches requests may follow.
        """
        return self._pings > 0 and self._proved_ping >= self._event_ping


class Receipts:
    """Records in the log which watch events this server's clients have received, to avoid repeats after a reconnect."""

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
        """Before a ping is answered, infer which watch events the client has received, and soon record that in the log.

        A client that cannot read disconnects, so one that still pings long after an event was sent has received it.
        """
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
        """Periodically log that clients which have all their watch events are up to date at the current zxid.

        Otherwise a client's recorded zxid could drop out of the change history, under load even between two pings. Call
        this several times a second. Nothing is proposed unless a znode has changed, so an idle cluster stays idle.
        """
        tree, history, now_ms = self._tree, self._tree.history.log, self._state.monotonic_ms()
        step_ms = min(tree.options.history_retention_ms * RENEWAL_SHARE, MAX_RENEWAL_MS)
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
