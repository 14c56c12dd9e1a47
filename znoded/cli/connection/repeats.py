"""Retries long series of requests across lost connections, and sizes their transactions to fit the timeout."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from http import HTTPStatus
from typing import Any, TypeVar

from kazoo import exceptions

from znoded.cli.connection.admin_client import AdminError
from znoded.cli.connection.kazoo_errors import CONNECTION_LOST
from znoded.cli.connection.session_factory import STATE_POLL_S
from znoded.cli.connection.zk_client import WINDOW, Connection
from znoded.cli.retries import Retrier
from znoded.common.kazoo_types import KazooLike

T = TypeVar("T")

#: The limit on the bytes of values in flight. A server that throttles requests stops reading at about 1 MiB.
WINDOW_BYTES = 512 * 1024
#: How many times a request is resent after lost connections.
MAX_REPEATS = 5


def repeated(
    connection: Connection,
    client: KazooLike,
    items: Iterable[T],
    send: Callable[[T], list[Any]],
    size: Callable[[T], int] = lambda _: 0,
) -> Iterator[tuple[T, list[Any], bool]]:
    """Pipeline the requests for each item. After a lost connection, resend all unconfirmed requests in order.

    Yields each item, its answered requests, and whether it was sent more than once. `size` gives an item's bytes.
    """
    sent: deque[tuple[T, list[Any], bool]] = deque()

    def oldest() -> tuple[T, list[Any], bool]:
        retrier = Retrier(count=MAX_REPEATS)
        while any(map(partial(_is_lost, connection), sent[0][1])) and retrier.pause():
            wait_for_reconnect(connection, client)
            for _ in range(len(sent)):
                item = sent.popleft()[0]
                sent.append((item, send(item), True))
        return sent.popleft()

    sent_bytes = 0
    for item in items:
        sent.append((item, send(item), False))
        sent_bytes += size(item)
        while len(sent) >= WINDOW or sent_bytes > WINDOW_BYTES:
            sent_bytes -= size(sent[0][0])
            yield oldest()
    while sent:
        yield oldest()


def repeated_result(connection: Connection, client: KazooLike, send: Callable[[], Any]) -> Any:
    """Send one request, retrying after lost connections, and return its result."""
    ((_, (request,), _),) = repeated(connection, client, [None], lambda _: [send()])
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


def when_available(connection: Connection, request: Callable[[], T]) -> T:
    """Return the result of an admin read, retrying until the timeout while it gets a 503, as during an election."""
    retrier = Retrier(timeout_s=connection.timeout_s)
    while True:
        try:
            return request()
        except AdminError as error:
            if error.status != HTTPStatus.SERVICE_UNAVAILABLE or not retrier.pause():
                raise


# ---- the size of transactions

#: The target duration of a transaction, as a fraction of the timeout. It is small because a rate limit may delay only
#: the next transaction, so the size overshoots by a few doublings.
TIMEOUT_SHARE = 1 / 20


class BatchSize:
    """Adapts the size of transactions so that each finishes within the timeout, even under a tenant's rate limit.

    The size starts at one, doubles after a quick batch and halves after a slow batch.
    """

    def __init__(self, largest: int, timeout_s: float) -> None:
        self.size = 1
        self._largest = largest
        self._target_s = timeout_s * TIMEOUT_SHARE
        self._start_s = time.monotonic()

    def adjust(self) -> None:
        """Double the batch size if the last batch beat the target time, else halve it. Call this after each batch."""
        start_s, self._start_s = self._start_s, time.monotonic()
        is_quick = self._start_s - start_s < self._target_s
        self.size = max(min(self.size * 2 if is_quick else self.size // 2, self._largest), 1)
