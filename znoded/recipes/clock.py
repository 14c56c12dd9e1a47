"""The clock that recipes take as an argument, so that tests can substitute a fake."""

from __future__ import annotations

import threading
from typing import Protocol

from znoded.common.platforms import elapsed_s


class Event(Protocol):
    """The event object of a Kazoo handler: threading.Event, or its gevent or eventlet equivalent."""

    def set(self) -> None: ...

    def clear(self) -> None: ...

    def is_set(self) -> bool: ...

    def wait(self, timeout: float | None = None) -> object: ...


class Clock(Protocol):
    """A monotonic clock that can also wait for an event."""

    def now_s(self) -> float:
        """Return the current monotonic time in seconds."""

    def wait(self, event: Event, timeout_s: float | None) -> None:
        """Block until the event is set or `timeout_s` has passed. None means no timeout."""


class SystemClock:
    """A monotonic clock that keeps counting while the machine is suspended, as the session timeout does."""

    def now_s(self) -> float:
        return elapsed_s()

    def wait(self, event: Event, timeout_s: float | None) -> None:
        event.wait(timeout_s if timeout_s is None or timeout_s < threading.TIMEOUT_MAX else None)


SYSTEM_CLOCK = SystemClock()
