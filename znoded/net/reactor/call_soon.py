"""Calls in the reactor's next turn, on any reactor."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from znoded.net.reactor.types import Reactor


def call_soon_of(reactor: Reactor) -> Callable[[Callable[[], None]], object]:
    """A function that has its argument called in the reactor's next turn: its `call_soon` if any, else a timer."""
    return getattr(reactor, "call_soon", partial(reactor.callLater, 0))
