"""What the client asks of the program that it runs in. Everything else of it is the same under any event loop."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar, cast

from znoded.common.backoff import Backoff

T = TypeVar("T")

#: Between two looks at a `PolledSignal`, growing.
POLL_S, POLL_MOST_S = 0.001, 0.05


class Signal(Protocol):
    """Something that happens once, for any number of waiters."""

    def set(self) -> None:
        """Wake them; they may run before this returns."""

    async def wait(self) -> object:
        """Return when it is set."""


class Stream(Protocol):
    """A connection. Closing it ends a `read`, and may be repeated. A forked child cannot use or close it."""

    async def read(self) -> bytes:
        """Some bytes; none when the peer closed it. Raises OSError."""

    async def write(self, data: bytes) -> None:
        """Send all of them, or queue them in memory. Raises OSError, or leaves that to `read`."""

    def is_closed(self) -> bool:
        """Whether the peer closed it, as far as is known here; asked while nothing is to come."""

    def close(self) -> None:
        """Give it up."""


class Io(Protocol):
    """An event loop. Its awaitables are those that its own coroutines can await.

    It may also have a method `signal()` that makes a `Signal`. Without one, the client does not multiplex.
    """

    async def connect(self, host: str, port: int, tls: Any) -> Stream:
        """A connection; with TLS if `tls` is not None (what that is, each loop says). Raises OSError."""

    async def sleep(self, time_s: float) -> None:
        """Return after so long."""

    async def within(self, timeout_s: float, work: Coroutine[Any, Any, T]) -> T:
        """The result of `work`. Raises TimeoutError, and cancels it, if there is none in time."""

    def now_s(self) -> float:
        """A monotonic clock."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> Callable[[], None]:
        """Run it beside; what is returned cancels it."""


class PolledSignal:
    """A `Signal` for an `Io` that makes none."""

    def __init__(self, io: Io) -> None:
        self._io = io
        self._is_set = False

    def set(self) -> None:
        """Its waiters notice when they look next."""
        self._is_set = True

    async def wait(self) -> None:
        """Return when it is set."""
        backoff = Backoff(POLL_S, POLL_MOST_S)
        while not self._is_set:
            await self._io.sleep(backoff.next())


def has_signals(io: Io) -> bool:
    """Whether it can wake a task without polling."""
    return hasattr(io, "signal")


def new_signal(io: Io) -> Signal:
    """One that is not set."""
    signal: Signal = cast(Any, io).signal() if has_signals(io) else PolledSignal(io)
    return signal
