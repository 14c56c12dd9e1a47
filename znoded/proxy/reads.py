"""Tracks the read-index requests that a proxy sends upstream for linearizable reads. They double as heartbeats.

If a request that was sent at time T is answered, there was a leader after T, and everything committed before T is
applied here.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

ReadCallback = Callable[[bool], None]

#: The maximum number of unconfirmed rounds that `fail_all` keeps.
ROUNDS_KEPT = 256


class _Round(NamedTuple):
    number: int
    sent_s: float
    waiting: list[ReadCallback]


class Reads:
    """Batches a proxy's linearizable reads into numbered read-index requests ("rounds"). Times are reactor seconds."""

    def __init__(self, now_s: float) -> None:
        #: The callbacks that wait for the next round.
        self.collected: list[ReadCallback] = []
        self._rounds: deque[_Round] = deque()
        self._count = 0
        #: The send times of the latest round and of the latest confirmed round, and the latter's round-trip time.
        self.last_sent_s = self.fresh_s = now_s
        self.took_s = 0.0
        #: When the current wait for a confirmation began; None while no confirmation is expected.
        self.unanswered_since_s: float | None = now_s

    def start_round(self, now_s: float, *, with_collected: bool) -> int:
        """Record a new read-index request, and return its number. With `with_collected`, it covers the queued reads."""
        waiting: list[ReadCallback] = []
        if with_collected:
            waiting, self.collected = self.collected, waiting
        self._count += 1
        self._rounds.append(_Round(self._count, now_s, waiting))
        self.last_sent_s = now_s
        if self.unanswered_since_s is None:
            self.unanswered_since_s = now_s
        return self._count

    def confirmed(self, number: int, now_s: float) -> list[ReadCallback] | None:
        """Complete the read-index requests up to `number`, and return their callbacks; None if none is in flight."""
        rounds = self._rounds
        if not rounds or number < rounds[0].number:
            return None
        waiting: list[ReadCallback] = []
        while rounds and rounds[0].number <= number:
            _, self.fresh_s, more = rounds.popleft()
            waiting += more
        self.took_s = now_s - self.fresh_s
        self.unanswered_since_s = now_s if rounds else None
        return waiting

    def withdraw(self) -> None:
        """Forget the read-index requests in flight, and queue the reads that waited on them for the next request."""
        self.collected[:0] = [then for each in self._rounds for then in each.waiting]
        self._rounds.clear()

    def fail_all(self) -> None:
        """Fail all waiting reads, for lack of a leader. A late answer from the upstream still counts as a heartbeat."""
        waiting = [then for each in self._rounds for then in each.waiting] + self.collected
        self.collected = []
        for each in self._rounds:
            each.waiting.clear()
        while len(self._rounds) > ROUNDS_KEPT:
            self._rounds.popleft()
        for then in waiting:
            then(False)
