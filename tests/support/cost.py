"""Measures what a call costs without a clock: steps, bytes copied and peak allocation."""

from __future__ import annotations

import gc
import sys
import tracemalloc
from contextlib import contextmanager
from typing import NamedTuple

#: What a line allocates below this is objects and frames, which the steps account for.
MIN_COPY_BYTES = 1024


class Cost(NamedTuple):
    """`steps` are lines and calls of Python. `peak_bytes` is the most memory in use beyond that at the start."""

    steps: int
    copied_bytes: int
    peak_bytes: int


@contextmanager
def traced_memory():
    """Trace allocations. Build the state in this block if what a measured call frees of it is to count."""
    is_outermost = not tracemalloc.is_tracing()
    tracemalloc.start()
    try:
        yield
    finally:
        if is_outermost:
            tracemalloc.stop()


def measure(call):
    """The cost of `call()` in this thread. A copy shows as memory that one line allocates, even if it frees it too."""
    steps = copied = 0
    memory, reset_peak = tracemalloc.get_traced_memory, tracemalloc.reset_peak

    def trace(frame, event, argument):
        nonlocal steps, copied, last, peak
        now, highest = memory()
        reset_peak()
        steps += 1
        if highest - last >= MIN_COPY_BYTES:
            copied += highest - last
        if highest > peak:
            peak = highest
        last = now
        return trace

    before, collects = sys.gettrace(), gc.isenabled()
    gc.disable()
    with traced_memory():
        reset_peak()
        first = last = peak = memory()[0]
        sys.settrace(trace)
        try:
            call()
        finally:
            sys.settrace(before)
            if collects:
                gc.enable()
        trace(None, "return", None)
    return Cost(steps, copied, peak - first)
