"""Runs the reactor's thread under Linux's SCHED_BATCH (sched(7)), so that it does not preempt the thread that wakes it.

When members and many clients share CPUs, each message would otherwise interrupt a sender that has more to send. The
thread's CPU share is unchanged, but next to a CPU-bound process each wake-up is delayed by some milliseconds. The
policy is therefore used only while many clients are active.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress


class BatchPolicy:
    """Switches the calling thread's scheduling policy between SCHED_BATCH and the default.

    New threads inherit the policy, which suits checkpoints and snapshots. Switching does nothing if the thread's policy
    was set externally, or if the system lacks or refuses the calls.
    """

    def __init__(self) -> None:
        #: Whether this object has set SCHED_BATCH.
        self.is_on = False
        self.switch(False)  # if a system call filter kills the process for this, fail now and not under load

    def switch(self, on: bool) -> None:
        """Set the thread's policy to SCHED_BATCH if `on`, and otherwise back to the default."""
        if sys.platform != "linux":
            return
        with suppress(AttributeError, OSError):
            if os.sched_getscheduler(0) == (os.SCHED_BATCH if self.is_on else os.SCHED_OTHER):
                os.sched_setscheduler(0, os.SCHED_BATCH if on else os.SCHED_OTHER, os.sched_param(0))
                self.is_on = on
            else:
                self.is_on = False  # if SCHED_BATCH is seen later, it was set externally
