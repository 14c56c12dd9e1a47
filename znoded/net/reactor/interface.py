"""What znoded uses of a reactor and of the system's clock. A part that only keeps time can take an `IReactorTime`.

The time of day is for commands in the log and for people. Timeouts use a monotonic clock.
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
    """A function that has its argument called in the reactor's next turn: its `call_soon` if any, else a timer."""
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
    """Timers, threads, sockets and processes."""

    def adoptStreamConnection(fileDescriptor: int, addressFamily: int, factory: Factory[Any]) -> Any:
        """The transport, which Twisted returns and does not declare."""
