"""Keeps all leases of one Kazoo client, with one thread and one confirmation for all of them."""

from __future__ import annotations

import logging
import math
import threading
from collections.abc import Callable
from functools import partial
from typing import Any

from znoded.common.forks import Origin
from znoded.common.kazoo_types import KazooLike
from znoded.common.tenure import Standing
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Priority, Reply
from znoded.recipes.errors import SessionTimeoutUnknown
from znoded.recipes.failover import Failover
from znoded.recipes.holding import Confirmation, Holding
from znoded.recipes.session import SessionTimeout

#: How often within a session timeout the holder makes sure that it holds the lock.
CONFIRMATIONS = 4
#: The pause between two reviews of all leases, for each lease. Their deadlines may all differ.
REVIEW_PAUSE_S = 20e-6
#: Before the session timeout is asked for again. In a process that cannot start a thread, asking fails at once.
RETRY_PAUSE_S = 0.1

log = logging.getLogger("znoded.recipes")


class Keeper:
    """Its thread runs while there are leases. It neither sends nor runs the application's code, so it never blocks."""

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
        #: The session timeout or the confirmation that is waited for, and what is to be done with it.
        self._asked: tuple[Reply, Callable[[Reply], None]] | None = None
        client.add_listener(self._poke)

    def add(self, holding: Holding, report: Callable[[Standing], object], confirm_in_s: float) -> None:
        """Keep it until it is lost. `report` gets its standing whenever that may have changed, and must not block."""
        is_safe = holding.look()[0] is Standing.SAFE
        with self._guard:
            self._holdings[holding] = report
            self._timeout_s = holding.timeout_s
            self._confirm_s = min(self._confirm_s, self._clock.now_s() + (confirm_in_s if is_safe else 0.0))
            was_running, self._is_running = self._is_running, True
        if not was_running:
            try:
                self._client.handler.spawn(self._run)
            except RuntimeError:  # no more threads
                self._is_running = False
                holding.end()
                raise
        holding.read()
        self.review(holding)
        self._wake.set()

    def review(self, holding: Holding) -> None:
        """Report its standing, and see to it that the next change is reported in time."""
        standing, changes_in_s, _ = holding.look()
        changes_s = self._clock.now_s() + changes_in_s
        with self._guard:
            if standing is Standing.LOST:
                report, is_news = self._holdings.pop(holding, None), not self._holdings
            else:
                report, is_news = self._holdings.get(holding), changes_s < self._review_s
                self._review_s = min(self._review_s, changes_s)
        if is_news:
            self._wake.set()
        if report is not None:
            report(standing)

    def _poke(self, *_cause: object) -> None:
        """Also on Kazoo's connection thread."""
        self._wake.set()

    def _run(self) -> None:
        # This also keeps the dispatcher's thread, so that a release needs no new one.
        with self._dispatcher.after_each_loss(partial(self._poke)):
            while self._has_work():
                self._step()
                now_s = self._clock.now_s()
                is_waiting = self._asked is not None or not self._client.connected
                due_s = self._failover.check(now_s, self._timeout_s, is_waiting)
                due_s = min(due_s, self._review_s, math.inf if is_waiting else self._confirm_s)
                self._clock.wait(self._wake, None if due_s == math.inf else max(0.0, due_s - now_s))
                self._wake.clear()

    def _has_work(self) -> bool:
        with self._guard:
            if not self._holdings:
                self._failover.rest()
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
        if self._asked and self._asked[0].is_done:
            (reply, handle), self._asked = self._asked, None
            handle(reply)
        if self._clock.now_s() >= self._review_s:
            self._review_all()
        if self._asked is None and self._client.connected and self._clock.now_s() >= self._confirm_s:
            self._ask(self._granted_timeout.ask(), self._confirm)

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

    def _ask(self, reply: Reply, handle: Callable[[Reply], None]) -> None:
        self._asked = reply, handle
        reply.then(self._poke)

    def _confirm(self, granted: Reply) -> None:
        """Sync, and read a znode of some lease. A member that is cut off may answer reads, but no sync."""
        if isinstance(granted.error, SessionTimeoutUnknown):
            log.warning("leases are not confirmed: %s", granted.error)
            self._confirm_s = self._clock.now_s() + RETRY_PAUSE_S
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

        def answered(reply: Reply) -> None:
            if reply.epoch != confirmation.epoch:  # a new connection, whose timeout is not known yet
                self._confirm_s = -math.inf
                return
            if reply.error:
                return
            self._failover.answered()
            self._review_s = -math.inf
            if reply.result() is None or reply.result().ephemeralOwner != sample.session:
                self._confirm_s = -math.inf
                sample.end()
                return
            for holding in self._all():
                holding.confirm(confirmation)

        self._ask(self._dispatcher.submit(send, Priority.CONFIRMATION), answered)
