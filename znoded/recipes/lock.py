"""Exclusive and shared locks that give every holder a fencing token."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

from kazoo.exceptions import NoAuthError, NoNodeError

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.forks import Origin
from znoded.library_core.tenure import GRACE_S
from znoded.recipes.attempt import Attempt, LockSpec
from znoded.recipes.clock import SYSTEM_CLOCK, Clock
from znoded.recipes.connection import Connection, check_client, connected
from znoded.recipes.errors import AcquireCancelled, AcquireTimeout, PathUnavailable
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.names import queue

TRY_PATIENCE_S = 10.0

#: The leases of the `with` blocks that this thread, greenlet or task is in.
_entered: ContextVar[tuple[Lease, ...]] = ContextVar("entered", default=())


class FencedLock:
    """An exclusive, fair lock at `path`. It also excludes the locks of Kazoo, Curator and go-zookeeper at that path.

    `client` is a started KazooClient, or "HOST:PORT,...". With a string, each acquire opens its own session, which ends
    with the lease. `identifier` names this contender in `contenders` and in Kazoo's locks.
    `on_standing(lease, standing)` is called when the lease is in jeopardy (no contact), safe again, or lost. `grace_s`
    is how long jeopardy may last. The session timeout also limits that time, unless `survive_outage` is set, in which
    case the holder must pause its work during jeopardy.
    If the lock was not free at once, acquiring it takes `handover_s` longer. That gives the previous holder time to
    stop if its znodes were deleted by hand.

    `with lock as lease` acquires without a timeout, and releases at the end of the block.
    Many threads may share one object. Each acquire queues separately, so the lock is not reentrant.
    """

    _is_shared = _watches_latches = False

    def __init__(
        self,
        client: Any,
        path: str,
        identifier: str = "",
        *,
        grace_s: float = GRACE_S,
        on_standing: OnStanding | None = None,
        clock: Clock | None = None,
        handover_s: float = 0.0,
        survive_outage: bool = False,
    ) -> None:
        self.path = path
        self._client = check_client(client)
        self._spec = LockSpec(
            path,
            identifier.encode(),
            self._is_shared,
            grace_s,
            on_standing,
            clock or SYSTEM_CLOCK,
            handover_s,
            survive_outage,
            self._watches_latches,
        )
        # No mutex guards these, since a fork could copy it locked. Each operation on them is atomic.
        self._attempts: set[Attempt] = set()
        self._is_closed = False
        self._in_blocks: dict[Lease, Origin] = {}

    def __enter__(self) -> Lease:
        lease = self.acquire()
        self._in_blocks[lease] = Origin()
        _entered.set((*_entered.get(), lease))
        return lease

    def __exit__(self, *_: object) -> None:
        entered = _entered.get()
        # Some frameworks end a block in another thread than the one that began it.
        others = [lease for lease, origin in self._in_blocks.copy().items() if not origin.is_inherited]
        for lease in (*reversed(entered), *others):
            if self._in_blocks.pop(lease, None):
                _entered.set(tuple(each for each in entered if each is not lease))
                lease.release()
                return

    def acquire(self, timeout_s: float | None = None) -> Lease:
        """Block until the lock is acquired, and return its lease. The caller must release the lease.

        Raises AcquireTimeout after `timeout_s`, AcquireCancelled after `cancel`, SessionTimeoutUnknown if the server
        does not report the session timeout, and KazooException if the client is closed or lacks permission, or,
        without `timeout_s`, if its chroot still has no parent after ten tries. No failure leaves a znode in the queue.
        Lost connections and sessions are retried, with backoff. With "HOST:PORT", raises ConnectionError if there is no
        first connection within 15 s. A client from before a fork raises ForkError. A refused login is raised with its
        cause, and a path that Curator's LeaderLatch uses raises LatchConflict. With `timeout_s=0` it takes a free lock.
        """
        lease = self._run(timeout_s, waits=True)
        if lease is None:
            raise AcquireTimeout(f"timed out after 0 s waiting for {self.path}")
        return lease

    def try_acquire(self, timeout_s: float = TRY_PATIENCE_S) -> Lease | None:
        """Acquire the lock and return its lease if the lock is free.

        Returns None if it is taken, or if the cluster has not granted it within `timeout_s`. Raises the errors of
        `acquire` that waiting cannot cure.
        """
        return self._run(timeout_s, waits=False)

    def cancel(self) -> None:
        """Make every `acquire` that is now waiting raise AcquireCancelled. Later calls are not affected."""
        for attempt in self._attempts.copy():
            attempt.cancel()

    def close(self) -> None:
        """Make all waiting and future `acquire` calls raise AcquireCancelled. Existing leases remain valid."""
        self._is_closed = True
        self.cancel()

    def contenders(self) -> list[str]:
        """Return the identifiers of the lock's holders and waiters, in queue order. Raises KazooException."""
        with connected(self._client) as client:
            try:
                names = [each.name for each in queue(client.get_children(self.path))]
            except NoNodeError:
                return []
            found = [_identifier_of(client, f"{self.path}/{name}") for name in names]
        return [identifier for identifier in found if identifier is not None]

    def _run(self, timeout_s: float | None, waits: bool) -> Lease | None:
        if self._is_closed:
            raise AcquireCancelled(f"waiting for {self.path} was cancelled")
        connection = Connection(self._client)
        attempt = Attempt(connection, self._spec, timeout_s, waits)
        self._attempts.add(attempt)
        lease = None
        try:
            if self._is_closed:  # `close` may have run before the attempt was registered
                attempt.cancel()
            lease = attempt.run()
            return lease
        except (AcquireTimeout, ConnectionError) as error:
            if waits or connection.refusal:
                raise
            if isinstance(error.__cause__, PathUnavailable):
                raise error.__cause__ from None
            return None
        finally:
            self._attempts.discard(attempt)
            if lease is None:
                connection.close(waits=not attempt.is_unanswered)


def _identifier_of(client: KazooLike, node: str) -> str | None:
    """Return the identifier of the contender `node`; None if it is gone or persistent."""
    try:
        data, stat = client.get(node)
    except NoNodeError:
        return None
    except NoAuthError:  # a nested lock may have an ACL of its own
        if (found := client.exists_async(node).get()) and found.ephemeralOwner:
            raise
        return None
    return (data or b"").decode(errors="replace") if stat.ephemeralOwner else None


class FencedWriteLock(FencedLock):
    """The write side of a read-write lock: a FencedLock, which excludes FencedReadLocks at the same path."""


class FencedReadLock(FencedLock):
    """The read side of a read-write lock. Any number of readers may hold it together, and they exclude writers.

    A reader queues behind a waiting writer, so writers do not starve. Concurrent readers have different tokens, and
    every later writer has a greater token.
    """

    _is_shared = True
