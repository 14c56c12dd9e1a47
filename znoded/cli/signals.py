"""Lets a command clean up when it is terminated, as it does after Ctrl-C."""

from __future__ import annotations

import signal
import threading
from collections.abc import Iterator
from contextlib import contextmanager

#: A wait without a timeout misses a signal that comes just before it, or that another thread receives.
SIGNAL_CHECK_S = 0.2

_received: list[int] = []


@contextmanager
def interrupted_by_sigterm() -> Iterator[None]:
    """Within the block, SIGTERM raises KeyboardInterrupt, unless the caller had it ignored."""
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGTERM) == signal.SIG_IGN:
        yield
        return
    before = signal.signal(signal.SIGTERM, _interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
        _received.clear()


def was_terminated() -> bool:
    """Tells SIGTERM from Ctrl-C."""
    return bool(_received)


def raise_if_terminated() -> None:
    """For a loop that never ends: Python drops the exception of a signal that arrives during a finalizer."""
    if _received:
        raise KeyboardInterrupt


def _interrupt(number: int, _frame: object) -> None:
    _received.append(number)
    raise KeyboardInterrupt
