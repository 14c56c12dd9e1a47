"""A lease: what acquiring a lock gives. It has the token, says how sure the lock is, and guards writes."""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable
from typing import Any, Self

from znoded.common.forks import Origin
from znoded.common.tenure import Standing, Tenure
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import Connection, per_client
from znoded.recipes.errors import LeaseLost
from znoded.recipes.guarded import GuardedTransaction, check_process
from znoded.recipes.holding import Holding
from znoded.recipes.keeper import Keeper
from znoded.recipes.lock_delay import LockDelay
from znoded.recipes.removal import remove_in_background
from znoded.recipes.workers import Workers

RELEASE_PATIENCE_S = 5.0
#: The default of arguments that are required, but follow one that has two names.
_REQUIRED: Any = object()

log = logging.getLogger("znoded.recipes")
OnStanding = Callable[["Lease", Standing], object]


class Lease:
    """A lock that is held. Made by the recipes only; as a context manager it releases at the end of the block.

    `token` is the fencing token: greater than that of every holder before. `node` is the znode that holds the lock.
    `on_standing` is called with each new standing, in order, on a background thread. In a forked process the lease is
    LOST, and nothing that is done with it there affects the parent. `client` is another name for `connection`.
    """

    def __init__(
        self,
        connection: Any = _REQUIRED,
        path: str = _REQUIRED,
        nodes: list[str] = _REQUIRED,
        own_id: str = _REQUIRED,
        token: int = _REQUIRED,
        session: int = _REQUIRED,
        tenure: Tenure = _REQUIRED,
        confirm_every_s: float = _REQUIRED,
        on_standing: OnStanding | None = _REQUIRED,
        clock: Clock = _REQUIRED,
        *,
        client: Any = _REQUIRED,
    ) -> None:
        if (connection is _REQUIRED) == (client is _REQUIRED):
            raise TypeError("Lease() takes either `connection` or `client`")
        if _REQUIRED in (path, nodes, own_id, token, session, tenure, confirm_every_s, on_standing, clock):
            raise TypeError("Lease() is missing an argument: all from `path` to `clock` are required")
        given = client if connection is _REQUIRED else connection
        self.path = path
        self.node = nodes[0]
        self.token = token
        self._recipe_connection = given if isinstance(given, Connection) else Connection(given)
        self._client = client = self._recipe_connection.client
        self._origin = Origin()
        self._own_id = own_id
        self._on_standing = on_standing
        self._clock = clock
        self._grace_s = tenure.grace_s
        self._guard = threading.Lock()
        self._told = Standing.SAFE
        #: A jeopardy is told even if it is over by then. SAFE is told only while it is true.
        self._owes_jeopardy = False
        self._is_telling = False
        self._is_released = False
        self._is_over: Event = client.handler.event_object()
        #: One for each thread in `wait_until_safe`.
        self._paused: set[Event] = set()
        self._delay = LockDelay(client, path, nodes, clock)
        self._removal: Event | None = None
        self._removing = client.handler.lock_object()
        keeper = per_client(client, Keeper, clock)
        self._holding = Holding(client, nodes, session, tenure, clock, keeper.review)
        keeper.add(self._holding, self._report, confirm_every_s)

    # ---- for the application

    @property
    def standing(self) -> Standing:
        """Whether the lock is held, as far as can be known at this moment. LOST once it was released."""
        return Standing.LOST if self._origin.is_inherited else self._holding.look()[0]

    @property
    def remaining_s(self) -> float:
        """For how long the lock is certain to be held, whatever happens from here on; 0 if it is not certain."""
        if self._origin.is_inherited:
            return 0.0
        remaining_s = self._holding.look()[2]
        if remaining_s > self._grace_s:  # after a broken connection the lease would be lost sooner
            self._delay.promised_s = max(self._delay.promised_s, self._clock.now_s() + remaining_s)
        return remaining_s

    @property
    def session_timeout_s(self) -> float:
        """The session timeout that the server granted, which may differ from the one that was asked for."""
        return self._holding.timeout_s

    def guarded(self) -> GuardedTransaction:
        """A transaction whose first operation checks that the lock is held. Raises LeaseLost if it surely is not."""
        check_process(self._origin, self.node)
        if self.standing is Standing.LOST:
            raise LeaseLost(f"the lease of {self.path} with token {self.token} has ended")
        return GuardedTransaction(self._client, self.node, self.token)

    def wait_until_safe(self, timeout_s: float | None = None) -> bool:
        """Wait while the lease is in jeopardy; whether it is safe then."""
        ends_s = None if timeout_s is None else self._clock.now_s() + timeout_s
        changed: Event = self._client.handler.event_object()
        self._paused.add(changed)
        try:
            while (standing := self.standing) is Standing.JEOPARDY:
                left_s = None if ends_s is None else ends_s - self._clock.now_s()
                if left_s is not None and left_s <= 0:
                    break
                self._clock.wait(changed, left_s)
                changed.clear()
        finally:
            self._paused.discard(changed)
        return standing is Standing.SAFE

    def wait_until_over(self, timeout_s: float | None = None) -> bool:
        """Wait until the lease is lost or released; whether it is."""
        if self._origin.is_inherited:
            return True
        self._clock.wait(self._is_over, timeout_s)
        return self._is_over.is_set()

    def release(self) -> None:
        """Give the lock back; without a connection, as soon as there is one. Raises nothing, and does it once."""
        if self._is_released or self._origin.is_inherited:
            return
        self._is_released = True
        self._holding.end()
        self._delay.end()
        self._remove()
        self._is_over.set()
        self._await_removal()

    def abandon(self) -> None:
        """End the lease as a loss, for work that was interrupted: the lock is free only after its lock-delay."""
        if not self._origin.is_inherited:
            self._delay.promised_s = -math.inf
            self._holding.end()
            self._await_removal()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def __repr__(self) -> str:
        return f"<Lease of {self.path}, token {self.token}, {self.standing.value}>"

    # ---- telling the application

    def _report(self, standing: Standing) -> None:
        """From the keeper, on any thread."""
        for changed in self._paused.copy():
            changed.set()
        if self._origin.is_inherited:  # greenlets survive a fork
            self._is_over.set()
            return
        with self._guard:
            self._owes_jeopardy |= standing is Standing.JEOPARDY and self._told is Standing.SAFE
            if standing is self._told or self._is_telling or self._is_released:
                return
            self._is_telling = True
        per_client(self._client, Workers).run(self._tell_all)

    def _tell_all(self) -> None:
        """After LOST, and only then, the remaining znodes are given up: they keep others out until it returns."""
        try:
            while (standing := self._next_to_tell()) is not None:
                self._tell(standing)
                if standing is Standing.LOST:
                    break
            else:
                return
        except BaseException:  # as a SystemExit of `on_standing`: nobody would be told of a loss any more
            self._give_up()
            raise
        self._give_up()

    def _next_to_tell(self) -> Standing | None:
        with self._guard:
            standing = Standing.JEOPARDY if self._owes_jeopardy else self.standing
            if standing is self._told or self._is_released or self._origin.is_inherited:
                self._is_telling = False
                return None
            self._told, self._owes_jeopardy = standing, False
            return standing

    def _tell(self, standing: Standing) -> None:
        log.info("lease of %s with token %d is %s", self.path, self.token, standing.value)
        if self._on_standing is not None:
            try:
                self._on_standing(self, standing)
            except Exception:
                log.exception("on_standing failed for the lease of %s", self.path)

    def _give_up(self) -> None:
        """The session may go on, as when the grace was over, so its place must not block the others."""
        if self._origin.is_inherited:
            return
        self._holding.end()
        self._remove()
        if self._recipe_connection.is_own:  # the program may exit next, and nothing else closes that session
            self._await_removal()
        self._is_over.set()

    def _remove(self) -> Event:
        """Begin the removal, once. Until a release, it waits for the lock-delay: the application may be at work."""
        with self._removing:
            if self._removal is None:
                nodes = self._holding.nodes
                self._removal = remove_in_background(self._client, self.path, self._own_id, nodes, self._delay)
            return self._removal

    def _await_removal(self) -> None:
        """Wait until the znodes are gone and an own session is closed, but not for a connection or a lock-delay."""
        is_gone, timeout_s = self._remove(), RELEASE_PATIENCE_S if self._client.connected else 0.0
        self._clock.wait(self._delay.is_decided, timeout_s)
        if self._delay.is_over:
            self._clock.wait(is_gone, timeout_s)
        self._recipe_connection.close(waits=self._delay.is_over)
