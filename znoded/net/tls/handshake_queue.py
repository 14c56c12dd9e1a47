"""Queues a port's TLS handshakes, in an order that wastes none on a client that is about to give up.

Clients give a connection up after a share of their session timeout, and try again. In a long queue in arrival order,
each would reach the front just as it leaves, and nobody would be served. So once a client has given up, those that have
waited for more than half as long are passed over. They are served when no newer one waits, or at their next attempt.
"""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Callable, Hashable
from itertools import count
from math import inf

from znoded.net.backlog import Backlog
from znoded.net.reactor.scheduler import Scheduler

#: A client that gave up shapes the order for twice as long as it had waited, and at least for this long.
MIN_MEMORY_S = 1.0


class HandshakeQueue:
    """Runs handshakes one at a time, in the time that the scheduler grants."""

    def __init__(self, scheduler: Scheduler, backlog: Backlog) -> None:
        self._scheduler = scheduler
        self._backlog = backlog
        self._numbers = count()
        #: (arrival time, a unique number, client, its handshake), oldest first. One that has begun arrived at -inf.
        self._waiting: list[tuple[float, int, Hashable, Callable[[], None]]] = []
        self._places: dict[Hashable, tuple[float, int]] = {}
        self._is_scheduled = False
        #: The shortest recent wait after which a client gave up, and until when that counts.
        self._patience_s = self._remembered_until_s = 0.0

    def add(self, client: Hashable, handshake: Callable[[], None], *, has_begun: bool = False) -> None:
        """Run a client's `handshake` now if the reactor has time and nobody waits; otherwise queue it.

        A handshake that `has_begun` has had its turn, but needed more bytes. It goes ahead of all that have not.
        """
        place = self._places[client] = -inf if has_begun else self._scheduler.clock(), next(self._numbers)
        insort(self._waiting, (*place, client, handshake))
        self._backlog.handshake_count += 1
        self._backlog.note(self, True)
        if not self._is_scheduled:
            self._is_scheduled = True
            self._scheduler.run(self._run_next, self)

    def abandon(self, client: Hashable) -> None:
        """Drop the handshake of a client whose connection has ended. Do nothing if it does not wait."""
        if (place := self._places.get(client)) is None:
            return
        self._take(bisect_left(self._waiting, place))
        self._backlog.abandoned_count += 1
        now_s = self._scheduler.clock()
        waited_s = now_s - place[0]
        if waited_s <= self._patience_s or (now_s >= self._remembered_until_s and waited_s < inf):
            self._patience_s, self._remembered_until_s = waited_s, now_s + max(2 * waited_s, MIN_MEMORY_S)

    def _take(self, index: int) -> Callable[[], None]:
        _, _, client, handshake = self._waiting.pop(index)
        del self._places[client]
        self._backlog.handshake_count -= 1
        return handshake

    def _run_next(self) -> None:
        try:
            if self._waiting:
                self._take(self._next_index())()
        finally:
            self._is_scheduled = bool(self._waiting)
            self._backlog.note(self, self._is_scheduled)
            if self._is_scheduled:
                self._scheduler.defer(self._run_next, self)

    def _next_index(self) -> int:
        """Choose the oldest client that is not about to give up, or else the newest."""
        now_s = self._scheduler.clock()
        if now_s >= self._remembered_until_s or self._waiting[0][0] == -inf:
            return 0
        return min(bisect_left(self._waiting, (now_s - self._patience_s / 2,)), len(self._waiting) - 1)
