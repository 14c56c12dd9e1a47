"""Waiting for what another thread or process brings about. A test waits for a condition, never for a time."""

from __future__ import annotations

import asyncio
import threading
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, Generic, TypeVar

from twisted.internet.task import deferLater

T = TypeVar("T")
#: Only a test that fails waits this long.
WAIT_TIMEOUT_S = 120.0
FIRST_PAUSE_S, LAST_PAUSE_S = 0.005, 0.05


class Deadline:
    """`what` is awaited: a text for the failure, or a function that makes one then."""

    def __init__(self, what: str | Callable[[], object] = "", timeout_s: float = WAIT_TIMEOUT_S) -> None:
        self._what, self._timeout_s = what or "the condition never held", timeout_s
        self._began_s = time.monotonic()

    def pause_s(self) -> float:
        """The time until the next attempt. Raises AssertionError once the timeout has passed."""
        waited_s = time.monotonic() - self._began_s
        if waited_s > self._timeout_s:
            what = self._what() if callable(self._what) else self._what
            raise AssertionError(f"timed out after {self._timeout_s:g} s: {what}")
        return min(FIRST_PAUSE_S + waited_s / 50, LAST_PAUSE_S)


def wait_until(
    condition: Callable[[], T],
    what: str | Callable[[], object] = "",
    *,
    timeout_s: float = WAIT_TIMEOUT_S,
    ignoring: type[Exception] | tuple[type[Exception], ...] = (),
    min_pause_s: float = 0.0,
) -> T:
    """The first true result of `condition`. An error that it is `ignoring` counts as a false one."""
    deadline = Deadline(what, timeout_s)
    while True:
        with suppress(ignoring):
            if result := condition():
                return result
        time.sleep(max(deadline.pause_s(), min_pause_s))


def wait_for_value(read: Callable[[], T], holds: Callable[[T], object] = bool) -> T:
    """The first value for which `holds` is true. A failure shows the last one."""
    deadline = Deadline(lambda: f"the last value was {value}")
    while not holds(value := read()):
        time.sleep(deadline.pause_s())
    return value


def wait_for_text(path: Path, text: str) -> str:
    """All of a file, such as a log, once it contains `text`."""
    wait_until(lambda: text in path.read_text(), lambda: f"no {text!r} in {path}:\n{path.read_text()}")
    return path.read_text()


async def asyncio_until(
    condition: Callable[[], Awaitable[object]], what: str, *, timeout_s: float, min_pause_s: float = 0.0
) -> None:
    """`wait_until` in an asyncio loop."""
    deadline = Deadline(what, timeout_s)
    while not await condition():
        await asyncio.sleep(max(deadline.pause_s(), min_pause_s))


async def reactor_until(reactor: Any, condition: Callable[[], object]) -> None:
    """`wait_until` in a running reactor."""
    deadline = Deadline()
    while not condition():
        await deferLater(reactor, deadline.pause_s())


class InThread(Generic[T]):
    """A call in a thread of its own."""

    def __init__(self, call: Callable[[], T]) -> None:
        self._result: list[T] = []
        self._error: list[BaseException] = []

        def work() -> None:
            try:
                self._result.append(call())
            except BaseException as error:
                self._error.append(error)

        self._thread = threading.Thread(target=work, daemon=True)
        self._thread.start()

    @property
    def is_done(self) -> bool:
        return not self._thread.is_alive()

    def result(self) -> T:
        """What it returned or raised, once it has."""
        self._thread.join(WAIT_TIMEOUT_S)
        assert self.is_done, "the call has not returned"
        if self._error:
            raise self._error[0]
        return self._result[0]
