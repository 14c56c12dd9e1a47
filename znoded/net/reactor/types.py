"""What znoded uses of a reactor, for the type checker. A part that only keeps time can take an `IReactorTime`."""

from __future__ import annotations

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
