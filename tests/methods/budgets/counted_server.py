"""Runs twistd on a simulated clock, and writes the name of each function that it calls to the file `CALLS`.

Every fsync and every turn takes no time. The clock moves only when the reactor would wait: to a timer that is near,
such as a batching delay, and by `TICK_S` for each `TICK` signal. So heartbeats and timeouts do not depend on the load.
"""

from __future__ import annotations

import gc
import mmap
import signal
import sys
import threading
import time
from pathlib import Path

#: In the server's working directory. It is mapped into memory, so that a line costs no system call.
CALLS = "calls"
TICK, TICK_S = signal.SIGUSR2, 0.1
NEAR_S = 0.005
#: Keeps rounding from leaving a timer just short of due.
OVERSHOOT_S = 1e-6
#: Python 3.12 inlines them.
COMPREHENSIONS = {"<listcomp>", "<dictcomp>", "<setcomp>"}


def map_calls(directory: Path) -> mmap.mmap:
    with (directory / CALLS).open("r+b") as file:
        return mmap.mmap(file.fileno(), 0)


def main() -> None:
    calls = map_calls(Path())
    now_s = until_s = 1000.0

    def monotonic():
        return now_s

    def monotonic_ns():
        return int(now_s * 1e9)

    def tick(_number, _frame):
        nonlocal until_s
        until_s = max(until_s, now_s) + TICK_S

    def record(frame, event, function):
        code = frame.f_code
        if event == "c_call":
            calls.write(f"{function.__qualname__}\n".encode())
        elif event == "call" and code.co_name not in COMPREHENSIONS and code is not iterate.__code__:
            calls.write(f"{frame.f_globals.get('__name__')}:{code.co_qualname}\n".encode())

    def iterate(timeout_s):
        nonlocal now_s
        if timeout_s is None or (timeout_s > NEAR_S and now_s + timeout_s > until_s):
            real_iterate(None)
        else:
            real_iterate(0)
            now_s += timeout_s and timeout_s + OVERSHOOT_S

    gc.disable()  # as the server does once it has started
    time.monotonic = time.perf_counter = monotonic
    time.monotonic_ns = time.perf_counter_ns = monotonic_ns
    signal.signal(TICK, tick)
    threading.setprofile(record)

    # Imported only now, since modules keep references to the clock.
    from twisted.scripts.twistd import run

    from znoded.net.reactor.choice import set_up_reactor

    reactor = set_up_reactor()
    real_iterate, reactor.doIteration = reactor.doIteration, iterate
    reactor.callWhenRunning(sys.setprofile, record)
    run()
