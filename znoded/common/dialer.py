"""Connect timeouts for Kazoo clients. Kazoo by itself may spend a whole session timeout on one dead server."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable
from math import inf
from typing import TypeVar

Stream = TypeVar("Stream")


def doubled(first_s: float, times: int, max_s: float) -> float:
    """Return `first_s` doubled `times` times, up to `max_s`."""
    return min(first_s * (1 << min(times, 16)), max_s)


class Dialer:
    """Opens connections with a timeout for each address, which doubles whenever that address times out.

    So a dead server costs little time, and a slow one is still reached.
    """

    def __init__(self, first_timeout_s: float = inf) -> None:
        self.first_timeout_s = first_timeout_s
        #: The maximum to which a connect timeout doubles. It never shortens the first timeout.
        self.max_timeout_s = inf
        #: How often each address has timed out.
        self.timeouts: Counter[tuple[str, int]] = Counter()

    def dial(self, address: tuple[str, int], limit_s: float, connect: Callable[[float], Stream]) -> Stream:
        """Return `connect(timeout)`. The timeout doubles whenever `address` times out, but never exceeds `limit_s`."""
        timeout_s = max(self.first_timeout_s, doubled(self.first_timeout_s, self.timeouts[address], self.max_timeout_s))
        try:
            return connect(min(timeout_s, limit_s))
        except TimeoutError:
            self.timeouts[address] += 1
            raise
