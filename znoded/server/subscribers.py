"""Callbacks that features add while they run, so that the front end need not know them."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic, ParamSpec

Arguments = ParamSpec("Arguments")


class Subscribers(Generic[Arguments]):
    """Calling it calls each subscriber, in the order in which they were added."""

    def __init__(self) -> None:
        self._callbacks: tuple[Callable[Arguments, None], ...] = ()

    def add(self, callback: Callable[Arguments, None]) -> None:
        self._callbacks += (callback,)

    def discard(self, callback: Callable[Arguments, None]) -> None:
        self._callbacks = tuple(each for each in self._callbacks if each != callback)

    def __call__(self, *arguments: Arguments.args, **keywords: Arguments.kwargs) -> None:
        for callback in self._callbacks:
            callback(*arguments, **keywords)
