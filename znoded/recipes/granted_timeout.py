"""Which session timeout a server grants a Kazoo client, asked on a connection of its own to the same server."""

from __future__ import annotations

import re
import struct
from contextlib import closing, suppress
from typing import Any

CONF_BYTES_MOST = 64 * 1024
_LIMIT = re.compile(r"(min|max)SessionTimeout=(\d+)\s")
#: Length, protocol version, last zxid, timeout, session id, password with its length, read-only.
_CONNECT_REQUEST = struct.Struct(">iiqiqi16s?")
#: Length, protocol version, timeout.
_CONNECT_RESPONSE_START = struct.Struct(">iii")
#: Length, xid, closeSession.
_CLOSE_SESSION = struct.pack(">iii", 8, 1, -11)
_PASSWORD_BYTES = 16


def granted_timeout_ms(client: Any) -> int | None:
    """The timeout of the client's present connection; None if the server does not tell. Blocks.

    The word `conf` costs the server nothing. A trial session costs it two writes, but is never disallowed.
    """
    for ask in (_from_conf, _from_trial_session):
        with suppress(Exception), closing(_connect(client)) as connection:  # whatever it is, there is no answer
            if timeout_ms := ask(connection, int(client._session_timeout)):
                return timeout_ms
    return None


def _from_conf(connection: Any, wanted_ms: int) -> int | None:
    connection.sendall(b"conf")
    told = ""
    while len(told) < CONF_BYTES_MOST and (part := connection.recv(CONF_BYTES_MOST)):
        told += str(part, "utf-8", "replace")
        limits = {name: int(value) for name, value in _LIMIT.findall(told)}
        if limits.keys() == {"min", "max"}:
            return min(max(wanted_ms, limits["min"]), limits["max"])
    return None


def _from_trial_session(connection: Any, wanted_ms: int) -> int | None:
    connection.sendall(
        _CONNECT_REQUEST.pack(_CONNECT_REQUEST.size - 4, 0, 0, wanted_ms, 0, _PASSWORD_BYTES, b"", False)
    )
    response = b""
    while len(response) < _CONNECT_RESPONSE_START.size:
        if not (part := connection.recv(CONF_BYTES_MOST)):
            return None
        response += part
    timeout_ms: int = _CONNECT_RESPONSE_START.unpack_from(response)[2]
    with suppress(OSError):  # then it expires
        connection.sendall(_CLOSE_SESSION)
        connection.recv(CONF_BYTES_MOST)
    return timeout_ms if timeout_ms > 0 else None


def _connect(client: Any) -> Any:
    connected = client._connection._socket
    peer = connected.getpeername()[:2]
    return connect(client, getattr(connected, "server_hostname", None) or peer[0], peer, client._session_timeout / 1000)


def connect(client: Any, host: str, address: tuple[str, int], timeout_s: float) -> Any:
    """A socket with the client's TLS settings. `client.command` would look for the port in the certificate."""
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
