"""The reactor interface that znoded needs, and the wall clock. Code that only needs timers can take `IReactorTime`.

Wall-clock time is for commands in the log and for display. Timeouts use a monotonic clock.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import Any

from twisted.internet.interfaces import (
    IReactorCore,
    IReactorFDSet,
    IReactorPluggableNameResolver,
    IReactorProcess,
    IReactorSocket,
    IReactorTCP,
    IReactorThreads,
    IReactorTime,
)
from twisted.internet.protocol import Factory


def call_soon_of(reactor: Reactor) -> Callable[[Callable[[], None]], object]:
    """Return a function that schedules a callback for the next iteration: `call_soon`, or else `callLater(0, ...)`."""
    return getattr(reactor, "call_soon", partial(reactor.callLater, 0))


def wall_ms() -> int:
    """Milliseconds since 1970."""
    return int(time.time() * 1000)


class Reactor(
    IReactorCore,
    IReactorTime,
    IReactorThreads,
    IReactorFDSet,
    IReactorSocket,
    IReactorTCP,
    IReactorProcess,
    IReactorPluggableNameResolver,
):
    """The combined Twisted reactor interfaces that znoded uses: timers, threads, sockets and processes."""

    def adoptStreamConnection(fileDescriptor: int, addressFamily: int, factory: Factory[Any]) -> Any:
        """Adopt a connected socket and return its transport. Twisted's interface omits the return value."""
