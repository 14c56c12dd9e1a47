"""How Kazoo dials and waits for the command line."""

from __future__ import annotations

import logging
import socket
import ssl
import time
from collections import Counter
from typing import Any

from kazoo.handlers.threading import AsyncResult, KazooTimeoutError, SequentialThreadingHandler

from znoded.cli.output import printable

#: For the first TCP connect to an address. It doubles with each timeout there.
FIRST_CONNECT_TIMEOUT_S = 1.0
CLOSED = "it closes the connection"


class Handler(SequentialThreadingHandler):  # type: ignore[misc]
    """Kazoo's own spends the whole timeout on one dead host, and adds the system's CAs to the configured ones."""

    def __init__(self, context: ssl.SSLContext | None, host_count: int) -> None:
        super().__init__()
        self._context = context
        self._host_count = host_count
        self._timeouts: Counter[tuple[str, int]] = Counter()
        #: The host and port of the latest attempt.
        self.dialled: tuple[str, int] | None = None
        self.answered_s = 0.0

    def create_connection(self, address: tuple[str, int], hostname: str, timeout: float, **_: object) -> socket.socket:
        self.dialled = hostname, address[1]
        share_s = timeout / self._host_count
        try:
            stream = socket.create_connection(
                address, min(share_s, FIRST_CONNECT_TIMEOUT_S * 2 ** min(self._timeouts[address], 12))
            )
        except TimeoutError:
            self._timeouts[address] += 1
            raise
        stream.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        stream.settimeout(share_s)
        return self._context.wrap_socket(stream, server_hostname=hostname) if self._context else stream

    def async_result(self) -> Any:
        return _Result(self)


class _Result(AsyncResult):  # type: ignore[misc]
    """Its timeout counts from the server's latest answer: under a tenant's rate, a request waits for those ahead."""

    def __init__(self, handler: Handler) -> None:
        super().__init__(handler)
        self._shared = handler

    def set(self, value: object = None) -> None:
        self._shared.answered_s = time.monotonic()
        super().set(value)

    def set_exception(self, exception: BaseException) -> None:
        self._shared.answered_s = time.monotonic()
        super().set_exception(exception)

    def get(self, block: bool = True, timeout: float | None = None) -> Any:
        left_s = timeout
        while block and timeout and left_s and left_s > 0 and not self.ready():
            self.wait(left_s)
            left_s = self._shared.answered_s + timeout - time.monotonic()
        if block and timeout and not self.ready():
            raise KazooTimeoutError
        return super().get(block, timeout)


class Problems(logging.Handler):
    """Keeps what Kazoo logs while it tries to connect."""

    def __init__(self, handler: Handler) -> None:
        super().__init__()
        self._handler = handler
        #: The latest of each host and port.
        self.causes: dict[tuple[str, int], str] = {}
        self.unresolved: dict[str, str] = {}
        self.refusals = 0
        self.has_login_failed = False

    def emit(self, record: logging.LogRecord) -> None:
        message = record.getMessage().removeprefix("Connection dropped: ").removeprefix("socket connection error: ")
        self.refusals += any(sign in message for sign in ("refused", "Cannot resolve", "CERTIFICATE", "UNKNOWN_CA"))
        self.has_login_failed |= message.startswith("AUTH_FAILED")
        if message.startswith("Cannot resolve") and isinstance(record.args, tuple):
            self.unresolved[str(record.args[0])] = "the name does not resolve"
        elif self._handler.dialled and not message.startswith("Transition"):
            if any(sign in message for sign in ("broken", "Broken", "reset by peer", "EOF", "WRONG_VERSION")):
                message = CLOSED
            elif message in ("None", "timed out") or "time-out" in message:
                message = "no answer"
            elif "CERTIFICATE_VERIFY_FAILED" in message:
                option = "--tls-any-name skips this check" if "mismatch" in message else "--tls-ca names its CA"
                message = f"the server's certificate is not accepted ({option}): {message}"
            elif "CERTIFICATE" in message or "UNKNOWN_CA" in message:
                message = f"it requires a client certificate that it trusts (--tls-cert): {message}"
            self.causes[self._handler.dialled] = printable(message)
