"""Keeps calls that may hang forever, such as a read on a network mount or a DNS lookup, off the reactor.

A server process calls `use_threads` once its reactor runs. From then on such calls run in daemon threads, which no stop
waits for. Until then, and in commands and the simulator, they run at once in the caller's thread.
"""

from __future__ import annotations

import errno
import socket
import threading
import time
from collections.abc import Callable
from concurrent.futures import Future, wait
from functools import lru_cache, partial
from queue import SimpleQueue
from typing import Any, Generic, TypeVar, cast
from weakref import WeakKeyDictionary

from twisted.internet._resolver import GAIResolver
from twisted.internet.defer import CancelledError, Deferred, execute
from twisted.logger import Logger
from twisted.python.failure import Failure
from twisted.python.threadpool import ThreadPool

from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.periodic import Periodic

POLL_S = 0.5
#: How long the reactor waits for fresh results in one second, over all calls.
WAIT_S = 0.2
#: The reactor does not wait for a call that took longer than this the last time.
SLOW_S = 0.1
#: A call that has not returned is logged after the first time, and then at the second interval.
WARN_AFTER_S, WARN_INTERVAL_S = 2.0, 60.0
#: During a stop, the Deferred of a call is cancelled once it has waited this long.
STOP_GRACE_S = 1.0
#: The size limit of each pool. A thread is started only while all others are busy.
MAX_THREADS = 128
_SLICE_S = 0.05

log = Logger()

T = TypeVar("T")


class BlockingCall(Generic[T]):
    """Runs `work` in at most one thread at a time, and logs when it hangs. `subject` names what it waits for.

    Whoever starts the call while it still runs gets the result of that run.
    """

    def __init__(self, subject: str, work: Callable[..., T]) -> None:
        self._subject = subject
        self._work = work
        self._run: Future[T] | None = None
        self._last: Future[T] | None = None
        self._was_slow = False
        #: When the oldest run without an answer began. A run that ends in a TimeoutError is no answer.
        self._asked_s: float | None = None
        self._warned_s: float | None = None

    @property
    def is_running(self) -> bool:
        return self._run is not None and not self._run.done()

    @property
    def is_overdue(self) -> bool:
        asked_s = self._asked_s
        return asked_s is not None and time.monotonic() - asked_s > WAIT_S

    def start(self, *arguments: object) -> Future[T]:
        """Start a run, unless there is one already."""
        if self._run is None or self._run.done():
            self._run = Future()
            self._asked_s = self._asked_s or time.monotonic()
            if not (_threads and _threads.submit(self, partial(self._execute, self._run, arguments))):
                self._execute(self._run, arguments)
        return self._run

    def poll(self, interval_s: float = POLL_S) -> None:
        """Have a server process start this call at this multiple of `POLL_S`, for as long as the object lives."""
        with _polled_lock:
            _polled[self] = round(interval_s / POLL_S)

    def deferred(self, *arguments: object) -> Deferred[T]:
        """Start the call, and fire with its result. A stop of the process cancels the Deferred."""
        run = self.start(*arguments)
        return _threads.deferred_of(run) if _threads else execute(run.result)

    def latest(self) -> T:
        """Return a fresh result if that comes quickly, or else the last one. Raises TimeoutError if there is none."""
        if _threads and self._run and self.is_running and not (self._was_slow or self.is_overdue):
            _threads.wait_briefly(self._run)  # it may have read its file before the latest change
        run = self.start()
        if _threads and not (self._was_slow or self.is_overdue):
            _threads.wait_briefly(run)
        if self._last is None:
            raise self._timeout()
        if isinstance(error := self._last.exception(), OSError):
            raise error.with_traceback(None)  # each raise would lengthen the traceback
        return self._last.result()

    def within(self, timeout_s: float, *arguments: object) -> T:
        """Block for the result of a new run. Raises TimeoutError after `timeout_s`, or at once while another hangs."""
        if not self.is_running:
            run = self.start(*arguments)
            # Count slices, so that a pause of the whole process is no timeout.
            if any(wait([run], _SLICE_S).done for _ in range(round(timeout_s / _SLICE_S))):
                return run.result()
        raise self._timeout()

    def warn_if_stuck(self) -> bool:
        """Log a long wait, at a limited rate, and its end. Return whether the call is still running."""
        asked_s, now_s, is_running = self._asked_s, time.monotonic(), self.is_running
        if asked_s is None or now_s - asked_s < WARN_AFTER_S:
            if self._warned_s is not None:
                log.info("no longer waiting for {subject}", subject=self._subject)
            self._warned_s = None
        elif is_running and (self._warned_s is None or now_s - self._warned_s >= WARN_INTERVAL_S):
            self._warned_s = now_s
            text = "waited {seconds:.0f} s for {subject} (a hung mount or resolver, or a pipe with no writer)"
            effect = "; what was last read stays in force" if self in _polled else ""
            log.warn(text + effect, subject=self._subject, seconds=now_s - asked_s)
        return is_running

    def _execute(self, run: Future[T], arguments: tuple[object, ...]) -> None:
        began_s, outcome = time.monotonic(), Future[T]()
        try:
            outcome.set_result(self._work(*arguments))
        except BaseException as error:
            failure = Failure()  # which ends the process if it is out of memory
            if self in _polled and not isinstance(error, OSError):
                log.failure("internal error while reading {subject}", failure, subject=self._subject)
            outcome.set_exception(error)
        self._was_slow = time.monotonic() - began_s > SLOW_S
        if not isinstance(raised := outcome.exception(), TimeoutError):
            self._last, self._asked_s = outcome, None
        run.set_exception(raised) if raised else run.set_result(outcome.result())

    def _timeout(self) -> TimeoutError:
        return TimeoutError(errno.ETIMEDOUT, f"timed out waiting for {self._subject}")


class Lookout:
    """Runs frequent checks that nearly always pass in one thread, and wakes the reactor only for one that fails.

    That costs far less than a `BlockingCall`. A check that hangs is not logged, and a check must not raise.
    """

    def __init__(self, on_failed: Callable[[], object]) -> None:
        self._on_failed = on_failed
        #: The thread's input, which ends with None. There is no queue while there is no thread.
        self._checks: SimpleQueue[Callable[[], bool] | None] | None = None
        self._is_running = False

    def start(self, check: Callable[[], bool]) -> bool:
        """Start a check. Return False if that is impossible: the last one still runs, or no thread can be started."""
        if _threads is None:
            if not check():
                self._on_failed()
            return True
        if self._is_running:
            return False
        if self._checks is None:
            self._checks = SimpleQueue()
            try:
                _threads.calls.callInThread(self._run, self._checks, _threads.reactor)
            except RuntimeError:
                self.stop()
                return False
        self._is_running = True
        self._checks.put(check)
        return True

    def stop(self) -> None:
        """Release the thread."""
        if self._checks is not None:
            self._checks.put(None)
            self._checks = None

    def _run(self, checks: SimpleQueue[Callable[[], bool] | None], reactor: Reactor) -> None:
        while check := checks.get():
            if not check():
                reactor.callFromThread(self._on_failed)
            self._is_running = False


class _Threads:
    """The thread pool of a server process, and the timer that polls calls and reports those that hang."""

    def __init__(self, reactor: Reactor) -> None:
        self.reactor = reactor
        self.calls = _DaemonPool("blocking calls")
        self._started: set[BlockingCall[Any]] = set()
        #: The Deferreds of running calls, and when each was made.
        self._awaited: dict[Deferred[Any], float] = {}
        self._is_stopping = False
        self._tick_count = 0
        self._waited_s, self._period_end_s = 0.0, 0.0
        reactor.addSystemEventTrigger("before", "shutdown", self._stopping)
        Periodic(reactor, self._tick).start(POLL_S, now=False)

    @property
    def has_stop_signal(self) -> bool:
        return cast(Any, self.reactor)._exitSignal is not None

    def submit(self, call: BlockingCall[Any], run: Callable[[], None]) -> bool:
        """Hand a run to the pool. Return False if the caller is not the reactor, or if no thread can be started."""
        if threading.current_thread() is not threading.main_thread():
            return False
        try:
            self.calls.callInThread(run)
        except RuntimeError:
            return False
        self._started.add(call)
        return True

    def wait_briefly(self, run: Future[Any]) -> None:
        began_s = time.monotonic()
        if began_s >= self._period_end_s:
            self._waited_s, self._period_end_s = 0.0, began_s + 1
        wait([run], max(0.0, WAIT_S - self._waited_s))
        self._waited_s += time.monotonic() - began_s

    def deferred_of(self, run: Future[T]) -> Deferred[T]:
        def finish() -> None:
            del self._awaited[result]
            if not result.called:
                result.errback(error) if (error := run.exception()) else result.callback(run.result())

        result: Deferred[T] = Deferred()
        self._awaited[result] = time.monotonic()
        run.add_done_callback(lambda _run: self.reactor.callFromThread(finish))
        return result

    def _tick(self) -> None:
        self._tick_count += 1
        with _polled_lock:
            polled = [call for call, ticks in _polled.items() if self._tick_count % ticks == 0]
        for call in polled:
            call.start()
        self._started = {call for call in self._started if call.warn_if_stuck()}
        for result, since_s in list(self._awaited.items()) if self._is_stopping else ():
            if not result.called and time.monotonic() - since_s >= STOP_GRACE_S:
                result.cancel()

    def _stopping(self) -> None:
        self._is_stopping = True


_threads: _Threads | None = None
#: The polled calls, each with the number of ticks between its runs.
_polled: WeakKeyDictionary[BlockingCall[Any], int] = WeakKeyDictionary()
_polled_lock = threading.Lock()


def use_threads(reactor: Reactor) -> None:
    """Run all blocking calls of this process in threads. Call this after any fork."""
    global _threads
    _threads = _threads or _Threads(reactor)


def resolve_in_own_threads(reactor: Reactor) -> None:
    """Give the reactor's DNS lookups a pool of their own, so that those that hang hold up no other work and no stop."""
    names = _LookupPool("names")
    reactor.installNameResolver(GAIResolver(reactor, lambda: names))


def uses_threads() -> bool:
    return _threads is not None


def has_stop_signal() -> bool:
    """Return whether a server process has got SIGTERM or SIGINT, even if its reactor has not acted on it yet."""
    return _threads is not None and _threads.has_stop_signal


def wait_at_start(subject: str, work: Callable[[], T]) -> T:
    """Return `work()`, for which the start of a server waits without a limit. Raises CancelledError after SIGTERM."""
    call = BlockingCall(subject, work)
    run = call.start()
    while _threads and not wait([run], _SLICE_S).done:
        if has_stop_signal() and call.is_overdue:
            raise CancelledError
        call.warn_if_stuck()
    return run.result()


def query_disk(query: Callable[..., T], *paths: str) -> T:
    """Return `query(*paths)` or, if that is slow, its last result. Raises TimeoutError if it has none, or hangs."""
    call: BlockingCall[T] = _disk_query(query, paths)
    if call.is_running and call.is_overdue:
        raise TimeoutError
    return call.latest()


@lru_cache(MAX_THREADS)
def _disk_query(query: Callable[..., Any], paths: tuple[str, ...]) -> BlockingCall[Any]:
    return BlockingCall(", ".join(dict.fromkeys(paths)), partial(query, *paths))


class _DaemonPool(ThreadPool):
    """A started pool of daemon threads. Submitting work raises RuntimeError if it needs a thread that cannot start."""

    def __init__(self, name: str) -> None:
        super().__init__(0, MAX_THREADS, name)
        cast(Any, self).threadFactory = partial(threading.Thread, daemon=True)
        self.start()

    def callInThreadWithCallback(self, onResult: Any, func: Any, *args: Any, **kw: Any) -> None:
        try:
            super().callInThreadWithCallback(onResult, func, *args, **kw)
        except RuntimeError:
            self.threads.pop()  # the pool lists a thread before it starts it
            raise


class _LookupPool(_DaemonPool):
    """Reports every failure of a lookup as a `gaierror`, the only error after which Twisted's resolver answers.

    Others are an OSError when no file descriptor is free, a UnicodeError for a bad name, and the lack of a thread.
    """

    def callInThreadWithCallback(self, onResult: Any, func: Any, *args: Any, **kw: Any) -> None:
        def finish(has_succeeded: bool, result: object) -> None:
            onResult(has_succeeded, result if has_succeeded else Failure(socket.gaierror(socket.EAI_FAIL, str(result))))

        try:
            super().callInThreadWithCallback(finish, func, *args, **kw)
        except RuntimeError as error:
            finish(False, error)
