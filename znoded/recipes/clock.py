"""The time, as an argument: recipes take a clock, so that tests can give them another one."""

from __future__ import annotations

from typing import Protocol

from znoded.common.platforms import elapsed_s


class Event(Protocol):
    """What Kazoo's handlers make: threading.Event, or gevent's or eventlet's."""

    def set(self) -> None: ...

    def clear(self) -> None: ...

    def is_set(self) -> bool: ...

    def wait(self, timeout: float | None = None) -> object: ...


class Clock(Protocol):
    """Seconds that only grow, and a wait."""

    def now_s(self) -> float:
        """The time."""

    def wait(self, event: Event, timeout_s: float | None) -> None:
        """Return when the event is set or the time is over; None: never."""


class SystemClock:
    """A monotonic clock that goes on while the machine sleeps, as a session's timeout does."""

    def now_s(self) -> float:
        return elapsed_s()

    def wait(self, event: Event, timeout_s: float | None) -> None:
        event.wait(timeout_s)


SYSTEM_CLOCK = SystemClock()
