"""Retries long series of requests across lost connections, and sizes their transactions to fit the timeout."""

from __future__ import annotations

import math
import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import Any, cast

from kazoo import exceptions

from znoded.cli.connection.bursts import DISCARDED, Burst, Reply, Request
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST, ERRORS
from znoded.cli.connection.session_factory import STATE_POLL_S
from znoded.cli.connection.zk_client import Connection
from znoded.cli.retries import Retrier
from znoded.common.kazoo_types import KazooLike

#: How many times a request is resent after lost connections.
MAX_REPEATS = 5
#: The most reads in flight. A server may hold all their replies in memory, and each may have a megabyte.
BURST_READS = 128
#: A burst of reads ends at this size of its requests, which the buffers of any socket hold.
BURST_BYTES = 32 * 1024
#: The replies to a burst should have about this size. It keeps at most twice as much, and one more reply.
REPLY_BYTES = 2 << 20
_LOST_CODES = frozenset(each.code for each in CONNECTION_LOST)


class ReadWindow:
    """Adapts the number of reads in a burst to the size of the last replies, so that few have to be discarded."""

    def __init__(self) -> None:
        self.size = BURST_READS

    def adjust(self, burst: Burst) -> None:
        """Shrink the window after large replies. Let it double after a full burst of small ones."""
        fitting = max(len(burst.requests) * REPLY_BYTES // max(burst.reply_bytes, 1), 1)
        if burst.reply_bytes > REPLY_BYTES or len(burst.requests) >= self.size:
            self.size = min(fitting, 2 * self.size, BURST_READS)


def read_replies(
    connection: Connection, client: KazooLike, requests: Iterable[Request], window: ReadWindow | None = None
) -> Iterator[Reply]:
    """Yield the reply to each read, in order. A read is sent again if its reply is lost or discarded.

    The next burst is on its way while the caller handles the replies to the last.
    """
    unsent, again, replies = iter(requests), deque[Request](), list[Reply]()
    window, retrier = window or ReadWindow(), Retrier(count=MAX_REPEATS)
    while reads := _next_burst(again, unsent, window.size):
        burst = Burst(client, reads, connection.timeout_s, 2 * REPLY_BYTES)
        yield from replies
        replies = []
        error = _collect(burst, replies)
        again.extendleft(reversed(reads[len(replies) :]))
        if replies:
            retrier.reset()
            window.adjust(burst)
        if error:
            if not (isinstance(error, CONNECTION_LOST) and retrier.pause()):
                yield from replies
                raise error
            wait_for_reconnect(connection, client)
    yield from replies


def _next_burst(again: deque[Request], unsent: Iterator[Request], count: int) -> list[Request]:
    """Take up to `count` requests, first those to send `again`."""
    burst, size_bytes = list[Request](), 0
    while len(burst) < count and size_bytes < BURST_BYTES:
        if (request := again.popleft() if again else next(unsent, None)) is None:
            break
        burst.append(request)
        size_bytes += len(request[1])
    return burst


def _collect(burst: Burst, replies: list[Reply]) -> Exception | None:
    """Append a burst's replies up to the first discarded one, and return the error that cut them short, if any."""
    try:
        for reply in burst:
            if reply is DISCARDED:
                break
            if reply[0] in _LOST_CODES:
                raise exceptions.EXCEPTIONS[reply[0]]()
            replies.append(reply)
    except ERRORS as error:
        return cast(Exception, error)
    return None


def repeated_result(connection: Connection, client: KazooLike, send: Callable[[], Any]) -> Any:
    """Send one request, retrying after lost connections, and return its result."""
    request, retrier = send(), Retrier(count=MAX_REPEATS)
    while _is_lost(connection, request) and retrier.pause():
        wait_for_reconnect(connection, client)
        request = send()
    return connection.result(request)


def _is_lost(connection: Connection, request: Any) -> bool:
    with suppress(exceptions.KazooException):
        connection.result(request)
    return isinstance(request.exception, CONNECTION_LOST)


def wait_for_reconnect(connection: Connection, client: KazooLike) -> None:
    """Block until the client is connected again. Raise ConnectionLoss on timeout, or if the client is closed."""
    retrier = Retrier(timeout_s=connection.timeout_s, max_s=STATE_POLL_S)
    while not client.connected:
        if client.client_state in ("AUTH_FAILED", "CLOSED") or not retrier.pause():
            raise exceptions.ConnectionLoss


# ---- the size of transactions

#: The target duration of a transaction, as a fraction of the timeout. It is small because a rate limit may delay only
#: the next transaction, so the size overshoots by a few doublings.
TIMEOUT_SHARE = 1 / 20
#: Roughly how long a server takes to apply one write of a transaction. Meanwhile it serves nobody else.
APPLY_WRITE_S = 15e-6
#: The bounds of the largest transaction. The lower is where the cost of a round trip no longer counts much.
NEAR_WRITES, FAR_WRITES = 128, 500


class BatchSize:
    """Adapts the size of transactions so that each finishes within the timeout, even under a tenant's rate limit.

    The size doubles after a quick batch and halves after a slow batch. It grows until applying a batch takes about as
    long as the quickest round trip, so that other clients wait at most twice as long as usual.
    """

    def __init__(self, first: int, timeout_s: float) -> None:
        self.size = first
        self._target_s = timeout_s * TIMEOUT_SHARE
        self._quickest_s = math.inf
        self._start_s = time.monotonic()

    def adjust(self) -> None:
        """Double the batch size if the last batch beat the target time, else halve it. Call this after each batch."""
        start_s, self._start_s = self._start_s, time.monotonic()
        took_s = self._start_s - start_s
        self._quickest_s = min(self._quickest_s, took_s)
        largest = min(max(int(self._quickest_s / APPLY_WRITE_S), NEAR_WRITES), FAR_WRITES)
        self.size = max(min(self.size * 2 if took_s < self._target_s else self.size // 2, largest), 1)
