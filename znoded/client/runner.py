"""The start and the close of a leader or a shard worker, which run the application's tasks in the background."""

from __future__ import annotations

import logging
import math
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import TYPE_CHECKING, NamedTuple, Self

from znoded.client.errors import ApiError, Unavailable
from znoded.client.follower import is_outage, wait_for
from znoded.client.gate import Gate
from znoded.client.io import Signal
from znoded.client.locks import Held, OnStanding
from znoded.client.sessions import Session
from znoded.client.txn import Acl
from znoded.library_core.config_cache import check_seconds
from znoded.library_core.following import ABORT_TIMEOUT_S, is_transient
from znoded.library_core.forks import Origin
from znoded.library_core.leading import STOP_S, Failures, check_identifier, identifier_or_default
from znoded.library_core.lock_rules import ANSWER_S
from znoded.library_core.shard_set import ShardsMismatch

if TYPE_CHECKING:
    from znoded.client.client import Client

log = logging.getLogger("znoded.client")


def is_cancellation(error: BaseException) -> bool:
    """Return whether `error` is asyncio's or Twisted's CancelledError."""
    return type(error).__name__ == "CancelledError"


async def until_cancelled(work: Awaitable[object]) -> None:
    """Await `work`, and return if the end of the event loop cancels all tasks, so that the locks are still released."""
    try:
        await work
    except BaseException as error:
        if not is_cancellation(error):
            raise


class Options(NamedTuple):
    """The options of `Client.lead` and `Client.shards`."""

    identifier: str
    on_standing: OnStanding | None
    timeout_s: float
    open_session: Callable[[], Awaitable[Session]]
    acl: Acl | None


class Run:
    """The session and the errors that a leader's or worker's loops share, from one `start` until they have ended."""

    def __init__(self, client: Client, path: str, options: Options) -> None:
        self.io = client.io
        self.origin = Origin()
        self.failures = Failures(path, log)
        #: What `start` raises.
        self.refusal: Exception | None = None
        #: What has ended the run, and `wait` raises.
        self.mismatch: ShardsMismatch | None = None
        #: Makes the recipe end its work.
        self.on_stop: Callable[[], object] = lambda: None
        self.answered, self.stopping, self.ended = self.io.signal(), self.io.signal(), self.io.signal()
        self.is_answered = False
        self._stopped_s = math.inf
        self._client = client
        self._options = options
        self._value = identifier_or_default(options.identifier).encode()
        self._session: Session | None = None
        self._opening = Gate(self.io, 1)
        self._in_use: dict[Signal, None] = {}

    @property
    def is_stopping(self) -> bool:
        return self._stopped_s < math.inf or self.origin.is_inherited

    async def acquire(self, lock: str, timeout_s: float | None) -> Held:
        """Acquire a lock in the shared session, which is replaced first if it is lost."""
        await self._opening.enter()
        try:
            if self._session is None or self._session.is_lost:
                self._session = await self._options.open_session()
            session, options = self._session, self._options
        finally:
            self._opening.leave()
        try:
            return await self._client.lock(
                session, lock, timeout_s=timeout_s, value=self._value, acl=options.acl, on_standing=options.on_standing
            )
        except ApiError as error:
            if error.code == "session_expired" and not session.is_lost:  # the other locks need not wait to learn it
                await session.close()
            raise

    def succeeded(self) -> None:
        """Note that the cluster has admitted the recipe."""
        self.failures.clear()
        self.answer()

    def failed(self, error: Exception) -> None:
        """Note why a step has failed. Another set of shards ends the run, and all else is tried again."""
        if isinstance(error, ShardsMismatch):
            if self.is_answered and not self.mismatch:
                log.error("this worker stops: %s", error)
            self.refusal = self.mismatch = error
            self.stop()
        elif self.is_answered or is_outage(error) or is_transient(error):
            self.failures.note(error)
        else:
            self.refusal = error
            self.answer()

    def answer(self) -> None:
        """End the wait of `start`."""
        self.is_answered = True
        self.answered.set()

    def stop(self) -> None:
        if not self.is_stopping:
            self._stopped_s = self.io.now_s()
            self.on_stop()
            self.stopping.set()
            self.answer()

    async def close(self) -> None:
        """Stop, and wait until the tasks have ended, or one that still runs has been logged."""
        self.stop()
        await wait_for(self.io, self.ended, max(self._stopped_s + STOP_S + ANSWER_S - self.io.now_s(), 0))

    @contextmanager
    def using_session(self) -> Iterator[None]:
        """Keep the session open during the block, since its close would free the locks."""
        self._in_use[done := self.io.signal()] = None
        try:
            yield
        finally:
            del self._in_use[done]
            done.set()

    async def end(self) -> None:
        """Close the session, once no task runs."""
        self.stop()
        while self._in_use:
            await next(iter(self._in_use)).wait()
        if self._session is not None:
            await self._session.close()
        self.ended.set()


class Runner(ABC):
    """A recipe that runs tasks from `start` until `close`, which `async with` calls."""

    def __init__(self, client: Client, path: str, options: Options) -> None:
        check_identifier(options.identifier)
        check_seconds("timeout_s", options.timeout_s)
        self.path = path
        self._client = client
        self._options = options
        self._run: Run | None = None

    @property
    def error(self) -> Exception | None:
        """Why the latest step with the cluster has failed, such as an ACL; else None. It is never a task's error."""
        return (self._run.mismatch or self._run.failures.error) if self._run else None

    async def start(self) -> Self:
        """Begin in the background. In an outage, return after `timeout_s`, and go on trying.

        Raises what waiting cannot cure: ApiError for a refused login or an ACL, HandshakeRefused and ShardsMismatch.
        """
        if self._run is not None and not self._run.is_stopping:
            return self
        io, timeout_s = self._client.io, self._options.timeout_s
        self._run = run = Run(self._client, self.path, self._options)
        io.spawn(self._work_and_end(run, self._prepare(run)))
        try:
            await wait_for(io, run.answered, timeout_s)
            if not run.is_answered:  # after a pause, the answer may come in the same turn as the timeout
                run.failures.note(run.failures.error or Unavailable(f"no answer within {timeout_s:g} s"))
                run.answer()
            elif run.refusal:
                raise run.refusal
        except BaseException as error:
            run.stop()
            await wait_for(io, run.ended, ANSWER_S if error is run.refusal else ABORT_TIMEOUT_S)
            raise
        return self

    async def wait(self, timeout_s: float | None = None) -> bool:
        """Wait until it is closed. Return False on timeout. Raises ShardsMismatch if that has ended it."""
        if (run := self._run) is None or run.origin.is_inherited:
            return True
        if timeout_s is None or timeout_s == math.inf:
            await run.stopping.wait()
        elif not await wait_for(run.io, run.stopping, max(timeout_s, 0)):
            return False
        await run.close()
        if run.mismatch:
            raise run.mismatch
        return True

    async def close(self) -> None:
        """Cancel the tasks, and wait about 10 s at most. Each lock is released when its task has ended."""
        if self._run is not None and not self._run.origin.is_inherited:
            await self._run.close()

    async def __aenter__(self) -> Self:
        return await self.start()

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    @abstractmethod
    def _prepare(self, run: Run) -> Callable[[], Awaitable[None]]:
        """Set `run.on_stop`, and return the function that works until then."""

    async def _work_and_end(self, run: Run, work: Callable[[], Awaitable[None]]) -> None:
        """Run in the background. That keeps this object alive, to which its client has only a weak reference."""
        await until_cancelled(work())
        await run.end()
