"""Applies the lock-delay to a lease that is lost while its session lives on, as after an outage.

The server delays a lock only when a session expires. So the client does as the server would: it renames the znodes,
which then block the queue without holding the lock.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import partial
from typing import Any

from kazoo.exceptions import NoNodeError
from kazoo.protocol.paths import _prefix_root
from kazoo.protocol.serialization import GetData
from kazoo.protocol.states import KazooState

from znoded.common.kazoo_types import KazooLike
from znoded.common.lock_queue import DELAY_ROOT, KEPT, MAX_DELAY_MS, parse_delay_ms
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import per_client, send_request
from znoded.recipes.dispatcher import Dispatcher, Reply, Steps

#: It differs from the server's prefix, since what the server keeps is not the client's to delete.
_PREFIX = f"{KEPT.decode()}lost-"


class LockDelay:
    """The delay of one lost lease, whose znodes are `nodes`."""

    def __init__(self, client: KazooLike, path: str, nodes: Sequence[str], clock: Clock) -> None:
        #: Set when the delay has begun, or there is none.
        self.is_decided: Event = client.handler.event_object()
        #: The new names, which exist if the renaming succeeded.
        self.kept: list[str] = []
        #: The znodes are kept at least until this time, which the application has from `Lease.remaining_s`.
        self.promised_s = -math.inf
        self._client = client
        self._path = path
        self._nodes = nodes
        self._clock = clock
        self._over = Reply()

    @property
    def is_over(self) -> bool:
        return self._over.is_done

    def end(self) -> None:
        """End the delay now. Any thread may call it."""
        self._over.finish([None])
        self.is_decided.set()

    def wait(self) -> Steps:
        """Keep the znodes that are left until the delay is over. If renaming is refused, they keep their names."""
        if self.is_over:
            return
        delay_ms = _delay_ms((yield self._read_delay))
        left: dict[str, bytes] = {}
        for node in self._nodes if delay_ms or self._is_promised else ():
            reply = yield partial(self._read, node)
            if not isinstance(reply.error, NoNodeError):
                left[node] = b"" if reply.error else reply.result()[0]
        if len(left) < len(self._nodes):  # whoever deleted one wants the lock freed
            self.promised_s = -math.inf
        if left and (delay_ms or self._is_promised) and not self.is_over:
            self.kept = [f"{self._path}/{_PREFIX}{node.rpartition('/')[2]}" for node in left]
            yield partial(self._rename, left)
            self._end_at(self._clock.now_s() + delay_ms / 1000)
            self.is_decided.set()
            yield self._over
        self.end()

    @property
    def _is_promised(self) -> bool:
        return self._clock.now_s() < self.promised_s

    def _end_at(self, ends_s: float) -> None:
        if self.is_over or self._clock.now_s() >= max(ends_s, self.promised_s) or self._client.state == KazooState.LOST:
            self.end()
        else:
            per_client(self._client, Dispatcher).retry_later(partial(self._end_at, ends_s))

    def _read_delay(self) -> list[Any]:
        """Read the setting, which is outside the client's chroot."""
        request = GetData(DELAY_ROOT.decode() + _prefix_root(self._client.chroot, self._path), None)
        return [send_request(self._client, request.type, request.serialize(), request.deserialize)]

    def _read(self, node: str) -> list[Any]:
        return [self._client.get_async(node)]

    def _rename(self, left: dict[str, bytes]) -> list[Any]:
        transaction = self._client.transaction()
        for (node, data), kept in zip(left.items(), self.kept, strict=True):
            transaction.delete(node)
            transaction.create(kept, data, ephemeral=True)
        return [transaction.commit_async()]


def _delay_ms(setting: Reply) -> int:
    """The delay in a reply. One that cannot be read counts as the longest."""
    if setting.error:
        return 0 if isinstance(setting.error, NoNodeError) else MAX_DELAY_MS
    return parse_delay_ms(setting.result()[0] or b"")
