"""An election whose leaders have an epoch: the fencing token of their lease."""

from __future__ import annotations

import logging
from collections.abc import Callable, Generator
from contextlib import closing
from functools import partial
from typing import Any, NamedTuple, TypeVar

from kazoo.exceptions import ConnectionClosedError, ConnectionLoss, NoAuthError, NoNodeError, SessionExpiredError
from kazoo.protocol.paths import normpath

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.following import is_refusal
from znoded.library_core.tenure import GRACE_S
from znoded.recipes.clock import Clock
from znoded.recipes.connection import Connection, check_client, connected
from znoded.recipes.errors import AcquireCancelled
from znoded.recipes.follower import Follower, require_chroot
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.lock import FencedLock
from znoded.recipes.names import Queue, persistent
from znoded.recipes.retry import MAX_FAILURES, Retry

T = TypeVar("T")

log = logging.getLogger("znoded.recipes")


class Leader(NamedTuple):
    """The identifier and the epoch of an election's leader. The epoch is greater than that of every earlier leader."""

    identifier: str
    epoch: int


class Candidacy(FencedLock):
    """The lock of an election."""

    _watches_latches = True


class FencedElection:
    """Elects one leader at a time among the candidates at `path`, including those that use Kazoo's Election.

    The arguments are the same as for FencedLock. A leader loses its lease if a Curator LeaderLatch appears on the path.
    """

    def __init__(
        self,
        client: Any,
        path: str,
        identifier: str = "",
        *,
        grace_s: float = GRACE_S,
        on_standing: OnStanding | None = None,
        clock: Clock | None = None,
        survive_outage: bool = False,
    ) -> None:
        self.path = path
        self._client = check_client(client)
        self._identifier = identifier
        self._lock = Candidacy(
            self._client,
            path,
            identifier,
            grace_s=grace_s,
            on_standing=on_standing,
            clock=clock,
            survive_outage=survive_outage,
        )
        self._shadow: Lease | None = None
        self._observers: set[Follower] = set()
        self._is_cancelled = False

    def campaign(self, timeout_s: float | None = None) -> Lease:
        """Block until elected, and return the leader's lease, whose token is the epoch.

        Raises the same errors as `FencedLock.acquire`, and AcquireCancelled after `cancel`.
        """
        return self._lock.acquire(timeout_s)

    def run(self, lead: Callable[[Lease], T], *, observe_only: bool = False) -> T | None:
        """Wait to be elected, call `lead` with the lease, and resign. Return the result of `lead`; None if cancelled.

        `observe_only` is a dry run, for comparing this election with another mechanism. The candidate is elected as
        usual, but only logs when its leadership begins and ends, and never calls `lead`. It remains the leader until
        its lease is lost or `cancel` is called.
        """
        try:
            lease = self.campaign()
        except AcquireCancelled:
            return None
        with lease:
            if self._is_cancelled:
                return None  # cancelled just as the election was won
            if not observe_only:
                return lead(lease)
            log.info("%s: %s would lead with epoch %d", self.path, self._identifier, lease.token)
            self._shadow = lease
            if not self._is_cancelled:
                lease.wait_until_over()
            log.info("%s: %s would no longer lead", self.path, self._identifier)
        return None

    def cancel(self) -> None:
        """Cancel current and future campaigns, and end `observe`. An elected leader stays one, unless in a dry run.

        `run` does not call its `lead` function after this. To campaign again, create a new FencedElection.
        """
        self._is_cancelled = True
        self._lock.close()
        for observer in self._observers.copy():
            observer.stop()
        if self._shadow is not None:
            self._shadow.release()

    def leader(self) -> Leader | None:
        """Return the current leader, or None if there is none. The caller need not campaign. Raises KazooException."""
        with connected(self._client) as client:
            return self._read_leader(client, partial(_children, client), lambda request: request.get())

    def observe(self) -> Generator[Leader | None, None, None]:
        """Yield the current leader, or None if there is none, and then block until each change. `cancel` ends it.

        It waits through outages and lost sessions, and skips a leader that came and went before it looked again.
        Raises KazooException, as for an ACL or a client that was stopped.
        """
        follower = Follower(Connection(self._client))
        client, reported = follower.client, list[Leader | None]()

        def on_outage(error: Exception) -> None:
            if is_refusal(error):
                raise error
            if client._stopped.is_set():
                raise ConnectionClosedError("the KazooClient is not started")
            log.warning("%s: still observing: %s", self.path, error)

        self._observers.add(follower)
        try:
            if self._is_cancelled:
                return
            with closing(follower.rounds(normpath(f"/{self.path}").__eq__, on_outage)) as rounds:
                for _ in rounds:
                    try:
                        client.sync_async(self.path)
                        leader = self._read_leader(client, follower.children, follower.result)
                    except (ConnectionLoss, SessionExpiredError):
                        continue
                    follower.succeeded()
                    if reported != [leader]:
                        reported = [leader]
                        yield leader
        finally:
            self._observers.discard(follower)
            follower.close()

    def _read_leader(
        self, client: KazooLike, children: Callable[[str], list[str]], result: Callable[[Any], Any]
    ) -> Leader | None:
        retry, missing, ignored = Retry(), None, set[str]()

        def ignore_persistent(queue: Queue) -> bool:
            """Leave out the persistent children, which are no candidates. Return whether `queue` has any."""
            nonlocal ignored
            names = [each.name for each in queue]
            found = persistent(client, self.path, names, lambda send: list(map(result, send())))
            ignored |= found
            return bool(found)

        while queue := Queue(name for name in children(self.path) if name not in ignored):
            leading = next(queue.holders(), None)
            if leading is None:
                if ignore_persistent(queue):
                    continue
                break
            try:
                data, stat = result(client.get_async(f"{self.path}/{leading.name}"))
            except NoAuthError:  # a nested lock may have an ACL of its own
                if not ignore_persistent(queue):
                    raise
            except NoNodeError:
                if leading != missing:  # that leader's znode was deleted after the listing
                    retry, missing = Retry(), leading
                elif retry.failures < MAX_FAILURES:
                    client.handler.sleep_func(retry.pause_s())
                else:
                    raise NoNodeError(f"{self.path} lists {leading.name}, which cannot be read") from None
            else:
                if stat.ephemeralOwner:
                    return Leader((data or b"").decode(errors="replace"), stat.czxid)
                ignore_persistent(queue)
        return None


def _children(client: KazooLike, path: str) -> list[str]:
    try:
        return client.get_children(path)
    except NoNodeError:
        require_chroot(client, lambda request: request.get())
        return []
