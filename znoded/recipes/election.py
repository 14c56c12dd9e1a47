"""An election whose leaders have an epoch: the fencing token of their lease."""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Any, NamedTuple, TypeVar

from kazoo.exceptions import NoNodeError

from znoded.common.kazoo_types import KazooLike
from znoded.common.tenure import GRACE_S
from znoded.recipes.clock import Clock
from znoded.recipes.connection import connected
from znoded.recipes.errors import AcquireCancelled
from znoded.recipes.lease import Lease, OnStanding
from znoded.recipes.lock import FencedLock
from znoded.recipes.names import holder

T = TypeVar("T")

log = logging.getLogger("znoded.recipes")


class Leader(NamedTuple):
    """Who leads, by the identifier it gave, and the epoch: greater than that of every leader before."""

    identifier: str
    epoch: int


class FencedElection:
    """One leader at a time among those that run an election at `path`, Kazoo's Election there included.

    The arguments mean what they do for FencedLock.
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
        self._client: KazooLike | str = client
        self._identifier = identifier
        self._lock = FencedLock(
            client,
            path,
            identifier,
            grace_s=grace_s,
            on_standing=on_standing,
            clock=clock,
            survive_outage=survive_outage,
        )
        self._shadow: Lease | None = None
        self._is_cancelled = False

    def campaign(self, timeout_s: float | None = None) -> Lease:
        """Wait to be elected: the lease of the leadership, whose token is the epoch.

        Raises as `FencedLock.acquire`, and AcquireCancelled after `cancel`.
        """
        return self._lock.acquire(timeout_s)

    def run(self, lead: Callable[[Lease], T], *, observe_only: bool = False) -> T | None:
        """Campaign, call `lead` with the lease when elected, and resign: what it returned, None if it was cancelled.

        With `observe_only` it is elected and resigns as any other, and tells so to the log, but `lead` is not called:
        so that what this election would do can be compared with what another mechanism does. It leads, without acting,
        until its lease is lost or `cancel` is called.
        """
        try:
            lease = self.campaign()
        except AcquireCancelled:
            return None
        with lease:
            if self._is_cancelled:
                return None  # while it was being elected
            if not observe_only:
                return lead(lease)
            log.info("%s: %s would lead with epoch %d", self.path, self._identifier, lease.token)
            self._shadow = lease
            if not self._is_cancelled:
                lease.wait_until_over()
            log.info("%s: %s would no longer lead", self.path, self._identifier)
        return None

    def cancel(self) -> None:
        """Campaign no more, with this election, whether it does or is about to. A leader stays one, unless it observes.

        `lead` is not called any more once this was; to campaign again takes another election.
        """
        self._is_cancelled = True
        self._lock.close()
        if self._shadow is not None:
            self._shadow.release()

    def leader(self) -> Leader | None:
        """Who leads, None if nobody does; asked by anybody, who need not campaign. Raises KazooException."""
        with connected(self._client) as client:
            while True:
                try:
                    leading = holder(client.get_children(self.path))
                except NoNodeError:
                    return None
                if leading is None:
                    return None
                try:
                    data, stat = client.get(f"{self.path}/{leading.name}")
                except NoNodeError:
                    continue  # it went meanwhile
                return Leader((data or b"").decode(errors="replace"), stat.czxid)
