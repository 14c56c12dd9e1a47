"""Renews all leases of one Kazoo client on one thread, by a periodic `sync` that confirms the session is alive."""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.forks import Origin
from znoded.library_core.tenure import Standing
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Priority, Reply
from znoded.recipes.errors import SessionTimeoutUnknown
from znoded.recipes.failover import Failover
from znoded.recipes.holding import Confirmation, Holding
from znoded.recipes.retry import Retry
from znoded.recipes.session import ENDED, UNANSWERED, SessionTimeout

#: The number of lease confirmations per session timeout.
CONFIRMATIONS = 4
#: The minimum pause between scans of all leases is this times their number. It bounds the work if all deadlines differ.
REVIEW_PAUSE_S = 20e-6
#: The first and the longest pause between queries of the session timeout. They are short, since leases run out.
QUERY_PAUSES_S = 0.1, 0.15

log = logging.getLogger("znoded.recipes")


class Keeper:
    """Periodically checks with the server that a client's locks are still held, and reports changes of their state.

    Its thread runs while there are leases. That thread never blocks, because other threads send the requests and run
    the application's callbacks.
    """

    def __init__(self, client: KazooLike, clock: Clock) -> None:
        self._client = client
        self._clock = clock
        self._origin = Origin()
        self._dispatcher = per_client(client, Dispatcher)
        self._granted_timeout = per_client(client, SessionTimeout)
        self._failover = Failover(client)
        self._guard = threading.Lock()
        self._wake: Event = client.handler.event_object()
        self._holdings: dict[Holding, Callable[[Standing], object]] = {}
        self._is_running = False
        self._review_s = self._confirm_s = math.inf
        self._epoch = self._dispatcher.epoch
        self._timeout_s = 0.0
        self._rounds = 0
        self._queries = Retry(*QUERY_PAUSES_S)
        self._is_refused = False
        #: The pending timeout query or confirmation, with the handler for its reply.
        self._in_flight: tuple[Reply, Callable[[Reply], None]] | None = None
        client.add_listener(self._wake_up)

    def add(self, holding: Holding, report: Callable[[Standing], object], confirm_in_s: float) -> None:
        """Renew a held lock until it is lost, first within `confirm_in_s`. `report(state)` must not block."""
        is_safe = holding.status()[0] is Standing.SAFE
        with self._guard:
            self._holdings[holding] = report
            self._timeout_s = holding.timeout_s
            self._confirm_s = min(self._confirm_s, self._clock.now_s() + (confirm_in_s if is_safe else 0.0))
            was_running, self._is_running = self._is_running, True
        if not was_running:
            try:
                self._client.handler.spawn(self._run)
            except RuntimeError:  # cannot start a thread
                self._is_running = False
                holding.end()
                raise
        holding.read()
        holding.watch_latches()
        self.review(holding)
        self._wake.set()

    def review(self, holding: Holding) -> None:
        """Report a held lock's state to its callback, and schedule a check for when that state would time out."""
        standing, changes_in_s, _ = holding.status()
        changes_s = self._clock.now_s() + changes_in_s
        with self._guard:
            if standing is Standing.LOST:
                report, must_wake = self._holdings.pop(holding, None), not self._holdings
            else:
                report, must_wake = self._holdings.get(holding), changes_s < self._review_s
                self._review_s = min(self._review_s, changes_s)
        if must_wake:
            self._wake.set()
        if report is not None:
            report(standing)

    def _wake_up(self, *_cause: object) -> None:
        """Wake the thread that renews the locks. Any thread may call this, including Kazoo's connection thread."""
        self._wake.set()

    def _run(self) -> None:
        # This also keeps the dispatcher's thread alive, so that a release need not start a thread.
        with self._dispatcher.after_each_loss(partial(self._wake_up)):
            while self._has_work():
                self._step()
                now_s = self._clock.now_s()
                is_waiting = self._in_flight is not None or not self._client.connected
                due_s = self._failover.check(now_s, self._timeout_s, is_waiting)
                due_s = min(due_s, self._review_s, math.inf if is_waiting else self._confirm_s)
                self._clock.wait(self._wake, None if due_s == math.inf else max(0.0, due_s - now_s))
                self._wake.clear()

    def _has_work(self) -> bool:
        with self._guard:
            if not self._holdings:
                self._failover.reset()
                self._confirm_s, self._is_running = math.inf, False
            return self._is_running

    def _step(self) -> None:
        if self._origin.is_inherited:  # greenlets survive a fork
            for holding in self._all():
                holding.end()
            return
        epoch = self._dispatcher.epoch
        if epoch != self._epoch:
            self._epoch = epoch
            self._review_s = self._confirm_s = -math.inf
        if self._in_flight and self._in_flight[0].is_done:
            (reply, handle), self._in_flight = self._in_flight, None
            handle(reply)
        if self._clock.now_s() >= self._review_s:
            self._review_all()
        if self._in_flight is None and self._client.connected and self._clock.now_s() >= self._confirm_s:
            self._set_in_flight(self._granted_timeout.fetch(), self._confirm)

    def _all(self) -> list[Holding]:
        with self._guard:
            return list(self._holdings)

    def _review_all(self) -> None:
        self._review_s = math.inf
        holdings = self._all()
        for holding in holdings:
            self.review(holding)
        with self._guard:
            self._review_s = max(self._review_s, self._clock.now_s() + REVIEW_PAUSE_S * (len(holdings) - 1))

    def _set_in_flight(self, reply: Reply, handle: Callable[[Reply], None]) -> None:
        self._in_flight = reply, handle
        reply.then(self._wake_up)

    def _confirm(self, granted: Reply) -> None:
        """Renew all of the client's locks with one sync, and check that one of them, in turn, still has its znode.

        `granted` holds the negotiated session timeout. Without the sync, a partitioned member could answer the read.
        """
        if isinstance(granted.error, SessionTimeoutUnknown):
            log.warning("leases are not confirmed: %s", granted.error)
            self._confirm_s = self._clock.now_s() + self._queries.pause_s()
        holdings = self._all()
        if granted.error or not holdings:
            return
        self._rounds += 1
        sample = holdings[self._rounds % len(holdings)]
        node = sample.nodes[0]
        confirmation = Confirmation(self._clock.now_s(), granted.epoch, granted.result())
        self._timeout_s = confirmation.timeout_s
        self._confirm_s = confirmation.sent_s + confirmation.timeout_s / CONFIRMATIONS

        def send() -> list[Any]:
            return [self._client.sync_async(node), self._client.exists_async(node)]

        def on_reply(reply: Reply) -> None:
            if reply.epoch != confirmation.epoch:  # a new connection, whose timeout is not known yet
                self._confirm_s = -math.inf
                return
            is_refused = reply.error is not None and not isinstance(reply.error, UNANSWERED + ENDED)
            if is_refused and not self._is_refused:
                log.warning("leases are not confirmed: the server answers %r for %s", reply.error, node)
            self._is_refused = is_refused
            if reply.error:
                return
            self._failover.on_confirmed()
            self._review_s = -math.inf
            if reply.result() is None or reply.result().ephemeralOwner != sample.session:
                self._confirm_s = -math.inf
                sample.end()
                return
            for holding in self._all():
                holding.confirm(confirmation)

        self._set_in_flight(self._dispatcher.submit(send, Priority.CONFIRMATION), on_reply)
