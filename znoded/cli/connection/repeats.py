"""A long series of requests: it goes on across lost connections, in transactions that fit the timeout."""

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
from znoded.cli.connection.zk_client import CONNECTION_LOST, WINDOW, Connection
from znoded.common.kazoo_types import KazooLike

T = TypeVar("T")

#: Of the values in flight. A server that delays requests stops reading at about 1 MiB.
WINDOW_BYTES = 512 * 1024
#: How often one request is sent again after the connection was lost.
MAX_REPEATS = 5


def repeated(
    connection: Connection,
    client: KazooLike,
    items: Iterable[T],
    send: Callable[[T], list[Any]],
    size: Callable[[T], int] = lambda _: 0,
) -> Iterator[tuple[T, list[Any], bool]]:
    """As `pipelined`, but after a lost connection all that is unconfirmed is sent again, in order.

    Yields each item, its answered requests, and whether it was sent more than once. `size` gives an item's bytes.
    """
    sent: deque[tuple[T, list[Any], bool]] = deque()

    def oldest() -> tuple[T, list[Any], bool]:
        for _ in range(MAX_REPEATS):
            if not any(map(partial(_is_lost, connection), sent[0][1])):
                break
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
    """The result of one request, which is sent again after a lost connection."""
    ((_, (request,), _),) = repeated(connection, client, [None], lambda _: [send()])
    return connection.result(request)


def _is_lost(connection: Connection, request: Any) -> bool:
    with suppress(exceptions.KazooException):
        connection.result(request)
    return isinstance(request.exception, CONNECTION_LOST)


def wait_for_reconnect(connection: Connection, client: KazooLike) -> None:
    """Raises ConnectionLoss after the timeout."""
    deadline_s = time.monotonic() + connection.timeout_s
    while not client.connected:
        if time.monotonic() >= deadline_s or client.client_state in ("AUTH_FAILED", "CLOSED"):
            raise exceptions.ConnectionLoss
        time.sleep(0.02)


def when_available(connection: Connection, ask: Callable[[], T]) -> T:
    """Repeats a read from an admin listener that is unavailable, as during an election, until the timeout."""
    deadline_s = time.monotonic() + connection.timeout_s
    while True:
        try:
            return ask()
        except AdminError as error:
            if error.status != HTTPStatus.SERVICE_UNAVAILABLE or time.monotonic() >= deadline_s:
                raise
        time.sleep(0.1)


# ---- the size of transactions

#: A rate may delay a transaction for the size of the one before it, so the size overshoots by a few doublings.
TIMEOUT_SHARE = 1 / 20


class BatchSize:
    """The size of a transaction that is answered in time, also under a tenant's rate.

    It starts at one, doubles while batches are quick and halves when one is slow.
    """

    def __init__(self, largest: int, timeout_s: float) -> None:
        self.size = 1
        self._largest = largest
        self._target_s = timeout_s * TIMEOUT_SHARE
        self._start_s = time.monotonic()

    def adjust(self) -> None:
        """Call it after each batch."""
        start_s, self._start_s = self._start_s, time.monotonic()
        is_quick = self._start_s - start_s < self._target_s
        self.size = max(min(self.size * 2 if is_quick else self.size // 2, self._largest), 1)
