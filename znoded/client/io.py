"""The event loop interface that lets the same client code run on asyncio and on Twisted."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Protocol, TypeVar

T = TypeVar("T")


class Signal(Protocol):
    """A one-shot event that any number of tasks can wait for."""

    def set(self) -> None:
        """Set the event and wake all waiters. They may run before this returns."""

    async def wait(self) -> object:
        """Wait until the event is set."""


class Stream(Protocol):
    """A TCP or TLS connection. A forked child can neither use nor close it."""

    async def read(self) -> bytes:
        """Wait for data and return it, or b"" at EOF. Raises OSError."""

    async def write(self, data: bytes) -> None:
        """Send `data`, or buffer it in memory. A failure raises OSError, here or in a later `read`."""

    def is_closed(self) -> bool:
        """Return whether the peer is known to have closed the connection. Call it only while no data is expected."""

    def close(self) -> None:
        """Close the connection, which ends a pending `read`. It is safe to call twice."""


class Io(Protocol):
    """The operations that the client needs from an event loop. The awaitables are native to that loop."""

    async def connect(self, host: str, port: int, tls: Any) -> Stream:
        """Open a connection, with TLS unless `tls` is None. The type of `tls` depends on the loop. Raises OSError."""

    async def sleep(self, time_s: float) -> None:
        """Sleep for `time_s` seconds."""

    async def within(self, timeout_s: float, work: Coroutine[Any, Any, T]) -> T:
        """Await `work` and return its result. After `timeout_s`, cancel it and raise TimeoutError."""

    def now_s(self) -> float:
        """Return the monotonic time in seconds."""

    def spawn(self, work: Coroutine[Any, Any, None]) -> Callable[[], None]:
        """Run `work` as a background task, and return a function that cancels it."""

    async def in_thread(self, call: Callable[[], T]) -> T:
        """Run a blocking `call` on another thread, and return its result."""

    def signal(self) -> Signal:
        """Create an unset one-shot event."""
