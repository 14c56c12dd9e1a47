"""Client processes on a fake clock. Each runs the real adapter for asyncio or Twisted, apart from its sockets."""

from __future__ import annotations

import asyncio
import contextvars
from functools import partial

from twisted.internet import defer

from znoded.client.asyncio_io import AsyncioIo
from znoded.client.twisted_io import TwistedIo

#: `plain` is Twisted behind an HTTP proxy that refuses to multiplex.
LOOPS = ("asyncio", "twisted", "plain")
CANCELLED = (asyncio.CancelledError, defer.CancelledError)
#: What the clock of a process shows at the start. It is not 0, so that a time cannot pass for a duration.
UPTIME_S = 4096.0


class Timer:
    """A scheduled call, as both asyncio and Twisted use one."""

    def __init__(self, call, process=None):
        self.call, self.process = call, process

    def cancel(self):
        self.call = None

    def active(self):
        return self.call is not None


class Task:
    """A coroutine that a test has started. `outcome` is its result or its exception."""

    def __init__(self, process, work):
        self.is_done, self.outcome = False, None
        process.enter(lambda: setattr(self, "_cancel", process.io.spawn(self._run(work))))
        self._process, self._work = process, work

    async def _run(self, work):
        try:
            self.outcome = await work
        except (Exception, *CANCELLED) as error:
            self.outcome = error
        self.is_done = True

    def cancel(self):
        self._process.enter(self._cancel)

    def result(self):
        assert self.is_done, f"{self._work} has not ended"
        if isinstance(self.outcome, BaseException):
            raise self.outcome
        return self.outcome


class Process:
    """An event loop that can be paused. It is the reactor of its `TwistedIo`."""

    def __init__(self, world, loop):
        self.world = world
        #: The tasks that have not ended, each with the function that cancels it.
        self.tasks = {}
        self.paused_until_s = 0.0
        self._loop = _AsyncioLoop(self) if loop == "asyncio" else None
        self.io = io = AsyncioIo() if self._loop else _TrackedTwistedIo(self)
        io.now_s, io.connect, self.signal = lambda: UPTIME_S + world.now_s, partial(world.connect, self), io.signal
        io.in_thread = self._in_thread
        self.multiplexes = loop != "plain"

    async def _in_thread(self, call):
        await self.io.sleep(0.001)
        return call()

    def callLater(self, delay_s, call, *arguments):
        return self.world.after(delay_s, partial(call, *arguments), self)

    def pause(self, time_s):
        self.paused_until_s = max(self.paused_until_s, self.world.now_s + time_s)

    def enter(self, call):
        """Call it with this process's loop as the running one."""
        before = asyncio._get_running_loop()
        asyncio._set_running_loop(self._loop)
        try:
            call()
        finally:
            asyncio._set_running_loop(before)


class _TrackedTwistedIo(TwistedIo):
    def __init__(self, process):
        super().__init__(process)
        self.process = process

    def spawn(self, work):
        async def tracked():
            try:
                await work
            except defer.CancelledError:
                raise
            except Exception as error:
                self.process.world.errors.append(error)
            finally:
                del self.process.tasks[work]

        self.process.tasks[work] = lambda: cancel()
        cancel = super().spawn(tracked())
        return cancel


class _AsyncioLoop(asyncio.AbstractEventLoop):
    """What tasks, events and timeouts need of a loop."""

    def __init__(self, process):
        self.process = process

    def time(self):
        return self.process.world.now_s

    def call_later(self, delay, callback, *arguments, context=None):
        context = contextvars.copy_context() if context is None else context
        return self.process.callLater(max(delay, 0), context.run, callback, *arguments)

    def call_at(self, when, callback, *arguments, context=None):
        return self.call_later(when - self.time(), callback, *arguments, context=context)

    def call_soon(self, callback, *arguments, context=None):
        return self.call_later(0, callback, *arguments, context=context)

    def create_future(self):
        return asyncio.Future(loop=self)

    def create_task(self, work):
        def ended(task):
            del self.process.tasks[work]
            if not task.cancelled() and task.exception():
                self.process.world.errors.append(task.exception())

        task = asyncio.Task(work, loop=self)
        self.process.tasks[work] = task.cancel
        task.add_done_callback(ended)
        return task

    def get_debug(self):
        return False

    def call_exception_handler(self, context):
        self.process.world.errors.append(AssertionError(context))
