"""Linux's SCHED_BATCH (sched(7)) for the reactor's thread: when it is woken, it does not push aside who woke it.

Where members and clients share processors, each message for a crowd would else interrupt a sender who has more to
send. The share of the processor stays the same; but behind a process that never sleeps, each turn comes some
milliseconds later. So it is for crowds only.
"""

from __future__ import annotations

import os
from contextlib import suppress


class BatchPolicy:
    """Of the calling thread. It does nothing where the operator chose a policy, or the system refuses."""

    def __init__(self) -> None:
        self._is_ours = False
        with suppress(OSError):
            self._is_ours = os.sched_getscheduler(0) == os.SCHED_OTHER
        self.switch(False)  # a filter of system calls that ends the process for it does so now, not under load

    def switch(self, on: bool) -> None:
        """To SCHED_BATCH, or back to the ordinary policy."""
        if self._is_ours:
            with suppress(OSError):
                os.sched_setscheduler(0, os.SCHED_BATCH if on else os.SCHED_OTHER, os.sched_param(0))
