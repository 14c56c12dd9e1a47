"""The start and the close of a recipe that runs the application's tasks in the background."""

from __future__ import annotations

import logging
import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Self

from kazoo.exceptions import SessionExpiredError

from znoded.library_core.config_cache import check_seconds
from znoded.library_core.following import ABORT_TIMEOUT_S, ConfigUnavailable, is_refusal, is_transient
from znoded.library_core.leading import STOP_S, Failures, check_identifier
from znoded.library_core.lock_rules import ANSWER_S
from znoded.library_core.shard_set import ShardsMismatch
from znoded.recipes.clock import SYSTEM_CLOCK, Event
from znoded.recipes.connection import Connection, check_client
from znoded.recipes.errors import SessionTimeoutUnknown

#: Errors that say nothing about the next try. A client that has yet to connect raises a SessionExpiredError too.
_OUTAGES = ConfigUnavailable, SessionExpiredError, SessionTimeoutUnknown

log = logging.getLogger("znoded.recipes")
#: The run whose task this thread or greenlet is in.
_current: ContextVar[Run | None] = ContextVar("current", default=None)


class Run:
    """The client and the errors that a leader's or worker's threads share, from one `start` until they have ended."""

    def __init__(self, connection: Connection, path: str) -> None:
        self.connection = connection
        self.client = connection.client
        self.failures = Failures(path, log)
        #: What `start` raises.
        self.refusal: Exception | None = None
        #: What has ended the run, and `wait` raises.
        self.mismatch: ShardsMismatch | None = None
        #: Makes the recipe's thread end its work. It must not block.
        self.on_stop: Callable[[], object] = lambda: None
        self._stopped_s = math.inf
        self.answered: Event = self.client.handler.event_object()
        self.stopping: Event = self.client.handler.event_object()
        self.ended: Event = self.client.handler.event_object()

    @property
    def is_inherited(self) -> bool:
        return self.connection.origin.is_inherited

    def succeeded(self) -> None:
        """Note that the cluster has admitted the recipe."""
        self.failures.clear()
        self.answered.set()

    def failed(self, error: Exception) -> None:
        """Note why a step has failed. Another set of shards ends the run, and all else is tried again."""
        if isinstance(error, ShardsMismatch):
            if self.answered.is_set() and not self.mismatch:
                log.error("this worker stops: %s", error)
            self.refusal = self.mismatch = error
            self.stop()
        elif self.answered.is_set() or is_transient(error) or (isinstance(error, _OUTAGES) and not is_refusal(error)):
            self.failures.note(error)
        else:
            self.refusal = error
            self.answered.set()

    def stop(self) -> None:
        self._stopped_s = min(self._stopped_s, SYSTEM_CLOCK.now_s())
        self.on_stop()
        self.stopping.set()
        self.answered.set()

    def close(self) -> None:
        """Stop, and wait until the threads have ended, or a task that still runs has been logged."""
        self.stop()
        if _current.get() is not self:
            self.ended.wait(max(self._stopped_s + STOP_S + ANSWER_S - SYSTEM_CLOCK.now_s(), 0))

    @contextmanager
    def in_task(self) -> Iterator[None]:
        """Mark the block as the application's task, in which a close cannot wait for the task's end."""
        outer = _current.set(self)
        try:
            yield
        finally:
            _current.reset(outer)


class Runner(ABC):
    """A recipe that runs tasks from `start` until `close`, which a `with` block calls."""

    def __init__(self, client: Any, path: str, identifier: str, timeout_s: float) -> None:
        check_identifier(identifier)
        check_seconds("timeout_s", timeout_s)
        self.path = path
        self._client = check_client(client)
        self._identifier = identifier
        self._timeout_s = timeout_s
        self._run: Run | None = None

    @property
    def error(self) -> Exception | None:
        """Why the latest step with the cluster has failed, such as an ACL; else None. It is never a task's error."""
        return (self._run.mismatch or self._run.failures.error) if self._run else None

    def start(self) -> Self:
        """Begin in the background. In an outage, return after `timeout_s`, and go on trying.

        Raises what waiting cannot cure: Kazoo's error for a refused login or an ACL, ConnectionError for a failed TLS
        handshake, LatchConflict and ShardsMismatch.
        """
        if self._run is not None and not (self._run.is_inherited or self._run.stopping.is_set()):
            return self
        self._run = run = Run(Connection(self._client), self.path)
        try:
            run.client.handler.spawn(self._work_and_end, run, self._prepare(run))
            if not run.answered.wait(self._timeout_s):
                run.failures.note(run.failures.error or TimeoutError(f"no answer within {self._timeout_s:g} s"))
                run.answered.set()
            elif run.refusal:
                raise run.refusal
        except BaseException as error:
            run.stop()
            run.ended.wait(ANSWER_S if error is run.refusal else ABORT_TIMEOUT_S)
            raise
        return self

    def wait(self, timeout_s: float | None = None) -> bool:
        """Block until it is closed. Return False on timeout. Raises ShardsMismatch if that has ended it."""
        if (run := self._run) is None or run.is_inherited:
            return True
        SYSTEM_CLOCK.wait(run.stopping, timeout_s)
        if not run.stopping.is_set():
            return False
        run.close()
        if run.mismatch:
            raise run.mismatch
        return True

    def close(self) -> None:
        """Tell the tasks to stop, and wait about 10 s at most. Each lock is released when its task has ended."""
        if self._run is not None and not self._run.is_inherited:
            self._run.close()

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        self.close()

    @abstractmethod
    def _prepare(self, run: Run) -> Callable[[], None]:
        """Set `run.on_stop`, and return the function that works until then, and returns when no task runs."""

    def _work_and_end(self, run: Run, work: Callable[[], None]) -> None:
        work()
        run.connection.close()
        run.ended.set()
