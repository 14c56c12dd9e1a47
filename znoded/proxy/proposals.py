"""Tracks the writes that a proxy has forwarded until they are applied, and resends them in order after a failover.

Resending is safe: a duplicate has no effect, since its sequence number or session ownership token gives it away.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator
from itertools import groupby
from operator import itemgetter
from typing import NamedTuple

from znoded.common.fair_queue import FairQueue
from znoded.jute.primitives import LONG
from znoded.proxy.feed import wire
from znoded.proxy.feed.wire import Kind
from znoded.tree.commands import FLOW_KEY, TIME_BYTES
from znoded.tree.cost import assumed_cost

#: The bounds of the flow control window: the bytes sent upstream and not applied yet. It shrinks on a slow link, so
#: that proposals do not delay reads and session reports.
WINDOW_BYTES = 8 << 20
MIN_WINDOW_BYTES = 128 << 10
_SESSION_KEY = slice(TIME_BYTES, 32)
_NO_SESSION = bytes(24)


def _key(command: bytes) -> bytes:
    """Return a key by which a proxy recognizes its proposal once committed, although servers may have edited it.

    Members replace the timestamp, and the leader rewrites reconfigs. So the key is the session id, the connection's
    token and the sequence number. For a command without a session, it is everything but the timestamp.
    """
    key = command[_SESSION_KEY]
    return command[TIME_BYTES:] if key == _NO_SESSION else key


class _Opening(NamedTuple):
    attach: int
    timeout_ms: int
    assigned: Callable[[int], None]


class Proposals:
    """A proxy's pending commands, and its pending requests for new sessions, whose ids only a member can assign."""

    def __init__(self, cost_of: Callable[[bytes], int]) -> None:
        self._cost_of: Callable[[tuple[Kind, bytes]], int] = lambda proposal: cost_of(proposal[1])
        self._attaches: deque[tuple[Kind, bytes]] = deque()
        self._waiting: deque[tuple[Kind, bytes]] = deque()
        #: Proposals that arrived while the window was full. They are sent after `_waiting`.
        self._overflow: FairQueue[tuple[Kind, bytes]] = FairQueue(self._cost_of)
        self._in_flight: dict[bytes, tuple[Kind, bytes]] = {}
        self._in_flight_bytes = 0
        self._window_bytes = min(2 * MIN_WINDOW_BYTES, WINDOW_BYTES)
        self.size_bytes = self.applied_count = 0
        self._openings: dict[int, _Opening] = {}
        self._unsent_opens: list[int] = []
        #: The key of each createSession that an upstream has proposed -> the number of the request.
        self._assigned: dict[bytes, int] = {}
        self._request_count = 0

    def __len__(self) -> int:
        return (
            len(self._attaches) + len(self._waiting) + len(self._overflow) + len(self._in_flight) + len(self._openings)
        )

    @property
    def has_more(self) -> bool:
        """Whether `take` would yield a frame."""
        return bool(self._attaches or self._unsent_opens) or self._may_send_write

    @property
    def _may_send_write(self) -> bool:
        return self._in_flight_bytes < self._window_bytes and bool(self._waiting or self._overflow)

    def widen_window(self) -> None:
        """Allow 50 % more bytes of proposals in flight, if any are queued. Called while the upstream replies fast."""
        if self._waiting or self._overflow:
            self._window_bytes = min(self._window_bytes * 3 // 2, WINDOW_BYTES)

    def narrow_window(self) -> None:
        """Halve the bytes of proposals that may be in flight. Called while the upstream is slow to answer reads."""
        self._window_bytes = min(max(self._window_bytes // 2, MIN_WINDOW_BYTES), WINDOW_BYTES)

    def add(self, kind: Kind, commands: list[bytes]) -> None:
        """Queue commands for the upstream. One that resumes a session goes first, as the session may soon expire."""
        self.size_bytes += sum(map(len, commands))
        if kind is Kind.ATTACH or (self.size_bytes <= self._window_bytes and not self._overflow):
            (self._attaches if kind is Kind.ATTACH else self._waiting).extend([(kind, each) for each in commands])
        else:
            for command in commands:
                self._overflow.add(command[FLOW_KEY], (kind, command), assumed_cost(command))

    def open_session(self, attach: int, timeout_ms: int, assigned: Callable[[int], None]) -> None:
        """Queue a request for a new session, owned by the token `attach`. `assigned` gets its id, or 0 if rejected."""
        self._request_count += 1
        self._openings[self._request_count] = _Opening(attach, timeout_ms, assigned)
        self._unsent_opens.append(self._request_count)

    def take(self) -> Iterator[bytes]:
        """Yield frames for the unsent proposals and session requests, up to the limit on bytes in flight."""
        taken = []
        while self._attaches or self._may_send_write:
            in_order = self._attaches or self._waiting
            proposal = in_order.popleft() if in_order else self._overflow.pop()
            key = _key(proposal[1])
            if key in self._in_flight:  # resent by a downstream proxy: it stays ahead of its session's later writes
                self._uncount(self._in_flight[key][1])
            self._in_flight[key] = proposal
            self._in_flight_bytes += len(proposal[1])
            taken.append(proposal)
        for kind, run in groupby(taken, itemgetter(0)):
            for chunk in wire.chunks([command for _, command in run]):
                yield wire.encode_list(kind, chunk)
        unsent, self._unsent_opens = self._unsent_opens, []
        for request in unsent:
            attach, timeout_ms, _ = self._openings[request]
            yield wire.encode(Kind.OPEN, wire.OPEN.pack(request, attach, timeout_ms))

    def assigned(self, request: int, session_id: int) -> None:
        """Pass the id that the upstream assigned to a new session to the callback of `request`. 0 means rejected."""
        opening = self._openings.get(request)
        if opening is None:
            return
        if session_id:
            self._assigned[LONG.pack(session_id) + LONG.pack(opening.attach) + LONG.pack(0)] = request
        else:
            del self._openings[request]
        opening.assigned(session_id)

    def applied(self, commands: list[bytes]) -> None:
        """Stop tracking the proposals that are among these applied commands. Other commands are ignored."""
        in_flight, assigned = self._in_flight, self._assigned
        if in_flight or assigned:
            for key in map(_key, commands):
                if key in in_flight:
                    self._uncount(in_flight.pop(key)[1])
                    self.applied_count += 1
                elif key in assigned:
                    self._openings.pop(assigned.pop(key), None)

    def resend(self) -> None:
        """Requeue all unapplied proposals after a failover. Call this once caught up with the new upstream."""
        for proposal in reversed(self._in_flight.values()):
            (self._attaches if proposal[0] is Kind.ATTACH else self._waiting).appendleft(proposal)
        self._in_flight.clear()
        self._in_flight_bytes = 0
        self._assigned.clear()
        self._unsent_opens = list(self._openings)

    def drop_session_proposals(self) -> None:
        """Drop the proposals of all client sessions. Called before loading a snapshot, which disconnects clients."""
        proposals = *self._in_flight.values(), *self._waiting, *self._overflow
        kept = [each for each in proposals if each[1][_SESSION_KEY] == _NO_SESSION]
        self._overflow = FairQueue(self._cost_of)
        for each in self._attaches, self._waiting, self._in_flight, self._openings, self._unsent_opens, self._assigned:
            each.clear()
        self._waiting += kept
        self._in_flight_bytes, self.size_bytes = 0, sum(len(command) for _, command in kept)

    def _uncount(self, command: bytes) -> None:
        size_bytes = len(command)
        self._in_flight_bytes -= size_bytes
        self.size_bytes -= size_bytes
