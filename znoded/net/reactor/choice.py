"""Chooses the reactor that a member runs on."""

from __future__ import annotations

import select
import sys
import time
from typing import Any

from twisted.internet.main import installReactor


def has_epoll() -> bool:
    """Whether the system has epoll and lets this process use it."""
    if sys.platform != "linux":
        return False
    try:
        with select.epoll() as epoll:
            epoll.poll(0)
    except (AttributeError, OSError):
        return False
    return True


def _best_reactor() -> Any:
    if sys.platform == "linux" and has_epoll():
        from znoded.net.reactor.lean import LeanReactor

        return LeanReactor()
    if hasattr(select, "poll"):
        from twisted.internet.pollreactor import PollReactor

        return PollReactor()
    from twisted.internet.selectreactor import SelectReactor

    return SelectReactor()


def set_up_reactor() -> Any:
    """Install the best reactor, unless `twistd --reactor` chose one. Switch it to the monotonic clock and return it."""
    if "twisted.internet.reactor" not in sys.modules:
        installReactor(_best_reactor())
    from twisted.internet import reactor

    # Twisted's timers use the wall clock: they would stall when it is set back, and all fire when it jumps forward.
    reactor.seconds = time.monotonic  # type: ignore[method-assign]
    return reactor
