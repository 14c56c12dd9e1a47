"""Makes Ctrl-C and SIGTERM end a command wherever they arrive, and lets it clean up."""

from __future__ import annotations

import signal
import sys
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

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


@contextmanager
def no_lost_interrupts() -> Iterator[None]:
    """Within the block, a KeyboardInterrupt that Python drops or replaces is raised again.

    Python drops one in a finalizer. One that hits `Condition.wait` or a class statement can become a RuntimeError.
    """
    before = sys.unraisablehook

    def raise_at_next_call(_frame: object, event: str, _argument: object) -> None:
        if event in ("call", "c_call"):
            raise KeyboardInterrupt  # which also removes this profile function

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


@contextmanager
def killed_by_signals() -> Iterator[None]:
    """Within the block, Ctrl-C and SIGTERM kill the process without a clean-up. For C code that ignores signals."""
    with ExitStack() as handlers:
        for each in signal.SIGINT, signal.SIGTERM:
            if threading.current_thread() is threading.main_thread() and signal.getsignal(each) != signal.SIG_IGN:
                handlers.callback(signal.signal, each, signal.signal(each, signal.SIG_DFL))
        yield


def was_terminated() -> bool:
    """Tells SIGTERM from Ctrl-C."""
    return bool(_received)


def raise_if_terminated() -> None:
    """Raise KeyboardInterrupt after a SIGTERM. For a loop that never ends, in case a library has caught the first."""
    if _received:
        raise KeyboardInterrupt


def _interrupt(number: int, _frame: object) -> None:
    _received.append(number)
    raise KeyboardInterrupt
