"""Runs blocking calls in threads when they may hang forever, for example on a dead host or a hung volume."""

from __future__ import annotations

import threading
from collections.abc import Callable
from concurrent.futures import Future, wait
from typing import TypeVar

T = TypeVar("T")

#: How long a start or an exit waits for a step that it can do without.
STEP_TIMEOUT_S = 2.0


def in_background(work: Callable[[], T]) -> Future[T]:
    """Run `work` in a daemon thread. Unlike an executor's thread, it cannot delay the process's exit by hanging."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def briefly(work: Callable[[], T]) -> Future[T]:
    """Run `work` in a daemon thread, and return its future once it is done, or after `STEP_TIMEOUT_S`."""
    future = in_background(work)
    wait([future], STEP_TIMEOUT_S)
    return future
