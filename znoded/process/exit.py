"""Exits the process with a failure status, even when memory is exhausted or the disk hangs."""

from __future__ import annotations

import atexit
import os
import select
import signal
import sys
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, NoReturn

from twisted.internet.defer import Deferred
from twisted.internet.error import ReactorNotRunning
from twisted.internet.interfaces import IReactorCore
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.net.reactor.interface import Reactor
from znoded.process.journal import with_priority
from znoded.process.output_queue import MAX_FINISH_S, finish_output
from znoded.process.threads import briefly

EXIT_STATUS = 1
#: The time allowed for shutdown after a failure. The shutdown may be waiting for the very part that failed.
GRACE_S = 5.0
#: After this time, SIGALRM kills a process that can no longer run Python code.
ALARM_S = 10
#: How long an exit waits for the log while the reactor may still use half-changed state.
LAST_LINES_S = 1.0
#: How long an orderly stop may take. With `GRACE_S` it stays below the 30 s after which Kubernetes kills by default.
STOP_LIMIT_S = 15.0
OUT_OF_MEMORY = with_priority(
    "znoded is exiting: out of memory; raise the memory limit or lower limits.memory_bytes\n", "critical"
).encode()
_NO_THREAD = ("can't start new thread",)

log = Logger()


class _Deadline:
    """A thread that ends the process `GRACE_S` after `arm`. It is started early: later there may be no memory."""

    def __init__(self) -> None:
        self._unarmed = threading.Lock()
        self._unarmed.acquire()
        self._thread = threading.Thread(target=self._wait, name="exit deadline", daemon=True)

    def prepare(self) -> None:
        if self._thread.ident is None:
            self._thread.start()

    def arm(self) -> None:
        """Start the exit countdown, from any thread. Call this before logging, which can fail or block."""
        if self._unarmed.locked():
            self._unarmed.release()
            signal.alarm(ALARM_S)

    def _wait(self) -> None:
        try:
            self._unarmed.acquire()
            time.sleep(GRACE_S)
            finish_output(ALARM_S - GRACE_S - 1)
        finally:
            os._exit(EXIT_STATUS)


_deadline = _Deadline()


def exit_in_failure(reactor: IReactorCore, reason: str) -> None:
    """Log the reason, stop the reactor cleanly, and make the process exit with a non-zero status.

    Twisted has no way to set the exit status, so an atexit handler sets it.
    """
    _deadline.arm()
    _deadline.prepare()
    atexit.register(exit_after_output, EXIT_STATUS)
    log.critical("znoded is exiting: {reason}", reason=reason)
    with suppress(ReactorNotRunning):  # it is being stopped already
        reactor.stop()


def limit_stop(reactor: IReactorCore, drain_s: float = 0.0) -> Callable[[], None]:
    """Start a shutdown watchdog that fails the process after `drain_s + STOP_LIMIT_S`. Return its cancel function.

    It uses a thread, because the reactor may be blocked on the disk. All acknowledged writes are already in the log.
    """
    limit_s = drain_s + STOP_LIMIT_S
    reason = f"the stop did not finish within {limit_s:g} s, probably because the disk hangs"
    timer = threading.Timer(limit_s, exit_in_failure, (reactor, reason))
    timer.daemon = True
    timer.start()
    return timer.cancel


def limit_thread_pool_stop(reactor: Reactor) -> None:
    """Keep a job that hangs in the reactor's thread pool, on a name or a volume, from holding up the exit.

    Twisted joins the pool's threads after the services have stopped, when nothing needs their results any more.
    """
    pool: Any = reactor.getThreadPool()
    pool.threadFactory = partial(threading.Thread, daemon=True)
    pool.stop = partial(briefly, pool.stop)


async def until_next_signal(reactor: Reactor, waiting: Deferred[Any]) -> None:
    """During a stop, wait for `waiting`; another SIGTERM or SIGINT cancels it."""
    if waiting.called:
        return
    numbers = (signal.SIGTERM, signal.SIGINT)
    before = [signal.signal(number, lambda *_: reactor.callFromThread(waiting.cancel)) for number in numbers]
    try:
        await waiting
    finally:
        for number, handler in zip(numbers, before, strict=True):
            signal.signal(number, handler)


def exit_on_fatal_errors() -> None:
    """Install hooks that exit the process wherever it runs out of memory or threads. Call this after any fork.

    Twisted catches every exception in timers, protocols, Deferreds and pool threads, and may never log it. But it
    always wraps the exception in a `Failure`, as `log.failure` does too, so one hook patches `Failure.__init__`.
    """
    _deadline.prepare()
    make_failure, thread_hook, unraisable_hook = Failure.__init__, threading.excepthook, sys.unraisablehook

    def failure_made(failure: Failure, exc_value: BaseException | None = None, *rest: Any, **named: Any) -> None:
        _exit_if_exhausted(sys.exception() if exc_value is None else exc_value)
        make_failure(failure, exc_value, *rest, **named)  # type: ignore[no-untyped-call]

    def thread_ended(arguments: threading.ExceptHookArgs) -> None:
        _exit_if_exhausted(arguments.exc_value)
        thread_hook(arguments)

    def not_raised(arguments: sys.UnraisableHookArgs) -> None:
        _exit_if_exhausted(arguments.exc_value)
        unraisable_hook(arguments)

    Failure.__init__ = failure_made  # type: ignore[method-assign,assignment]
    threading.excepthook = thread_ended
    sys.unraisablehook = not_raised


def _exit_if_exhausted(error: BaseException | None) -> None:
    """Exit at once if `error` means out of memory or threads. Half-changed state must not be served or stored."""
    if isinstance(error, MemoryError) or (isinstance(error, RuntimeError) and error.args == _NO_THREAD):
        try:
            _deadline.arm()
            if select.select((), (2,), (), 0)[1]:
                os.write(2, OUT_OF_MEMORY)
            log.critical("znoded is exiting: out of memory ({error!r})", error=error)
            finish_output(MAX_FINISH_S if threading.current_thread() is threading.main_thread() else LAST_LINES_S)
        finally:
            os._exit(EXIT_STATUS)


def exit_after_output(status: int) -> NoReturn:
    """Write the lines that are still queued, and exit without Python's cleanup."""
    try:
        finish_output()
        sys.stdout.flush()
        sys.stderr.flush()
    finally:
        os._exit(status)
