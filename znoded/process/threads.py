"""Runs blocking calls in threads when they may hang forever, for example on a dead host or a hung volume."""

from __future__ import annotations

import threading
from collections.abc import Callable, Hashable
from concurrent.futures import Future, wait
from typing import Any, TypeVar

T = TypeVar("T")

DISK_TIMEOUT_S = 0.2
_last_results: dict[Hashable, Future[Any]] = {}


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


def query_disk(query: Callable[..., T], *paths: str) -> T:
    """Run `query(*paths)` in a thread. Return its result or, after a timeout, that of the last identical call.

    Raises TimeoutError if there is no earlier result to fall back on, or at once if that last call still hangs.
    """
    last: Future[T] | None = _last_results.get((query, paths))
    if last and not last.done():
        raise TimeoutError
    try:
        future = in_background(lambda: query(*paths))
    except RuntimeError:  # there are no more threads
        return query(*paths)
    _last_results[query, paths] = future
    wait([future], DISK_TIMEOUT_S)
    return (last if last and not future.done() else future).result(0)
