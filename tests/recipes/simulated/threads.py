"""Threads on simulated time. They are greenlets, which the events of a `World` resume in a repeatable order."""

import queue
import traceback
from collections import deque
from contextlib import contextmanager
from functools import partial

from greenlet import GreenletExit, getcurrent, greenlet

from tests.methods.simulation.world import MIN_DELAY_S

#: Fails a test that would wait for ever.
MAX_WAIT_S = 200.0
#: So many wake-ups of one thread within a second are a busy loop, as are so many uses of mutexes without a wait.
BUSY_WAKEUPS, BUSY_CALLS = 1500, 20_000


class Hang(BaseException):
    """A wait does not end. It is no Exception, so that the code under test does not swallow it."""


class Scheduler:
    """The test's own greenlet may block like any thread. Time passes, and threads run, only while it does."""

    def __init__(self, world):
        self.world = world
        self.threads = {}
        #: The probability that a thread loses the CPU at a mutex or an event.
        self.preemption = 0.0
        self.atomic_depth = 0
        self.has_ended = False
        self._calls_since_block = 0

    @property
    def current(self):
        """The running Thread; None in the test itself."""
        return self.threads.get(getcurrent())

    def until(self, condition, timeout_s=MAX_WAIT_S):
        """Run the world until the condition holds, and return the seconds that this took."""
        began_s = self.world.now_s
        while not condition():
            if self.world.now_s > began_s + timeout_s:
                raise Hang(f"still waiting after {timeout_s} s")
            self.world.next()
        return self.world.now_s - began_s

    def block(self, signals, timeout_s):
        """Block the caller until one of the signals is notified, or the time is over."""
        if self.has_ended:
            raise GreenletExit
        assert not self.atomic_depth, "blocking with a mutex held is a deadlock under gevent"
        thread, woken, self._calls_since_block = self.current, [], 0

        def wake():
            if not woken:
                woken.append(True)
                if thread:
                    thread.resume()

        for signal in signals:
            signal.waiters.append(wake)
        timer = None if timeout_s is None else self.world.at(max(timeout_s, MIN_DELAY_S), "timeout", wake)
        if thread:
            getcurrent().parent.switch()
        else:
            self.until(lambda: woken)
        if timer:
            timer.call = None
        for signal in signals:
            signal.waiters.remove(wake)

    def sleep(self, seconds):
        self.block((), seconds)

    def preempt(self):
        self._calls_since_block += 1
        if self._calls_since_block > BUSY_CALLS:
            self._calls_since_block = 0
            raise Hang("a thread loops without blocking")
        if self.preemption and not self.atomic_depth and self.current and self.world.odds(self.preemption):
            self.sleep(self.world.chance.choice((0.0, 0.0, 0.001, 0.005, 0.03)))

    @contextmanager
    def atomic(self):
        """No other thread runs during the block."""
        self.atomic_depth += 1
        try:
            yield
        finally:
            self.atomic_depth -= 1

    def end(self):
        """Unwind all threads."""
        self.has_ended, self.preemption = True, 0.0
        for each in list(self.threads):
            each.parent = getcurrent()
            each.throw()


class Thread:
    """A thread of a simulated process. `on_error` gets an exception that ends it."""

    def __init__(self, scheduler, process, call, on_error=None):
        self.process = process
        #: It runs only while this is not paused either.
        self.gate = process
        self.wakeups = 0
        self._counted_s = scheduler.world.now_s
        self._scheduler, self._on_error = scheduler, on_error
        self._ended = Event(scheduler)
        self._value = self._error = None
        self._greenlet = greenlet(partial(self._run, call))
        scheduler.threads[self._greenlet] = self
        self.resume()

    @property
    def is_done(self):
        return self._ended.is_set()

    def resume(self):
        world = self._scheduler.world
        self.wakeups += 1
        if self.wakeups % BUSY_WAKEUPS == 0:
            if world.now_s < self._counted_s + 1:
                world.fault = "busy loop:\n" + "".join(traceback.format_stack(self._greenlet.gr_frame))
            self._counted_s = world.now_s
        world.at_time(world.now_s, self.process.name, self._switch)

    def join(self):
        self._ended.wait()

    def result(self):
        """Wait for its end, and return or raise what it did."""
        self.join()
        if self._error:
            raise self._error
        return self._value

    def _switch(self):
        if self.process.is_paused or self.gate.is_paused:
            (self.gate if self.gate.is_paused else self.process).run(self._switch)
        else:
            self._greenlet.parent = getcurrent()  # a test and its fixtures run in different greenlets
            self._greenlet.switch()

    def _run(self, call):
        try:
            self._value = call()
        except (Exception, SystemExit) as error:
            self._error = error
            if self._on_error and isinstance(error, Exception):
                self._on_error(error)
        finally:
            del self._scheduler.threads[self._greenlet]
            self._ended.set()


class Signal:
    """A `threading.Condition`. It needs no lock, since nothing preempts its users."""

    def __init__(self, scheduler):
        self.scheduler = scheduler
        self.waiters = []

    def notify_all(self):
        for wake in self.waiters:
            wake()

    def wait(self, timeout=None):
        self.scheduler.block((self,), timeout)

    def __enter__(self): ...

    def __exit__(self, *_): ...


class Event(Signal):
    _is_set = False

    def is_set(self):
        return self._is_set

    def set(self):
        self._is_set = True
        self.notify_all()
        self.scheduler.preempt()

    def clear(self):
        self.scheduler.preempt()
        self._is_set = False

    def wait(self, timeout=None):
        if not self._is_set:
            super().wait(timeout)
        return self._is_set


class Lock(Signal):
    """A handler's lock, whose holder may block."""

    _is_held = False

    def acquire(self, blocking=True):
        while self._is_held and blocking:
            self.wait()
        was_free, self._is_held = not self._is_held, True
        return was_free

    def release(self, *_):
        self._is_held = False
        self.notify_all()

    __enter__, __exit__ = acquire, release


class Mutex:
    """Replaces `threading.Lock`. A thread may be preempted before and after it holds one."""

    def __init__(self, scheduler):
        self._scheduler = scheduler
        self._is_held = False

    def __enter__(self):
        self._scheduler.preempt()
        assert not self._is_held, "deadlock"
        self._is_held = True
        self._scheduler.atomic_depth += 1

    def __exit__(self, *_):
        self._is_held = False
        self._scheduler.atomic_depth -= 1
        self._scheduler.preempt()


class Queue(Signal):
    def __init__(self, scheduler):
        super().__init__(scheduler)
        self._items = deque()

    def empty(self):
        return not self._items

    def put(self, item):
        self._items.append(item)
        self.notify_all()

    def get(self, timeout=None):
        world = self.scheduler.world
        ends_s = None if timeout is None else world.now_s + timeout
        while not self._items and (ends_s is None or world.now_s < ends_s):
            self.wait(ends_s and ends_s - world.now_s)
        return self.get_nowait()

    def get_nowait(self):
        if not self._items:
            raise queue.Empty
        return self._items.popleft()

    def task_done(self): ...
