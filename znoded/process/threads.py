"""Runs calls that may never return, as to a dead host or a hung volume."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future
from typing import Any, TypeVar

T = TypeVar("T")

DISK_TIMEOUT_S = 0.2
_unanswered: dict[Hashable, Future[Any]] = {}


def in_background(work: Callable[[], T]) -> Future[T]:
    """Run `work` in a thread. Unlike an executor's, it does not delay the exit while it waits for a dead host."""
    future: Future[T] = Future()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


def ask_disk(query: Callable[..., T], *paths: str) -> T:
    """Return `query(*paths)` to the reactor. Raises TimeoutError if it is slow, and at once while it still hangs."""
    key = query, paths
    if key in _unanswered:
        raise TimeoutError
    try:
        answer = in_background(lambda: query(*paths))
    except RuntimeError:  # there are no more threads
        return query(*paths)
    _unanswered[key] = answer
    try:
        return answer.result(DISK_TIMEOUT_S)
    finally:
        answer.add_done_callback(lambda _: _unanswered.pop(key))
