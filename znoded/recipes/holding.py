"""Tracks the state of one held lock: how long it is certain to be held, and whether its znodes still exist.

A reply to a `sync` proves only that the session was alive. The lock's znodes are known to exist as well if no watch on
them fired before that reply, or if a later read finds them.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import Any, NamedTuple

from kazoo.exceptions import NoNodeError
from kazoo.protocol.paths import _prefix_root
from kazoo.protocol.states import EventType, KazooState

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.tenure import Standing, Tenure
from znoded.recipes.clock import Clock
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Priority, Reply, session_id
from znoded.recipes.latches import LatchWatch
from znoded.recipes.session import ENDED, UNANSWERED


class Confirmation(NamedTuple):
    """Proof that the session was alive at `sent_s`, when an answered `sync` was sent on connection number `epoch`."""

    sent_s: float
    epoch: int
    timeout_s: float


class Holding:
    """Tracks whether one held lock is safe, in jeopardy or lost. It is thread-safe.

    It calls `on_change` after an event that may change that state, such as a deleted znode, but not when time runs out.
    """

    def __init__(
        self,
        client: KazooLike,
        nodes: list[str],
        session: int,
        tenure: Tenure,
        clock: Clock,
        on_change: Callable[[Holding], object],
        watches_latches: bool,
    ) -> None:
        self.nodes = nodes
        self.session = session
        self._client = client
        self._dispatcher = per_client(client, Dispatcher)
        self._watched_paths = [_prefix_root(client.chroot, node) for node in nodes]
        self._tenure = tenure
        self._clock = clock
        self._on_change = on_change
        self._guard = threading.Lock()
        self._epoch = self._dispatcher.epoch
        self._confirmation: Confirmation | None = None
        self._is_reading = False
        self._may_watch = True
        path = nodes[0].rpartition("/")[0] or "/"
        self._latches = LatchWatch(client, path, lambda: self.left_s > 0, self.end) if watches_latches else None

    @property
    def left_s(self) -> float:
        """The seconds until the lock is lost unless the server confirms it; 0 if it is lost."""
        with self._guard:
            now_s = self._clock.now_s()
            return 0.0 if self._standing(now_s) is Standing.LOST else self._tenure.ends_s - now_s

    @property
    def timeout_s(self) -> float:
        """The negotiated session timeout, as of the last time that the server showed the session to be alive."""
        return self._tenure.session_timeout_s

    def status(self) -> tuple[Standing, float, float]:
        """Return the lock's state (SAFE, JEOPARDY or LOST) and two durations in seconds.

        They are the time until the state worsens without a renewal, and the time in which nobody else can get the lock.
        """
        with self._guard:
            now_s = self._clock.now_s()
            standing = self._standing(now_s)
            remaining_s = self._tenure.certain_until_s - now_s if standing is Standing.SAFE else 0.0
            return standing, self._tenure.changes_in_s(now_s), remaining_s

    def end(self) -> None:
        """Record that the lock is not held any more, for example because it was released or a znode is gone."""
        with self._guard:
            self._tenure.end()
        self._on_change(self)

    def confirm(self, confirmation: Confirmation) -> None:
        """Extend the time for which the lock is surely held, given a `confirmation` that its session was alive.

        If a watch on the lock's znodes has fired or was lost in a reconnect, the znodes must first be read again.
        """
        self._confirmation = confirmation
        self.watch_latches()
        # Check Kazoo's watch table directly. A slow callback of the application may delay our watch callback.
        watchers = self._client._data_watchers
        is_watched = all(self._node_changed in watchers.get(path, ()) for path in self._watched_paths)
        self._record_confirmation(confirmation, has_nodes=is_watched)
        if not is_watched:
            self.read()

    def watch_latches(self) -> None:
        """For an election's leader, make sure that the lock ends when a Curator LeaderLatch appears on its path."""
        if self._latches is not None:
            self._latches.renew()

    def read(self) -> None:
        """Check that all of the lock's znodes still exist, and watch them. The lock is lost if any is missing.

        One holder has several znodes, so that both Kazoo's and Curator's locks find a name that they recognize.
        """
        with self._guard:
            if self._is_reading or self._standing(self._clock.now_s()) is Standing.LOST:
                return
            self._is_reading = True
        after: list[Confirmation | None] = []

        def send() -> list[Any]:
            after.append(self._confirmation)
            if self._may_watch:
                return [self._client.get_async(node, watch=self._node_changed) for node in self.nodes]
            return [self._client.exists_async(node) for node in self.nodes]

        self._dispatcher.submit(send, Priority.UPKEEP).then(partial(self._on_read, after))

    def _on_read(self, after: list[Confirmation | None], reply: Reply) -> None:
        self._is_reading = False
        if isinstance(reply.error, NoNodeError) or (reply.error is None and None in reply.values):
            self.end()
        elif reply.error is None:
            if confirmation := after[0]:
                self._record_confirmation(confirmation, has_nodes=True)
            if latest := self._confirmation:
                if latest is not confirmation:  # it arrived during this read, and so could not start its own
                    self.confirm(latest)
                self._on_change(self)
        elif self._may_watch and not isinstance(reply.error, UNANSWERED + ENDED):  # perhaps a watch limit
            self._may_watch = False
            self.read()

    def _node_changed(self, event: Any) -> None:
        if event.type == EventType.DELETED:
            self.end()
        elif event.type == EventType.CHANGED:
            self.read()

    def _record_confirmation(self, confirmation: Confirmation, has_nodes: bool) -> None:
        with self._guard:
            now_s = self._clock.now_s()
            self._standing(now_s)
            if confirmation.epoch == self._epoch:
                self._tenure.set_timeout(confirmation.timeout_s)
                (self._tenure.confirm if has_nodes else self._tenure.confirm_session)(confirmation.sent_s, now_s)

    def _standing(self, now_s: float) -> Standing:
        """Return SAFE, JEOPARDY or LOST. Checks the client's connection itself, since Kazoo's callbacks may lag."""
        epoch, session = self._dispatcher.epoch, session_id(self._client)
        if session not in (self.session, None) or self._client.state == KazooState.LOST:
            self._tenure.end()
        elif session is None or epoch != self._epoch:
            self._tenure.contact_lost(now_s)
            self._epoch, self._may_watch = epoch, True
        return self._tenure.standing(now_s)
