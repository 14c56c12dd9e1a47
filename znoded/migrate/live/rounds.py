"""Coalesces concurrent requests for an expensive asynchronous job into shared runs."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Generic, TypeVar

from twisted.internet.defer import Deferred
from twisted.python.failure import Failure

Result = TypeVar("Result")


class Rounds(Generic[Result]):
    """Runs an asynchronous job on demand, one run at a time, and shares each result among the waiting callers.

    A caller of `next` always gets the result of a run that began after its call.
    """

    def __init__(self, work: Callable[[], Coroutine[Deferred[Any], Any, Result]]) -> None:
        self._work = work
        self._is_running = False
        self._waiting: list[Deferred[Result]] = []

    def next(self) -> Deferred[Result]:
        result: Deferred[Result] = Deferred()
        self._waiting.append(result)
        self._begin()
        return result

    def _begin(self) -> None:
        if self._waiting and not self._is_running:
            self._is_running = True
            served, self._waiting = self._waiting, []
            Deferred.fromCoroutine(self._work()).addBoth(self._on_done, served)

    def _on_done(self, result: Result | Failure, served: list[Deferred[Result]]) -> None:
        self._is_running = False
        for each in served:
            if isinstance(result, Failure):
                each.errback(result)
            else:
                each.callback(result)
        self._begin()
