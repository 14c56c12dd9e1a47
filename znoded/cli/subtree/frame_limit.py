"""Finds out how large a request the server accepts. No server reports its limit."""

from __future__ import annotations

import math
from contextlib import suppress

from kazoo.exceptions import BadArgumentsError, NoAuthError, NoNodeError

from znoded.cli.connection.repeats import wait_for_reconnect
from znoded.cli.connection.zk_client import CONNECTION_LOST
from znoded.cli.retries import Retrier
from znoded.cli.subtree.tree_reader import LiveTree
from znoded.jute.ops import Op
from znoded.jute.records import PathWatchRequest
from znoded.recipes.connection import send_request

#: A request body that every server accepts.
SMALL_BYTES = 1000


class FrameLimit:
    """Probes the server's limit with padded `exists` requests, and remembers the answers."""

    def __init__(self, tree: LiveTree) -> None:
        self._tree = tree
        self._accepted_bytes, self._refused_bytes = SMALL_BYTES, math.inf

    def accepts(self, body_bytes: int) -> bool:
        """Return whether the server accepts a request body of this size."""
        if self._accepted_bytes < body_bytes < self._refused_bytes:
            if self._probe(body_bytes):
                self._accepted_bytes = body_bytes
            else:
                self._refused_bytes = body_bytes
        return body_bytes <= self._accepted_bytes

    def allows_batch(self, body_bytes: int) -> bool:
        """Return whether a batch may grow to this size. Probes in doublings, so it may deny up to half of the limit."""
        while body_bytes > self._accepted_bytes and self.accepts(2 * self._accepted_bytes):
            pass
        return body_bytes <= self._accepted_bytes

    def _probe(self, body_bytes: int) -> bool:
        """Send one probe. A lost connection is a refusal only the second time, since a failover may be its cause."""
        connection, client, retrier = self._tree.connection, self._tree.client, Retrier(count=1)
        body = (
            PathWatchRequest(self._tree.connection.server_path("/").encode(), False).encode().ljust(body_bytes, b"\0")
        )
        while True:
            try:
                with suppress(NoAuthError, NoNodeError):
                    connection.result(send_request(client, Op.EXISTS, body, lambda _data, _at: None))
                return True
            except BadArgumentsError:
                return False
            except CONNECTION_LOST:
                may_repeat = retrier.pause()
                wait_for_reconnect(connection, client)
                if not may_repeat:
                    return False
