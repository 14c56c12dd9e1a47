"""Linux's SCHED_BATCH (sched(7)) for the reactor's thread: when it is woken, it does not push aside who woke it.

Where members and clients share processors, each message for a crowd would else interrupt a sender who has more to
send. The share of the processor stays the same; but behind a process that never sleeps, each turn comes some
milliseconds later. So it is for crowds only.
"""

from __future__ import annotations

import os
import sys
from contextlib import suppress


class BatchPolicy:
    """Of the calling thread; those that it starts meanwhile keep it, which suits checkpoints and snapshots.

    It does nothing while the thread has a policy that somebody else gave it, or where the system lacks or
    refuses the calls.
    """

    def __init__(self) -> None:
        #: Whether it has made the thread's policy SCHED_BATCH.
        self.is_on = False
        self.switch(False)  # a filter of system calls that ends the process for it does so now, not under load

    def switch(self, on: bool) -> None:
        """To SCHED_BATCH, or back to the ordinary policy."""
        if sys.platform != "linux":
            return
        with suppress(AttributeError, OSError):
            if os.sched_getscheduler(0) == (os.SCHED_BATCH if self.is_on else os.SCHED_OTHER):
                os.sched_setscheduler(0, os.SCHED_BATCH if on else os.SCHED_OTHER, os.sched_param(0))
                self.is_on = on
            else:
                self.is_on = False  # a SCHED_BATCH that is found later is somebody else's
