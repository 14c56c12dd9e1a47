"""Paces every retry of the client."""

from __future__ import annotations

import logging
import math
import random
from collections.abc import Awaitable, Callable
from typing import TypeVar

from znoded.client.io import Io
from znoded.common.backoff import Backoff
from znoded.library_core.lock_rules import ANSWER_S

#: The first and the longest pause before a retry.
FIRST_PAUSE_S, MAX_PAUSE_S = 0.05, 1.0
#: How long something fails before the log says why it is still retried.
NOTICE_S = 10.0

T = TypeVar("T")

log = logging.getLogger("znoded.client")


class Retrier:
    """Pauses between the attempts of one operation, longer each time, until `timeout_s` after its first failure.

    An operation that may be retried without end has a `name`, under which a lasting failure is logged once.
    """

    def __init__(self, io: Io, timeout_s: float = math.inf, max_pause_s: float = MAX_PAUSE_S, name: str = "") -> None:
        self.timeout_s = timeout_s
        self._io = io
        self._name = name
        self._backoff = Backoff(FIRST_PAUSE_S, max_pause_s, random.random)
        self._deadline_s: float | None = None
        self._notice_s: float | None = None

    async def pause(self, failure: object, until_s: float = math.inf) -> bool:
        """Wait before the next attempt, at most `until_s`. Return False instead, at once, if the time is over."""
        now_s = self._io.now_s()
        if self._deadline_s is None:
            self._deadline_s = now_s + self.timeout_s
        if now_s >= self._deadline_s:
            return False
        if self._notice_s is None:
            self._notice_s = now_s + NOTICE_S
        if self._name and now_s >= self._notice_s:
            log.warning("still retrying %s: %s", self._name, cause_of(failure))
            self._notice_s = math.inf
        await self._io.sleep(min(self._backoff.next(), max(until_s - now_s, 0)))
        return True

    def limit_s(self, attempt_s: float) -> float:
        """Return how long the next attempt may take: `attempt_s`, or less if the timeout ends before that."""
        if self._deadline_s is None:
            return attempt_s
        return min(attempt_s, max(self._deadline_s - self._io.now_s(), ANSWER_S))

    def begin(self) -> None:
        """Count the timeout from now, and not from the first failure."""
        self._deadline_s = self._io.now_s() + self.timeout_s

    def extend(self) -> None:
        """Count the timeout from the next failure, since a member has answered."""
        self._deadline_s = None

    def reset(self) -> None:
        """Begin again with the shortest pause, since the operation has made progress."""
        self._backoff.reset()
        self._notice_s = None


async def until_lost(io: Io, work: Callable[[], Awaitable[T]], lost: Callable[[], Awaitable[object]]) -> T:
    """Return the result of `work()`. Cancel it and raise TimeoutError if it has none ANSWER_S after `lost()` ends."""
    done, results, failures = io.signal(), list[T](), list[Exception]()

    async def run() -> None:
        try:
            results.append(await work())
        except Exception as error:
            failures.append(error)
        done.set()

    async def give_up() -> None:
        await lost()
        await io.sleep(ANSWER_S)
        done.set()

    stops = io.spawn(run()), io.spawn(give_up())
    try:
        await done.wait()
        if results:
            return results[0]
        raise failures[0] if failures else TimeoutError
    finally:
        for stop in stops:
            stop()


def cause_of(failure: object) -> str:
    """Describe a failure. Some exceptions, such as a timeout, have no text."""
    return str(failure) or type(failure).__name__
