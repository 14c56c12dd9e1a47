"""Lets API handlers wait for timers and for changes of the tree, and run tasks that outlive their request."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, TimeoutError
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from znoded.api import errors
from znoded.net.http.turns import WAKE_LANE
from znoded.net.reactor.interface import Reactor
from znoded.net.reactor.scheduler import scheduled, scheduler_of
from znoded.server.hooks import Observers, TreeObserver
from znoded.tree.tree import Tree

log = Logger()

#: How long a request waits, such as for the leader or for a commit, before it fails.
WAIT_TIMEOUT_S = 10.0
#: The interval between retries, and between polls of a condition.
RETRY_S = 0.05


def shielded(work: Coroutine[Any, Any, None]) -> Deferred[None]:
    """Start `work` and return a Deferred for its result. Cancelling the Deferred does not cancel the work."""
    done: Deferred[None] = Deferred()
    Deferred.fromCoroutine(work).chainDeferred(done)
    return done


class Waiting(TreeObserver):
    """Wakes the API requests that are waiting for the tree to change, and tracks the API's background tasks."""

    def __init__(self, tree: Tree, observers: Observers, reactor: Reactor) -> None:
        self._tree = tree
        self._observers = observers
        self._reactor = reactor
        self._is_waking = False
        self._until: dict[Deferred[None], Callable[[], bool]] = {}
        self._gone: dict[bytes, dict[Deferred[None], None]] = {}
        self._tasks: dict[Deferred[Any], None] = {}
        #: Callbacks to run after commands were applied, at most once per reactor iteration.
        self.on_applied: list[Callable[[], None]] = []

    def start(self) -> None:
        """Subscribe to the tree's changes, so that the API requests that wait for a change are woken."""
        self._observers.append(self)

    def stop(self) -> None:
        """Stop observing the tree."""
        if self in self._observers:
            self._observers.remove(self)

    async def sleep(self, time_s: float, lane: str = WAKE_LANE) -> None:
        """Sleep for `time_s` seconds, then queue behind the other work in `lane`, so that wake-ups are spread out."""
        await scheduled(self._reactor, deferLater(self._reactor, time_s), lane)

    async def until(self, condition: Callable[[], bool]) -> None:
        """Wait until `condition()` is true, rechecking as commands are applied. Raises outcome_unknown on timeout."""
        if condition():
            return
        done: Deferred[None] = Deferred()
        self._until[done] = condition
        done.addTimeout(WAIT_TIMEOUT_S, self._reactor)
        try:
            await scheduled(self._reactor, done, WAKE_LANE)
        except TimeoutError:
            raise errors.outcome_unknown() from None
        finally:
            self._until.pop(done, None)

    async def until_any_gone(self, paths: tuple[bytes, ...], timeout_s: float) -> bool:
        """Wait until any of the znodes at `paths` is deleted. Return False on timeout."""
        if any(path not in self._tree.nodes for path in paths):
            return True
        done: Deferred[None] = Deferred()
        for path in paths:
            self._gone.setdefault(path, {})[done] = None
        done.addTimeout(max(timeout_s, 0), self._reactor)
        try:
            await scheduled(self._reactor, done, WAKE_LANE)
        except TimeoutError:
            return False
        finally:
            for path in paths:
                self._leave(path, done)
        return True

    def _leave(self, path: bytes, done: Deferred[None]) -> None:
        waiters = self._gone.get(path, {})
        waiters.pop(done, None)
        if not waiters:
            self._gone.pop(path, None)

    def spawn(self, work: Coroutine[Any, Any, object]) -> Deferred[Any]:
        """Run `work` as a task that outlives its request. The returned Deferred fires with None when the task ends."""
        task: Deferred[Any] = Deferred.fromCoroutine(work)
        self._tasks[task] = None
        task.addBoth(self._on_task_done, task)
        return task

    def _on_task_done(self, result: Any, task: Deferred[Any]) -> None:
        del self._tasks[task]
        if isinstance(result, Failure) and not result.check(CancelledError, errors.ApiError):
            log.failure("internal error in a background task of the API", result)

    async def until_done(self, task: Deferred[Any], timeout_s: float) -> bool:
        """Wait for a background task; return False on timeout. Neither a timeout nor a cancellation stops the task."""
        done: Deferred[None] = Deferred()
        task.addBoth(lambda _result: None if done.called else done.callback(None))
        done.addTimeout(timeout_s, self._reactor)
        try:
            await done
        except TimeoutError:
            return False
        return True

    async def idle(self, timeout_s: float) -> None:
        """Wait until all background tasks have finished, for at most `timeout_s`."""
        deadline_s = self._reactor.seconds() + timeout_s
        while self._tasks and self._reactor.seconds() < deadline_s:
            await self.sleep(RETRY_S)

    def after_replies(self, commands: list[bytes]) -> None:
        if not self._is_waking:
            self._is_waking = True
            self._reactor.callLater(0, scheduler_of(self._reactor).run, self._wake, self)

    def _wake(self) -> None:
        self._is_waking = False
        for done, condition in list(self._until.items()):
            if not done.called and condition() and self._until.pop(done, None) is not None:
                done.callback(None)
        nodes = self._tree.nodes
        for path in [path for path in self._gone if path not in nodes]:
            for done in list(self._gone.get(path, ())):
                if not done.called:
                    done.callback(None)
        for wake in self.on_applied:
            wake()
