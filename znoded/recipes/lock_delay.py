"""Keeps others from taking a lock for a configured time (its lock-delay) after its holder had to give it up.

The server does this when a session expires. But a holder may also give up during an outage that its session survives.
The client then replaces its lock znodes with placeholders, which keep the waiters waiting until the delay is over.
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

from znoded.common.acls import Acl
from znoded.common.kazoo_types import KazooLike
from znoded.common.lock_queue import DELAY_ROOT, KEPT, found_delay_ms
from znoded.recipes.clock import Clock, Event
from znoded.recipes.connection import per_client, send_request
from znoded.recipes.dispatcher import POLL_S, Dispatcher, Reply, Steps

#: The prefix of renamed znodes. It differs from the server's prefix, since the client must not delete the server's.
_PREFIX = f"{KEPT.decode()}lost-"


class LockDelay:
    """Keeps others from taking a lost lock for a configured time (the lock-delay), so that its holder can stop."""

    def __init__(self, client: KazooLike, path: str, nodes: Sequence[str], acl: Acl, clock: Clock) -> None:
        #: Set once the delay has begun, or is known not to apply.
        self.is_decided: Event = client.handler.event_object()
        #: The znodes' new paths. They exist only if the renaming succeeded.
        self.kept: list[str] = []
        #: The znodes are kept at least until this time, which `Lease.remaining_s` has promised to the application.
        self.promised_s = -math.inf
        self._client = client
        self._path = path
        self._nodes = nodes
        self._acl = acl
        self._clock = clock
        self._ended = Reply()

    @property
    def has_ended(self) -> bool:
        return self._ended.is_done

    def end(self) -> None:
        """Cut the lock-delay short, so that the lost lock's znodes can be deleted now. Any thread may call this."""
        self._ended.finish([None])
        self.is_decided.set()

    def wait(self) -> Steps:
        """Keep a lost lock blocked for its configured lock-delay. This coroutine yields the requests to send.

        It replaces the holder's znodes with placeholders that only block waiters. If that fails, the originals stay.
        """
        if self.has_ended:
            return
        delay_ms = _delay_ms((yield self._read_delay))
        left: dict[str, bytes] = {}
        for node in self._nodes if delay_ms or self._is_promised else ():
            reply = yield partial(self._read, node)
            if not isinstance(reply.error, NoNodeError):
                left[node] = b"" if reply.error else reply.result()[0]
        if len(left) < len(self._nodes):  # a znode was deleted, which is a request to free the lock
            self.promised_s = -math.inf
        if left and (delay_ms or self._is_promised) and not self.has_ended:
            self.kept = [f"{self._path}/{_PREFIX}{node.rpartition('/')[2]}" for node in left]
            yield partial(self._rename, left)
            self._end_at(self._clock.now_s() + delay_ms / 1000)
            self.is_decided.set()
            yield self._ended
        self.end()

    @property
    def _is_promised(self) -> bool:
        return self._clock.now_s() < self.promised_s

    def _end_at(self, ends_s: float) -> None:
        if (
            self.has_ended
            or self._clock.now_s() >= max(ends_s, self.promised_s)
            or self._client.state == KazooState.LOST
        ):
            self.end()
        else:
            per_client(self._client, Dispatcher).after(POLL_S).then(lambda _timer: self._end_at(ends_s))

    def _read_delay(self) -> list[Any]:
        """Send a read of the znode, outside the chroot, that sets this lock's lock-delay. Return its async result."""
        request = GetData(DELAY_ROOT.decode() + _prefix_root(self._client.chroot, self._path), None)
        return [send_request(self._client, request.type, request.serialize(), request.deserialize)]

    def _read(self, node: str) -> list[Any]:
        return [self._client.get_async(node)]

    def _rename(self, left: dict[str, bytes]) -> list[Any]:
        transaction = self._client.transaction()
        for (node, data), kept in zip(left.items(), self.kept, strict=True):
            transaction.delete(node)
            transaction.create(kept, data, self._acl, ephemeral=True)
        return [transaction.commit_async()]


def _delay_ms(setting: Reply) -> int:
    """Return how long a lost lock stays blocked, from the reply to a getData of its setting."""
    if setting.error:
        return found_delay_ms(None, is_readable=isinstance(setting.error, NoNodeError))
    return found_delay_ms(setting.result()[0])
