"""Finds out a Kazoo client's negotiated session timeout, and classifies errors by whether the session survives."""

from __future__ import annotations

import re
import socket
import struct
import threading
from contextlib import closing, suppress
from typing import Final

from kazoo.exceptions import (
    AuthFailedError,
    ConnectionClosedError,
    ConnectionLoss,
    OperationTimeoutError,
    SessionExpiredError,
    SessionMovedError,
)

from znoded.common.kazoo_types import KazooLike
from znoded.recipes.connection import per_client
from znoded.recipes.dispatcher import Dispatcher, Reply
from znoded.recipes.errors import SessionTimeoutUnknown
from znoded.recipes.retry import Retry

#: Errors after which the request may or may not have been applied. The session continues.
UNANSWERED: Final = (ConnectionLoss, OperationTimeoutError, SessionMovedError)
#: Errors that mean that the session has ended, and its ephemeral znodes with it.
ENDED: Final = (SessionExpiredError, ConnectionClosedError, AuthFailedError)

#: The number of attempts to query the session timeout, and the pause between them.
TRIES, PAUSE_S = 3, 0.5

MAX_CONF_BYTES = 64 * 1024
_LIMIT = re.compile(r"(min|max)SessionTimeout=(\d+)\s")
#: Length, protocol version, last zxid, timeout, session id, password with its length, read-only.
_CONNECT_REQUEST = struct.Struct(">iiqiqi16s?")
#: Length, protocol version, timeout.
_CONNECT_RESPONSE_START = struct.Struct(">iii")
#: Length, xid, closeSession.
_CLOSE_SESSION = struct.pack(">iii", 8, 1, -11)
_PASSWORD_BYTES = 16


class SessionTimeout:
    """Queries the negotiated session timeout once per connection. Kazoo stores only the requested timeout."""

    def __init__(self, client: KazooLike) -> None:
        self._client = client
        self._dispatcher = per_client(client, Dispatcher)
        self._guard = threading.Lock()
        self._latest = Reply()

    def fetch(self) -> Reply:
        """Return a future for the session timeout in seconds. Each connection negotiates its own timeout.

        The future fails with SessionTimeoutUnknown, or with ConnectionLoss if the connection is down or has changed.
        """
        with self._guard:
            if self._latest.epoch == self._dispatcher.epoch and self._latest.error is None:
                return self._latest
            reply = self._latest = Reply()
            reply.epoch = self._dispatcher.epoch
        try:
            self._client.handler.spawn(self._query, reply)
        except RuntimeError as error:
            reply.finish([], SessionTimeoutUnknown(f"cannot ask for the session timeout: {error}"))
        return reply

    def _query(self, reply: Reply) -> None:
        """Ask the server which session timeout it grants, and put it in `reply`. May block for a session timeout."""

        def is_outdated() -> bool:
            if reply.epoch != self._dispatcher.epoch or not self._client.connected:
                reply.finish([], ConnectionLoss())
            return reply.is_done

        retry = Retry(PAUSE_S, PAUSE_S)
        with self._dispatcher.after_each_loss(is_outdated):
            for _ in range(TRIES):
                timeout_ms = None if is_outdated() else granted_timeout_ms(self._client)
                if is_outdated():
                    return
                if timeout_ms:
                    reply.finish([timeout_ms / 1000])
                    return
                self._client.handler.sleep_func(retry.pause_s())
        reply.finish([], SessionTimeoutUnknown("the server does not tell which session timeout it grants"))


def granted_timeout_ms(client: KazooLike) -> int | None:
    """Ask the connected server which session timeout it grants this client. Blocks; returns None without an answer.

    First tries the four-letter word `conf`, which is cheap but may be disabled. Then opens and closes a trial session,
    which costs two writes.
    """
    for query in (_from_conf, _from_trial_session):
        with (
            suppress(Exception),
            closing(connect_again(client, client._session_timeout / 1000)) as connection,
        ):  # any error counts as no answer
            if timeout_ms := query(connection, int(client._session_timeout)):
                return timeout_ms
    return None


def _from_conf(connection: socket.socket, wanted_ms: int) -> int | None:
    connection.sendall(b"conf")
    response = ""
    while len(response) < MAX_CONF_BYTES and (part := connection.recv(MAX_CONF_BYTES)):
        response += str(part, "utf-8", "replace")
        limits = {name: int(value) for name, value in _LIMIT.findall(response)}
        if limits.keys() == {"min", "max"}:
            return min(max(wanted_ms, limits["min"]), limits["max"])
    return None


def _from_trial_session(connection: socket.socket, wanted_ms: int) -> int | None:
    connection.sendall(
        _CONNECT_REQUEST.pack(_CONNECT_REQUEST.size - 4, 0, 0, wanted_ms, 0, _PASSWORD_BYTES, b"", False)
    )
    response = b""
    while len(response) < _CONNECT_RESPONSE_START.size:
        if not (part := connection.recv(MAX_CONF_BYTES)):
            return None
        response += part
    timeout_ms: int = _CONNECT_RESPONSE_START.unpack_from(response)[2]
    with suppress(OSError):  # if the close fails, the trial session expires
        connection.sendall(_CLOSE_SESSION)
        connection.recv(MAX_CONF_BYTES)
    return timeout_ms if timeout_ms > 0 else None


def connect_again(client: KazooLike, timeout_s: float) -> socket.socket:
    """Open another socket to the server that the client is connected to."""
    connected = client._connection._socket
    peer = connected.getpeername()[:2]
    return connect(client, getattr(connected, "server_hostname", None) or peer[0], peer, timeout_s)


def connect(client: KazooLike, host: str, address: tuple[str, int], timeout_s: float) -> socket.socket:
    """Open a socket with the client's TLS settings.

    Kazoo's `client.command` cannot be used: it checks the certificate against the port instead of the host name.
    """
    return client.handler.create_connection(
        address,
        hostname=host,
        timeout=timeout_s,
        use_ssl=client.use_ssl,
        ca=client.ca,
        certfile=client.certfile,
        keyfile=client.keyfile,
        keyfile_password=client.keyfile_password,
        verify_certs=client.verify_certs,
        check_hostname=client.check_hostname,
    )
