"""Runs a task whenever one lock is held. A leader has one such loop, and a worker has one for each of its shards."""

from __future__ import annotations

import inspect
import logging
import time
from collections.abc import Callable

from kazoo.exceptions import ConnectionLoss

from znoded.library_core.leading import PAUSE_S, STOP_S, TaskLog, check_task
from znoded.library_core.tenure import Standing
from znoded.recipes.clock import Event
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Reply
from znoded.recipes.errors import LeaseLost
from znoded.recipes.follower import POLL_S
from znoded.recipes.lease import Lease
from znoded.recipes.lock import FencedLock
from znoded.recipes.runner import Run

log = logging.getLogger("znoded.recipes")


def check_thread_task(task: Callable[..., object], *parameters: str) -> None:
    """Raise TypeError unless `task` is a plain function with these parameters."""
    check_task(task, *parameters)
    if inspect.iscoroutinefunction(task):
        raise TypeError("the task runs on a thread, so it cannot be async; for asyncio, use znoded.client")


class Candidate:
    """Acquires `lock`, runs `task(lease, stop)`, releases the lock, and queues again, until `stop` is called.

    `check` is called with each new lease, and may raise to give it up before the task begins.
    """

    def __init__(
        self,
        run: Run,
        lock: FencedLock,
        task: Callable[[Lease, Event], object],
        check: Callable[[Lease], object] | None = None,
    ) -> None:
        #: The lease of the running task.
        self.lease: Lease | None = None
        self._run = run
        self._lock = lock
        self._task = task
        self._check = check
        self._log = TaskLog(lock.path, log)
        self._stopping: Event = run.client.handler.event_object()
        self._stop_task: Event | None = None

    def loop(self, tries_first: bool = False) -> None:
        """Block until `stop` is called and the lock is released.

        With `tries_first`, and after a failure, a try that does not wait shows whether the cluster admits it.
        """
        while not (self._stopping.is_set() or self._run.is_inherited):
            try:
                with self._acquire(tries_first) as lease:
                    if self._check:
                        self._check(lease)
                    self._run.succeeded()
                    self._lead(lease)
                tries_first = False
            except LeaseLost:
                pass
            except Exception as error:
                tries_first = True
                if not (self._stopping.is_set() or self._run.is_inherited):
                    self._run.failed(error)
            self._stopping.wait(PAUSE_S)

    def stop(self) -> None:
        """Leave the queue, or tell the task to stop. It does not block."""
        self._stopping.set()
        self._lock.close()
        if stop := self._stop_task:
            self._tell(stop)

    def _acquire(self, tries_first: bool) -> Lease:
        if tries_first:
            if lease := self._lock.try_acquire(0):
                return lease
            if not self._run.client.connected:
                raise ConnectionLoss("no answer from the cluster")
            self._run.succeeded()
        return self._lock.acquire()

    def _lead(self, lease: Lease) -> None:
        while lease.standing is Standing.JEOPARDY and not self._stopping.is_set():
            lease.wait_until_safe(POLL_S)
        self._stop_task = stop = self._run.client.handler.event_object()
        lease._at_end(lambda: self._tell(stop))
        try:
            if not (self._stopping.is_set() or stop.is_set()):
                self.lease = lease
                with self._run.in_task():
                    self._task(lease, stop)
        except BaseException as error:  # also SystemExit and gevent's Timeout, which would only end this thread
            if not (isinstance(error, LeaseLost) and stop.is_set()):
                self._log.failed(error, time.monotonic())
        finally:
            self.lease = self._stop_task = None

    def _tell(self, stop: Event) -> None:
        """Tell a running task to stop, and log it if it has not ended in time."""

        def look(_timer: Reply) -> None:
            if self._stop_task is stop:
                self._log.has_not_stopped()

        if self._stop_task is stop and not stop.is_set():
            stop.set()
            per_client(self._run.client, Dispatcher).after(STOP_S).then(look)
