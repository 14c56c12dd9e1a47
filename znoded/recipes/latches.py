"""Detects a Curator LeaderLatch on an election's path. A latch cannot see our znodes, so it would lead beside us."""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any

from kazoo.protocol.paths import _prefix_root

from znoded.common.kazoo_types import KazooLike
from znoded.common.lock_queue import is_latch
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Priority, Reply
from znoded.recipes.errors import LatchConflict
from znoded.recipes.session import ENDED, UNANSWERED

log = logging.getLogger("znoded.recipes")


class LatchWatch:
    """Watches the children of `path` while `is_needed()`, and calls `on_latch` if one of them is a latch's znode."""

    def __init__(
        self, client: KazooLike, path: str, is_needed: Callable[[], bool], on_latch: Callable[[], object]
    ) -> None:
        self._client = client
        self._dispatcher = per_client(client, Dispatcher)
        self._path = path
        self._is_needed = is_needed
        self._on_latch = on_latch
        self._is_reading = self._is_outdated = False
        #: Whether the last listing and the reads of its znodes succeeded.
        self._is_checked = False

    def renew(self) -> None:
        """List the children again if the watch is not set, as after a reconnect or a refusal. Call it periodically."""
        watchers = self._client._child_watchers.get(_prefix_root(self._client.chroot, self._path), ())
        if not (self._is_reading or (self._is_checked and self._read in watchers)):
            self._read()

    def _read(self, _event: object = None) -> None:
        self._is_outdated = True
        if not self._is_reading and self._is_needed():
            self._is_reading, self._is_outdated, self._is_checked = True, False, False
            self._list(is_watching=True)

    def _list(self, is_watching: bool) -> None:
        def send() -> list[Any]:
            return [self._client.get_children_async(self._path, self._read if is_watching else None)]

        self._dispatcher.submit(send, Priority.UPKEEP).then(partial(self._on_listed, is_watching))

    def _on_listed(self, is_watching: bool, reply: Reply) -> None:
        if reply.error is None:
            self._check([name for name in reply.result() if is_latch(name.encode())])
        elif is_watching and not isinstance(reply.error, UNANSWERED + ENDED):  # perhaps a watch limit
            self._list(is_watching=False)
        else:
            self._finish()

    def _check(self, names: list[str]) -> None:
        """Read one of the znodes `names` after the other, since a persistent one is no latch."""
        if not names:
            self._is_checked = True
            self._finish()
            return
        node = f"{self._path}/{names.pop()}"

        def on_stat(reply: Reply) -> None:
            if isinstance(reply.error, UNANSWERED + ENDED):
                self._finish()
            elif reply.error is None and not (reply.result() and reply.result().ephemeralOwner):
                self._check(names)
            elif self._is_needed():  # a znode that cannot be read counts as what its name says
                log.warning("the leader gives up its lease: %s", LatchConflict(self._path))
                self._on_latch()

        self._dispatcher.submit(lambda: [self._client.exists_async(node)], Priority.UPKEEP).then(on_stat)

    def _finish(self) -> None:
        self._is_reading = False
        if self._is_outdated:
            self._read()
