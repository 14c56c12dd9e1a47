"""The reads that a proxy has its upstream confirm. They are also how it knows that it is current.

A read that was sent at a time and is confirmed proves that there was a leader after that time, and that all it had
committed by then is applied here.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import NamedTuple

Then = Callable[[bool], None]

#: Of the rounds that nobody waits for any more.
ROUNDS_KEPT = 256


class _Round(NamedTuple):
    number: int
    sent_s: float
    waiting: list[Then]


class Reads:
    """Times are seconds of the reactor's clock."""

    def __init__(self, now_s: float) -> None:
        #: Those that wait for the next round.
        self.collected: list[Then] = []
        self._rounds: deque[_Round] = deque()
        self._count = 0
        #: When the last round was sent, and the last one that is confirmed; and how long that one took.
        self.asked_s = self.fresh_s = now_s
        self.took_s = 0.0
        #: Since when an answer is due and none has come; None while none is due.
        self.unanswered_since_s: float | None = now_s

    def ask(self, now_s: float, *, with_collected: bool) -> int:
        """Begin a round: its number."""
        waiting: list[Then] = []
        if with_collected:
            waiting, self.collected = self.collected, waiting
        self._count += 1
        self._rounds.append(_Round(self._count, now_s, waiting))
        self.asked_s = now_s
        if self.unanswered_since_s is None:
            self.unanswered_since_s = now_s
        return self._count

    def confirmed(self, number: int, now_s: float) -> list[Then] | None:
        """Who waited for this round or an earlier one; None if it was withdrawn."""
        rounds = self._rounds
        if not rounds or number < rounds[0].number:
            return None
        waiting: list[Then] = []
        while rounds and rounds[0].number <= number:
            _, self.fresh_s, more = rounds.popleft()
            waiting += more
        self.took_s = now_s - self.fresh_s
        self.unanswered_since_s = now_s if rounds else None
        return waiting

    def withdraw(self) -> None:
        """No answer to the rounds under way counts any more: who waited for them waits for the next."""
        self.collected[:0] = [then for each in self._rounds for then in each.waiting]
        self._rounds.clear()

    def fail_all(self) -> None:
        """Tell all who wait that there is no leader. The rounds go on without them."""
        waiting = [then for each in self._rounds for then in each.waiting] + self.collected
        self.collected = []
        for each in self._rounds:
            each.waiting.clear()
        while len(self._rounds) > ROUNDS_KEPT:
            self._rounds.popleft()
        for then in waiting:
            then(False)
