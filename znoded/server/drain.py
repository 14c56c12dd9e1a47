"""Drains connections by closing them at an even rate, so that their clients do not all reconnect at once."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Protocol

from twisted.internet.defer import Deferred
from twisted.logger import Logger

from znoded.net.reactor.interface import Reactor

STEP_S = 0.02

log = Logger()


class Drainable(Protocol):
    """A client connection (ZooKeeper or HTTP) that can be told to close once its requests are answered."""

    @property
    def is_closed(self) -> bool:
        """Whether the connection's socket is closed."""

    def close_when_answered(self) -> None:
        """Stop accepting requests, and close if none is pending. Called repeatedly until the connection is closed."""


class Drain:
    """Closes connections at an even rate over a given time.

    `done` fires with a phrase for the log when all are closed or time runs out. Cancel `done` to stop early.
    """

    def __init__(self, reactor: Reactor, connections: Iterable[Drainable], duration_ms: int, grace_ms: int = 0) -> None:
        """Start closing `connections`, spread over `duration_ms`. Wait up to `grace_ms` more for them to close."""
        self._reactor = reactor
        self._waiting = deque(connections)
        self._closing: list[Drainable] = []
        self._started_count = 0
        self._began_s = reactor.seconds()
        self._limit_s = (duration_ms + grace_ms) / 1000
        self._per_second = len(self._waiting) / (duration_ms / 1000)
        self.done: Deferred[str] = Deferred(lambda _done: self._end("was cut short"))
        self._timer = reactor.callLater(0, self._step)

    def _step(self) -> None:
        self._timer = self._reactor.callLater(STEP_S, self._step)
        elapsed_s = self._reactor.seconds() - self._began_s
        due_count = math.floor(elapsed_s * self._per_second) + 1
        waiting = self._waiting
        while waiting and (waiting[0].is_closed or self._started_count < due_count):
            connection = waiting.popleft()
            if not connection.is_closed:  # closed ones do not count against the rate, so the drain ends earlier
                self._started_count += 1
                self._closing.append(connection)
        self._closing = [connection for connection in self._closing if not connection.is_closed]
        if not (waiting or self._closing) or elapsed_s >= self._limit_s:
            self._end("is over")
            return
        for connection in self._closing:
            connection.close_when_answered()

    def _end(self, how: str) -> None:
        self._timer.cancel()
        self.done.callback(how)


def drain_before_stop(reactor: Reactor, connections: Sequence[Drainable], duration_ms: int) -> Deferred[None]:
    """Close the connections gradually over `duration_ms` before shutdown, and log the start and the result."""

    def ended(how: str) -> None:
        left = sum(not connection.is_closed for connection in connections)
        log.info("the drain {how}; {count} client connections are left", how=how, count=left)

    text = "draining {count} client connections within {ms} ms (client.drain_ms); a second signal ends the drain"
    log.info(text, count=len(connections), ms=duration_ms)
    return Drain(reactor, connections, duration_ms).done.addCallback(ended)
