"""Adapts Kazoo to the command line: connect and request timeouts, TLS, and capture of connection errors."""

from __future__ import annotations

import logging
import random
import socket
import ssl
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, cast
from weakref import WeakSet

from kazoo.exceptions import ConnectionClosedError, KazooException, SASLException, SessionClosedRequireSaslError
from kazoo.handlers.threading import AsyncResult, KazooTimeoutError, SequentialThreadingHandler
from kazoo.retry import KazooRetry

from znoded.cli.connection.servers import Dial
from znoded.cli.output import printable
from znoded.cli.retries import Retrier
from znoded.cli.signals import SIGNAL_CHECK_S
from znoded.common.addresses import Address
from znoded.common.dialer import Dialer, doubled
from znoded.common.kazoo_types import KazooLike
from znoded.common.tls_causes import refused_certificate

#: The initial timeout of a TCP connect to an address, and of a handshake. It doubles with each timeout.
FIRST_CONNECT_TIMEOUT_S = 1.0
#: The first and the longest pause between rounds of connection attempts, before jitter shortens it.
FIRST_RECONNECT_S, MAX_RECONNECT_S = 0.07, 0.7
CLOSED = "it closes the connection"


class Handler(SequentialThreadingHandler):  # type: ignore[misc]
    """A Kazoo handler that verifies each server, and connects with short timeouts and the command's TLS context.

    Kazoo's default handler spends the whole timeout on one dead host, and also trusts the system's CAs.
    """

    def __init__(
        self,
        context: Callable[[], ssl.SSLContext | None],
        verify: Callable[[Address, Dial], None],
        host_count: int,
        timeout_s: float,
    ) -> None:
        super().__init__()
        self._context = context
        self._verify = verify
        self._host_count = host_count
        self._share_s = timeout_s / host_count
        self._dialer = Dialer(FIRST_CONNECT_TIMEOUT_S)
        self._silent_handshakes = 0
        self._in_handshake: WeakSet[socket.socket] = WeakSet()
        #: The host and port of the latest attempt.
        self.dialled: tuple[str, int] | None = None
        self.answered_s = 0.0
        #: How many requests have succeeded.
        self.success_count = 0
        #: Whether the server demanded a login. Only one request gets that error; the rest see a closed connection.
        self.needs_login = False

    def create_connection(self, address: tuple[str, int], hostname: str, timeout: float, **_: object) -> socket.socket:
        self.dialled = hostname, address[1]
        share_s = min(timeout, self._share_s)
        dial, timeouts = partial(self._dial, address, hostname, share_s), self._dialer.timeouts[address]
        try:
            self._verify(Address(hostname, address[1]), dial)
            stream = dial()
        except TimeoutError:
            self._silent_handshakes += self._dialer.timeouts[address] == timeouts
            raise
        stream.settimeout(share_s)
        self._in_handshake.add(stream)
        return stream

    def _dial(self, address: tuple[str, int], hostname: str, share_s: float) -> socket.socket:
        stream = self._dialer.dial(address, share_s, partial(socket.create_connection, address))
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream.settimeout(self._handshake_s(share_s))
        return context.wrap_socket(stream, server_hostname=hostname) if (context := self._context()) else stream

    def select(self, readers: list[Any], writers: list[Any], others: list[Any], timeout: float) -> Any:
        """Wait for sockets. Use a short timeout in a handshake, since a frozen server still accepts connections."""
        if len(readers) != 1 or readers[0] not in self._in_handshake:
            return super().select(readers, writers, others, timeout)
        self._in_handshake.discard(readers[0])
        ready = super().select(readers, writers, others, self._handshake_s(timeout))
        self._silent_handshakes = 0 if ready[0] else self._silent_handshakes + 1
        return ready

    def _handshake_s(self, max_s: float) -> float:
        """Return the handshake timeout, at most `max_s`. It doubles after each timeout, in case the leader is slow."""
        return doubled(FIRST_CONNECT_TIMEOUT_S, self._silent_handshakes, max_s) if self._host_count > 1 else max_s

    def spawn(self, function: Callable[..., object], *arguments: object, **options: object) -> Any:
        """Run `function` on a thread, and ignore Kazoo's exceptions: they are already captured from Kazoo's log."""

        def work() -> None:
            with suppress(KazooException):
                function(*arguments, **options)

        return super().spawn(work)

    def async_result(self) -> Any:
        return _Result(self)


class Reconnects(KazooRetry):  # type: ignore[misc]
    """Pauses between Kazoo's rounds of connection attempts. The command ends them, or says why it waits.

    Kazoo's own policy takes each handshake for progress, even if the server drops the connection right after it.
    """

    def __init__(self, handler: Handler) -> None:
        super().__init__()
        self._handler = handler
        self._retrier = Retrier(first_s=FIRST_RECONNECT_S, max_s=MAX_RECONNECT_S, jitter=random.random)

    def copy(self) -> Reconnects:
        return self

    def __call__(self, try_each_host: Callable[..., object], *arguments: object) -> object:
        """Run one round, and pause if it ends without a connection. Kazoo calls this until the client is stopped."""
        success_count = self._handler.success_count
        with suppress(*self.retry_exceptions):
            return try_each_host(*arguments)
        if self._handler.success_count > success_count:
            self._retrier.reset()
        self._retrier.pause()
        return None


def dialled_by(client: KazooLike) -> tuple[str, int]:
    """Return the host and port that a command's client dialled last. The client must have been connected."""
    return cast(tuple[str, int], cast(Handler, client.handler).dialled)


class _Result(AsyncResult):  # type: ignore[misc]
    """An AsyncResult whose timeout restarts with any reply, since requests queue up under a tenant's rate limit."""

    def __init__(self, handler: Handler) -> None:
        super().__init__(handler)
        self._shared = handler

    def set(self, value: object = None) -> None:
        self._shared.answered_s = time.monotonic()
        self._shared.success_count += 1
        super().set(value)

    def set_exception(self, exception: BaseException) -> None:
        # Kazoo catches everything while it queues a request, and reports a closed connection, which we would retry.
        if isinstance(exception, ConnectionClosedError) and isinstance(sys.exception(), KeyboardInterrupt):
            raise KeyboardInterrupt
        self._shared.answered_s = time.monotonic()
        self._shared.needs_login |= isinstance(exception, SessionClosedRequireSaslError)
        super().set_exception(exception)

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        start_s, left_s = time.monotonic(), timeout
        while block and timeout and left_s and left_s > 0 and not self.ready():
            self.wait(min(left_s, SIGNAL_CHECK_S))
            left_s = max(start_s, self._shared.answered_s) + timeout - time.monotonic()
        if block and timeout and not self.ready():
            raise KazooTimeoutError
        return super().get(block, timeout)


class ConnectErrors(logging.Handler):
    """A log handler that collects the causes of connection and login failures from Kazoo's log."""

    def __init__(self, handler: Handler) -> None:
        super().__init__()
        self._handler = handler
        #: The latest cause of failure for each host and port.
        self.causes: dict[tuple[str, int], str] = {}
        self.unresolved: dict[str, str] = {}
        self.refusals = 0
        self.has_login_failed = False

    def emit(self, record: logging.LogRecord) -> None:
        message = record.getMessage().removeprefix("Connection dropped: ").removeprefix("socket connection error: ")
        self.refusals += any(sign in message for sign in ("refused", "Cannot resolve", "CERTIFICATE", "UNKNOWN_CA"))
        error = record.exc_info[1] if record.exc_info else None
        is_refused = isinstance(error, (SASLException, SessionClosedRequireSaslError))
        self.has_login_failed |= is_refused or message.startswith("AUTH_FAILED")
        if message.startswith("Cannot resolve") and isinstance(record.args, tuple):
            self.unresolved[str(record.args[0])] = "the name does not resolve"
        elif self._handler.dialled and not message.startswith("Transition"):
            self.causes[self._handler.dialled] = cause_in(message)


def cause_in(message: str) -> str:
    """Translate a connection error's message into a cause to show to the user."""
    if any(sign in message for sign in ("broken", "Broken", "reset by peer", "EOF", "WRONG_VERSION")):
        return CLOSED
    if message in ("", "None") or "timed out" in message or "time-out" in message:
        return "no answer"
    if "CERTIFICATE_VERIFY_FAILED" in message:
        option = "--tls-any-name skips this check" if "mismatch" in message else "--tls-ca names its CA"
        message = f"the server's certificate is not accepted ({option}): {message}"
    elif cause := refused_certificate(message, "--tls-cert"):
        message = f"{cause}: {message}"
    return printable(message)
