"""Finds out how large a request the server accepts."""

from __future__ import annotations

import math

from kazoo import exceptions

from znoded.cli.connection.bursts import Burst
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST
from znoded.cli.subtree.tree_reader import EXISTS, LiveTree
from znoded.jute.primitives import encode_ustring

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
        connection, client = self._tree.connection, self._tree.client
        body = (encode_ustring(connection.server_path("/").encode()) + b"\0").ljust(body_bytes, b"\0")
        for _ in range(2):
            try:
                ((error, _),) = Burst(client, [(EXISTS, body)], connection.timeout_s)
                if error not in (0, exceptions.NoAuthError.code, exceptions.NoNodeError.code):
                    raise exceptions.EXCEPTIONS[error]()
                return True
            except exceptions.BadArgumentsError:
                break
            except CONNECTION_LOST:
                self._tree.sync()  # waits for the reconnect
        return False
