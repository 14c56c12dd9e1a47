"""Resumes a coroutine through the scheduler. Many wait for the same event, and must not all do their work at once."""

from __future__ import annotations

from collections.abc import Hashable
from typing import Any, TypeVar

from twisted.internet.defer import Deferred

from znoded.net.reactor.scheduler import scheduler_of
from znoded.net.reactor.types import Reactor

T = TypeVar("T")


def scheduled(reactor: Reactor, event: Deferred[T], lane: Hashable) -> Deferred[T]:
    """Fires with the result of `event` when the turn's budget has room. Cancelling it cancels `event`."""
    resumed: Deferred[T] = Deferred(lambda _resumed: event.cancel())

    def queue(result: Any) -> None:
        scheduler_of(reactor).run(lambda: None if resumed.called else resumed.callback(result), lane)

    event.addBoth(queue)
    return resumed
