"""Locks whose holders get a fencing token, and that cannot be held without one."""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any

from kazoo.exceptions import NoNodeError

from znoded.common.forks import Origin
from znoded.common.kazoo_types import KazooLike
from znoded.common.tenure import GRACE_S
from znoded.recipes.attempt import Attempt, Wanted
from znoded.recipes.clock import SYSTEM_CLOCK, Clock
from znoded.recipes.connection import Connection, check_client, connected
from znoded.recipes.errors import AcquireCancelled
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.names import queue

TRY_PATIENCE_S = 10.0

#: The leases of the `with` blocks that this thread, greenlet or task is in.
_entered: ContextVar[tuple[Lease, ...]] = ContextVar("entered", default=())


class FencedLock:
    """An exclusive, fair lock at `path`; it excludes Kazoo's locks and Curator's InterProcessMutex there as well.

    `client` is a started KazooClient, or "HOST:PORT,...": then each acquire has a session of its own, which ends with
    its lease. `identifier` is what `contenders` and Kazoo's locks show of this one.
    `on_standing(lease, standing)` is told of jeopardy, safe again, and lost. `grace_s` is how long jeopardy may last.
    The session timeout bounds it, unless `survive_outage` is set: such a holder must pause in jeopardy.
    `curator_read_write` also excludes Curator's InterProcessReadWriteLock, at the cost of a third znode. An acquire
    that had to wait waits `handover_s` longer, so that a holder whose znodes were deleted by hand can stop.

    `with lock as lease` acquires without a timeout, and releases at the end of the block.
    One object may be acquired by many threads; each acquire queues for itself, so the lock is not reentrant.
    """

    _is_shared = False

    def __init__(
        self,
        client: Any,
        path: str,
        identifier: str = "",
        *,
        grace_s: float = GRACE_S,
        on_standing: OnStanding | None = None,
        clock: Clock | None = None,
        curator_read_write: bool = False,
        handover_s: float = 0.0,
        survive_outage: bool = False,
    ) -> None:
        check_client(client)
        self.path = path
        self._client: KazooLike | str = client
        self._wanted = Wanted(
            path,
            identifier.encode(),
            self._is_shared,
            grace_s,
            on_standing,
            clock or SYSTEM_CLOCK,
            curator_read_write,
            handover_s,
            survive_outage,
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
        """Wait for the lock: its lease, which has the token and is to be released.

        Raises AcquireTimeout after `timeout_s`, AcquireCancelled after `cancel`, SessionTimeoutUnknown if the server
        does not tell its limits, and KazooException if the client is closed or its rights do not suffice; in each case
        nothing stays in the queue. Lost connections and sessions are waited out. With "HOST:PORT", it raises
        ConnectionError if there is no first connection within 15 s. A client from before a fork raises ForkError.
        """
        lease = self._run(timeout_s, waits=True)
        assert lease is not None, "an attempt that waits has the lock or raises"
        return lease

    def try_acquire(self, timeout_s: float = TRY_PATIENCE_S) -> Lease | None:
        """The lease if the lock is free, else None.

        Raises AcquireTimeout if that is not known after `timeout_s`, and otherwise as `acquire`.
        """
        return self._run(timeout_s, waits=False)

    def cancel(self) -> None:
        """End every `acquire` that waits, with AcquireCancelled; one that has yet to begin is not among them."""
        for attempt in self._attempts.copy():
            attempt.cancel()

    def close(self) -> None:
        """Have every `acquire`, whether it waits or is yet to come, raise AcquireCancelled. Leases stay."""
        self._is_closed = True
        self.cancel()

    def contenders(self) -> list[str]:
        """The identifiers of all that hold the lock or wait for it, in order. Raises KazooException."""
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
        attempt = Attempt(connection, self._wanted, timeout_s, waits)
        self._attempts.add(attempt)
        lease = None
        try:
            if self._is_closed:  # meanwhile
                attempt.cancel()
            lease = attempt.run()
            return lease
        finally:
            self._attempts.discard(attempt)
            if lease is None:
                connection.close()


def _identifier_of(client: KazooLike, node: str) -> str | None:
    try:
        data, _ = client.get(node)
    except NoNodeError:
        return None
    return (data or b"").decode(errors="replace")


class FencedWriteLock(FencedLock):
    """The exclusive side of a lock that a FencedReadLock at the same path shares; it is a FencedLock."""


class FencedReadLock(FencedLock):
    """The shared side: any number of readers hold it together, and nobody whom a FencedLock excludes.

    A reader queues behind a writer that waits, which is not starved so. The tokens of readers that hold the lock
    together differ; that of every writer behind them is greater.
    """

    _is_shared = True
