"""Runs a task whenever one lock is held. A leader has one such loop, and a worker has one for each of its shards."""

from __future__ import annotations

import inspect
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress

from znoded.client.errors import ApiError, LockLost, Unavailable
from znoded.client.follower import wait_for
from znoded.client.io import Signal
from znoded.client.locks import Held
from znoded.client.runner import Run, is_cancellation
from znoded.library_core.leading import PAUSE_S, STOP_S, TaskLog
from znoded.library_core.tenure import Standing

log = logging.getLogger("znoded.client")


class Candidate:
    """Acquires the lock at `path`, runs `task(held)`, releases the lock, and queues again, until `stop` is called.

    `check` is awaited after each acquire, and may raise to give the lock up before the task begins.
    """

    def __init__(
        self,
        run: Run,
        path: str,
        task: Callable[[Held], Awaitable[object]],
        check: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        #: The lock of the running task.
        self.lease: Held | None = None
        self._run = run
        self._io = run.io
        self._path = path
        self._task = task
        self._check = check
        self._log = TaskLog(path, log)
        self._held: Held | None = None
        self._failure: BaseException | None = None
        self._is_stopping = self._is_cancelling = self._tries_first = False
        #: Ends the current term or pause.
        self._interrupt = self._io.signal()

    async def loop(self, tries_first: bool = False) -> None:
        """Return once `stop` is called and the lock is released.

        With `tries_first`, and after a failure, a try that does not wait shows whether the cluster admits it.
        """
        self._tries_first = tries_first
        while not self._is_stopping:
            with self._run.using_session():
                await self._term()
            self._interrupt = self._io.signal()
            if not self._is_stopping:
                await wait_for(self._io, self._interrupt, PAUSE_S)

    def stop(self) -> None:
        """Leave the queue, or cancel the task."""
        self._is_stopping = True
        self._interrupt.set()

    async def _term(self) -> None:
        """Campaign and lead in a task of its own, so that no cancellation can reach the release."""
        io, done = self._io, self._io.signal()
        self._interrupt, self._is_cancelling = io.signal(), False
        cancel = io.spawn(self._campaign_and_lead(done))
        await self._interrupt.wait()
        await io.sleep(0)  # only a task that has begun, and is not the one that runs, can be cancelled
        self._is_cancelling = True
        cancel()
        if not await wait_for(io, done, STOP_S):
            self._log.has_not_stopped()
            await done.wait()
        held, failure, self._held, self._failure = self._held, self._failure, None, None
        if failure is not None:  # logged here, since the end of the event loop cancels the task too
            self._log.failed(failure, io.now_s())
        if held is not None:
            with suppress(ApiError, Unavailable):  # it goes on in the background
                await held.release()

    async def _campaign_and_lead(self, done: Signal) -> None:
        interrupt = self._interrupt
        try:
            self._held = held = await self._acquire()
            self._io.spawn(_set_at_end(held, interrupt))
            if self._check:
                await self._check()
            self._tries_first = False
            self._run.succeeded()
            if await held.wait_until_safe() and not self._is_stopping:
                with self._run.using_session():  # the end of the event loop cancels `_term` before the task has ended
                    await self._lead(held)
        except Exception as error:
            if not self._is_cancelling:  # on Twisted, a cancellation is an Exception
                self._tries_first = True
                self._run.failed(error)
        finally:
            done.set()
            interrupt.set()

    async def _acquire(self) -> Held:
        if self._tries_first:
            try:
                return await self._run.acquire(self._path, 0)
            except ApiError as error:
                if error.code != "lock_timeout":
                    raise
            self._run.succeeded()
        return await self._run.acquire(self._path, None)

    async def _lead(self, held: Held) -> None:
        self.lease = held
        try:
            if not inspect.isawaitable(work := self._task(held)):
                raise TypeError("the task runs on the event loop, so it must be async; for threads, use znoded.recipes")
            await work
        except (KeyboardInterrupt, SystemExit, GeneratorExit):
            raise
        except BaseException as error:
            is_cancelled = self._is_cancelling and is_cancellation(error)
            if not (is_cancelled or (isinstance(error, LockLost) and held.standing is Standing.LOST)):
                self._failure = error
        finally:
            self.lease = None


async def _set_at_end(held: Held, signal: Signal) -> None:
    await held._wait_while(Standing.SAFE, Standing.JEOPARDY)
    signal.set()
