"""A bound on work that holds on a slow machine as on a quick one."""

from __future__ import annotations

import gc
import os
import time
from collections.abc import Iterator
from contextlib import contextmanager

SAMPLE_STEPS = 1_000_000


@contextmanager
def no_more_work_than(steps: int) -> Iterator[None]:
    """Fail if the block takes more processor time than so many steps of a plain loop take, here and now.

    Garbage collection and the kernel's page faults are left out: their cost depends on the tests that ran before.
    """
    was_collecting, began_s = gc.isenabled(), os.times().user
    gc.disable()
    try:
        yield
        took_s = os.times().user - began_s
    finally:
        if was_collecting:
            gc.enable()
    ended_s = time.process_time()
    sum(step for step in range(SAMPLE_STEPS))
    step_s = (time.process_time() - ended_s) / SAMPLE_STEPS
    assert took_s / step_s < steps, "it takes far too long: does its work grow with the square?"
