"""The lease that acquiring a lock returns. It carries the fencing token, reports the lock's state and guards writes."""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from typing import Any, Self

from kazoo.exceptions import ConnectionLoss, SessionExpiredError

from znoded.common.acls import Acl
from znoded.library_core.forks import Origin
from znoded.library_core.lock_rules import ANSWER_S, release_shows_loss
from znoded.library_core.tenure import Standing, Tenure
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import Connection, per_client
from znoded.recipes.dispatcher import Dispatcher, Send
from znoded.recipes.errors import LeaseLost
from znoded.recipes.guarded import GuardedTransaction, check_process
from znoded.recipes.holding import Holding
from znoded.recipes.keeper import Keeper
from znoded.recipes.lock_delay import LockDelay
from znoded.recipes.removal import remove_in_background
from znoded.recipes.workers import Workers

RELEASE_TIMEOUT_S = 5.0
#: How long the release of a lost lease waits for `on_standing`, since the program may exit next.
NOTIFY_TIMEOUT_S = 1.0

log = logging.getLogger("znoded.recipes")
OnStanding = Callable[["Lease", Standing], object]
#: The lease whose `on_standing` this thread or greenlet is running.
_notifying: ContextVar[Lease | None] = ContextVar("notifying", default=None)


class Lease:
    """A held lock. Only the recipes create leases. As a context manager, it releases the lock on exit.

    `token` is the fencing token, greater than that of every earlier holder. `node` is the znode that holds the lock.
    `on_standing` is called with each new state (SAFE, JEOPARDY or LOST), in order, on a background thread. A release is
    not reported, but a loss before it is. In a forked process the lease is LOST, and using it does not affect the
    parent.
    """

    def __init__(
        self,
        connection: Connection,
        path: str,
        nodes: list[str],
        own_id: str,
        token: int,
        session: int,
        tenure: Tenure,
        confirm_every_s: float,
        on_standing: OnStanding | None,
        clock: Clock,
        acl: Acl = (),
        watches_latches: bool = False,
    ) -> None:
        self.path = path
        self.node = nodes[0]
        self.token = token
        self._recipe_connection = connection
        self._client = client = connection.client
        self._origin = Origin()
        self._own_id = own_id
        self._on_standing = on_standing
        self._clock = clock
        self._grace_s = tenure.grace_s
        self._guard = threading.Lock()
        self._reported = Standing.SAFE
        #: Whether JEOPARDY must still be reported, even if it has passed. A past SAFE state is never reported.
        self._jeopardy_pending = False
        self._is_notifying = False
        #: The state in which the lease was released, if it was.
        self._released_in: Standing | None = None
        self._has_notified_loss: Event = client.handler.event_object()
        self._has_ended: Event = client.handler.event_object()
        #: An event for each thread that is blocked in `wait_until_safe` or in a guarded commit.
        self._paused: set[Event] = set()
        self._on_end: Callable[[], object] = lambda: None
        self._delay = LockDelay(client, path, nodes, acl, clock)
        self._removal: Event | None = None
        self._removing = client.handler.lock_object()
        keeper = per_client(client, Keeper, clock)
        self._holding = Holding(client, nodes, session, tenure, clock, keeper.review, watches_latches)
        keeper.add(self._holding, self._report, confirm_every_s)

    # ---- for the application

    @property
    def standing(self) -> Standing:
        """The lock's state: SAFE (held), JEOPARDY (no contact, so uncertain) or LOST. It is LOST after a release."""
        return Standing.LOST if self._origin.is_inherited else self._holding.status()[0]

    @property
    def remaining_s(self) -> float:
        """The seconds for which the lock is guaranteed to be held, whatever happens; 0 if it is in doubt or lost."""
        if self._origin.is_inherited:
            return 0.0
        remaining_s = self._holding.status()[2]
        if remaining_s > self._grace_s:  # a disconnect would end the lease sooner, so the znodes must outlast it
            self._delay.promised_s = max(self._delay.promised_s, self._clock.now_s() + remaining_s)
        return remaining_s

    @property
    def session_timeout_s(self) -> float:
        """The negotiated session timeout, which may differ from the requested timeout."""
        return self._holding.timeout_s

    def guarded(self) -> GuardedTransaction:
        """Return a transaction that commits only while the lock is held. Raises LeaseLost if the lease has ended."""
        check_process(self._origin, self.node)
        if self.standing is Standing.LOST:
            raise LeaseLost(f"the lease of {self.path} with token {self.token} has ended")
        return GuardedTransaction(self._client, self.node, self.token, self._request)

    def wait_until_safe(self, timeout_s: float | None = None) -> bool:
        """Block while lost contact leaves the lock in doubt, for at most `timeout_s`. Return whether it is SAFE."""
        ends_s = None if timeout_s is None else self._clock.now_s() + timeout_s
        with self._changes() as changed:
            while (standing := self.standing) is Standing.JEOPARDY:
                left_s = None if ends_s is None else ends_s - self._clock.now_s()
                if left_s is not None and left_s <= 0:
                    break
                self._clock.wait(changed, left_s)
                changed.clear()
        return standing is Standing.SAFE

    def wait_until_over(self, timeout_s: float | None = None) -> bool:
        """Block until the lease is lost or released. Return False on timeout."""
        if self._origin.is_inherited:
            return True
        self._clock.wait(self._has_ended, timeout_s)
        return self._has_ended.is_set()

    def release(self) -> None:
        """Release the lock. If disconnected, its znodes are deleted after the reconnect. Idempotent; never raises."""
        if self._origin.is_inherited:
            return
        with self._guard:
            if self._released_in is not None:
                return
            self._released_in = self.standing
        left_s = self._holding.left_s
        self._holding.end()
        self._delay.end()
        self._remove()
        self._has_ended.set()
        self._await_removal(left_s)
        if self._released_in is Standing.LOST and self._on_standing and _notifying.get() is not self:
            self._clock.wait(self._has_notified_loss, NOTIFY_TIMEOUT_S)

    def abandon(self) -> None:
        """Give up the lock after interrupted work, and mark the lease as lost.

        Unlike after `release`, other clients cannot take the lock until its configured lock-delay has passed.
        """
        if not self._origin.is_inherited:
            self._delay.promised_s, left_s = -math.inf, self._holding.left_s
            self._holding.end()
            self._await_removal(left_s)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.release()

    def __repr__(self) -> str:
        return f"<Lease of {self.path}, token {self.token}, {self.standing.value}>"

    # ---- waiting

    @contextmanager
    def _changes(self) -> Iterator[Event]:
        """Yield an event that is set whenever the lock's state may have changed."""
        changed: Event = self._client.handler.event_object()
        self._paused.add(changed)
        try:
            yield changed
        finally:
            self._paused.discard(changed)

    def _request(self, send: Send) -> Any:
        """Send a request of a guarded transaction, and wait for its result until the lease is lost.

        Then it raises LeaseLost if the request was not sent, and ConnectionLoss if its outcome stays unknown.
        """
        dispatcher = per_client(self._client, Dispatcher)
        lost = LeaseLost(f"{self.node} with token {self.token} no longer holds its lock")
        if self.standing is Standing.LOST:
            raise lost
        with self._changes() as changed:
            reply = dispatcher.submit(send)
            try:
                reply.then(lambda _reply: changed.set())
                while not reply.is_done and self._holding.left_s:
                    self._clock.wait(changed, None)
                    changed.clear()
            finally:
                is_unsent = dispatcher.withdraw(reply)
        if is_unsent or (isinstance(reply.error, SessionExpiredError) and reply.session is None):
            raise lost
        changed.clear()
        if not reply.is_done:
            self._clock.wait(changed, ANSWER_S)
        if not reply.is_done:
            raise ConnectionLoss(f"the lease of {self.path} was lost before the cluster answered")
        return reply.result()

    # ---- notifying the application

    def _at_end(self, callback: Callable[[], object]) -> None:
        """Call `callback` at least once when the lease is lost or released, however slow `on_standing` is."""
        self._on_end = callback
        if self.standing is Standing.LOST:
            callback()

    @property
    def _was_released_in_time(self) -> bool:
        return self._released_in not in (None, Standing.LOST)

    def _on_missing(self, session: int | None, is_repeated: bool) -> None:
        """Report a loss that only the release has found: a znode was deleted, or the session ended in jeopardy."""
        has_ended, was_safe = session != self._holding.session, self._released_in is Standing.SAFE
        # A request in a later session has waited through the end of this one, as a repeated request has.
        is_repeated |= has_ended
        is_lost = release_shows_loss(was_safe=was_safe, is_repeated=is_repeated, has_session_ended=has_ended)
        if is_lost and self._was_released_in_time:
            self._released_in = Standing.LOST
            self._report(Standing.LOST)

    def _report(self, standing: Standing) -> None:
        """Wake the waiters and, if the lock's state `standing` is new, schedule the user's callback. Thread-safe."""
        for changed in self._paused.copy():
            changed.set()
        if self._origin.is_inherited:  # greenlets survive a fork
            self._has_ended.set()
            return
        if standing is Standing.LOST:
            self._on_end()
        with self._guard:
            self._jeopardy_pending |= standing is Standing.JEOPARDY and self._reported is Standing.SAFE
            if standing is self._reported or self._is_notifying or self._was_released_in_time:
                return
            self._is_notifying = True
        per_client(self._client, Workers).run(self._notify_all)

    def _notify_all(self) -> None:
        """Call the application's `on_standing` callback for each change of the lock's state not yet reported.

        A lost lock's znodes are deleted only after the callback returns, so that the holder can stop its work first.
        """
        try:
            while (standing := self._next_to_notify()) is not None:
                self._notify(standing)
                if standing is Standing.LOST:
                    break
            else:
                return
        except BaseException:  # such as SystemExit from `on_standing`; a later loss could not be reported
            self._give_up()
            raise
        self._give_up()

    def _next_to_notify(self) -> Standing | None:
        with self._guard:
            standing = Standing.JEOPARDY if self._jeopardy_pending else self.standing
            if standing is self._reported or self._was_released_in_time or self._origin.is_inherited:
                self._is_notifying = False
                return None
            self._reported, self._jeopardy_pending = standing, False
            return standing

    def _notify(self, standing: Standing) -> None:
        log.info("lease of %s with token %d is %s", self.path, self.token, standing.value)
        if self._on_standing is not None:
            outer = _notifying.set(self)
            try:
                self._on_standing(self, standing)
            except Exception:
                log.exception("on_standing failed for the lease of %s", self.path)
            finally:
                _notifying.reset(outer)

    def _give_up(self) -> None:
        """End a lost lease and delete its znodes, which would block other contenders if the session is still alive."""
        if self._origin.is_inherited:
            return
        self._has_notified_loss.set()
        if self._released_in is not None:
            return
        self._holding.end()
        self._remove()
        if self._recipe_connection.is_own:  # the program may exit next, and nothing else closes that session
            self._await_removal(0.0)
        self._has_ended.set()

    def _remove(self) -> Event:
        """Start deleting the lock's znodes, at most once, and return the completion event.

        Unless the lease is released, the deletion waits for the lock-delay: the application may still be working.
        """
        with self._removing:
            if self._removal is None:
                self._removal = remove_in_background(
                    self._client, self.path, self._own_id, self._holding.nodes, self._delay, self._on_missing
                )
            return self._removal

    def _await_removal(self, left_s: float) -> None:
        """Wait until the lock's znodes are deleted, unless disconnected or delayed. Close a client opened for it.

        `left_s` is how long the lease would have lasted without an answer. The wait does not go on beyond that.
        """
        is_gone = self._remove()
        timeout_s = min(max(left_s, ANSWER_S), RELEASE_TIMEOUT_S) if self._client.connected else 0.0
        ends_s = self._clock.now_s() + timeout_s
        self._clock.wait(self._delay.is_decided, timeout_s)
        if self._delay.has_ended:
            self._clock.wait(is_gone, max(ends_s - self._clock.now_s(), 0.0))
        self._recipe_connection.close(waits=is_gone.is_set())
