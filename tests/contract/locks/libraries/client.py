"""`znoded.client`, in an asyncio loop and in a Twisted reactor that run on threads of their own."""

import asyncio
from contextlib import aclosing
from functools import partial

from twisted.internet.defer import Deferred
from twisted.internet.epollreactor import EPollReactor

from tests.contract.locks.libraries.base import (
    ADDRESS,
    CONFIG,
    IDENTIFIER,
    LONG_S,
    PORT,
    READ_LOCK,
    SHARDS,
    STOPS,
    Lost,
)
from tests.contract.locks.libraries.tasks import LINGER_POLL_S, PythonLibrary, TaskLog
from tests.support.waiting import InThread, wait_until
from znoded.client import ApiError, LockLost
from znoded.client.asyncio_io import asyncio_client
from znoded.client.twisted_io import twisted_client

IMPATIENCE_S = 1.0


class Coroutine:
    """As `InThread`, for a coroutine in the loop of an `Asyncio` library."""

    def __init__(self, library, work):
        self.is_done, self._result, self._error, self._soon = False, None, None, library.soon

        async def run():
            try:
                self._result = await work
            except BaseException as error:
                self._error = error
            self.is_done = True

        library.soon(lambda: setattr(self, "_task", library.spawn(run())))

    def cancel(self):
        self._soon(self._soon, lambda: self._task.cancel())  # a turn later, when the task has begun

    def result(self):
        wait_until(lambda: self.is_done, "the call has not returned")
        if self._error:
            raise self._error
        return self._result


class Asyncio(PythonLibrary):
    uses_api = True
    marker = b"/v1/lock/"

    def make_loop(self):
        loop = asyncio.new_event_loop()
        stop = asyncio.Event()
        self.soon, self.spawn, self.stop_loop = loop.call_soon_threadsafe, loop.create_task, stop.set
        self.client = asyncio_client(self.hosts, patience_s=LONG_S)

        def run():
            with asyncio.Runner(loop_factory=lambda: loop) as runner:
                runner.run(stop.wait())

        return run

    def open(self):
        self.heard, self.observed, self.calls = [], [], []
        self.loop = InThread(self.make_loop())

    def begin(self, work):
        self.calls.append(call := Coroutine(self, work))
        return call

    def contend(self):
        self.session = self.begin(self.client.session(1000 * self.options.timeout_s, **self.outage_options)).result()
        if self.options.is_impatient:
            self.client.patience_s = IMPATIENCE_S

    async def _acquire(self, timeout_s):
        self.held = await self.client.lock(
            self.session,
            self.path,
            timeout_s=timeout_s,
            value=IDENTIFIER.encode(),
            shared=self.recipe == READ_LOCK,
            on_standing=lambda _, standing: self.heard.append(standing),
        )
        self.token = self.held.token

    def acquire(self, timeout_s=None):
        self.call = self.begin(self._acquire(timeout_s))
        return self.call

    def release(self):
        self.call = self.begin(self.held.release())
        return self.call

    def cancel(self):
        self.call.cancel()

    def standing(self):
        return self.held.standing

    def commit(self, path):
        try:
            committed = self.begin(self.held.guard(self.client.txn().create(path)).commit()).result()
        except (ApiError, LockLost) as error:
            if isinstance(error, LockLost) or error.code == "session_expired":
                raise Lost from error
            raise
        if not committed.succeeded:
            raise Lost

    def leader(self):
        async def first():
            async with aclosing(self.client.observe(self.path)) as leaders:
                return _pair(await anext(leaders))

        return self.begin(first()).result()

    def observe(self):
        async def note_all():
            async for leader in self.client.observe(self.path, timeout_s=None):
                self.observed.append(_pair(leader))

        return self.begin(note_all())

    def _start(self, make):
        async def start():
            return await make().start()

        return self.begin(start()).result()

    def follow(self, timeout_s):
        options = {"cache_file": self.options.cache_file, "timeout_s": timeout_s}
        if self.recipe == CONFIG:
            return self._start(lambda: self.client.cached_config(self.path, jitter_s=0, **options))
        return self._start(lambda: self.client.discover(self.path, **options))

    def register(self, timeout_s):
        options = {"timeout_s": timeout_s, "session_timeout_ms": 1000 * self.options.timeout_s}
        return self._start(lambda: self.client.register(self.path, ADDRESS, PORT, **options))

    def serve(self, timeout_s, shard_count, failures):
        self.task_log = TaskLog(failures)
        task = partial(self._task, self.task_log)
        options = {"identifier": IDENTIFIER, "timeout_s": timeout_s, **self.outage_options}
        options["session_timeout_ms"] = 1000 * self.options.timeout_s
        if self.recipe == SHARDS:
            self.worker = self._start(lambda: self.client.shards(self.path, shard_count, task, **options))
        else:
            self.worker = self._start(lambda: self.client.lead(self.path, partial(task, 0), **options))

    async def _task(self, task_log, shard, held):
        with task_log.call(shard, held) as call:
            try:
                await self.client.io.signal().wait()
            finally:
                call.phase = STOPS
                while self.lingers:
                    await self.client.io.sleep(LINGER_POLL_S)

    def stop(self, started):
        self.finish(started.close())

    def finish(self, outcome):
        self.begin(outcome).result()

    def close(self):
        for call in self.calls:
            call.cancel()
        self.client.patience_s = IMPATIENCE_S
        try:
            Coroutine(self, self.client.__aexit__()).result()
        finally:
            self.soon(self.stop_loop)
            self.loop.result()


class Twisted(Asyncio):
    def make_loop(self):
        reactor = EPollReactor()
        reactor._registerAsIOThread = False
        self.soon, self.spawn, self.stop_loop = reactor.callFromThread, Deferred.fromCoroutine, reactor.stop
        self.client = twisted_client(reactor, self.hosts, patience_s=LONG_S)
        return lambda: reactor.run(installSignalHandlers=False)


def _pair(leader):
    return None if leader.epoch is None else (leader.value.decode(), leader.epoch)
