"""Signal handling that makes Ctrl-C and SIGTERM reliably stop a command, and lets the command clean up."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

#: The timeout for blocking waits. An untimed wait misses a signal that arrives just before it, or in another thread.
SIGNAL_CHECK_S = 0.2

_received: list[int] = []


@contextmanager
def interrupted_by_sigterm() -> Iterator[None]:
    """Make SIGTERM raise KeyboardInterrupt within the block, unless the signal is set to be ignored."""
    if threading.current_thread() is not threading.main_thread() or signal.getsignal(signal.SIGTERM) == signal.SIG_IGN:
        yield
        return
    before = signal.signal(signal.SIGTERM, _interrupt)
    try:
        yield
    finally:
        signal.signal(signal.SIGTERM, before)
        _received.clear()


@contextmanager
def no_lost_interrupts() -> Iterator[None]:
    """Re-raise any KeyboardInterrupt that Python swallows or replaces within the block.

    Python swallows it in a finalizer, and can turn it into a RuntimeError in `Condition.wait` or a class statement.
    """
    before = sys.unraisablehook

    def raise_at_next_call(_frame: object, event: str, _argument: object) -> None:
        if event in ("call", "c_call"):
            raise KeyboardInterrupt  # raising also uninstalls this profile function

    def on_unraisable(dropped: sys.UnraisableHookArgs) -> None:
        if dropped.exc_type is KeyboardInterrupt:
            sys.setprofile(raise_at_next_call)  # an exception in this hook would be dropped too
        else:
            before(dropped)

    sys.unraisablehook = on_unraisable
    try:
        yield
    except RuntimeError as error:
        if isinstance(error.__context__, KeyboardInterrupt):
            raise KeyboardInterrupt from error
        raise
    finally:
        sys.unraisablehook = before


def was_terminated() -> bool:
    """Return whether SIGTERM was received, as opposed to Ctrl-C."""
    return bool(_received)


def raise_if_terminated() -> None:
    """Raise KeyboardInterrupt if SIGTERM was received. For endless loops, where a library may have swallowed it."""
    if _received:
        raise KeyboardInterrupt


def _interrupt(number: int, _frame: object) -> None:
    _received.append(number)
    raise KeyboardInterrupt
