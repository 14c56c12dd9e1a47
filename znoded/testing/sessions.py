"""Expiring a client's session through the admin listener."""

from __future__ import annotations

import http.client
import time
from collections.abc import Callable
from contextlib import closing
from typing import TypeGuard

from znoded.common.kazoo_types import KazooLike
from znoded.testing.ports import HOST
from znoded.testing.process import POLL_INTERVAL_S, START_TIMEOUT_S, Process


def expire_session(client: object, leader: Callable[[], Process]) -> None:
    """Expire the session of a KazooClient, HTTP API `Session` or id. `leader()` must return a server with a quorum."""
    session_id = session_id_of(client)
    if not _end_session(session_id, leader):
        raise ValueError(f"there is no session {session_id:#x}: it has ended, or is on another server")
    if _is_kazoo(client):  # Kazoo fails every request until it has a new session
        _next_session_id(client, session_id)


def session_id_of(client: object) -> int:
    """Return the numeric session id of a KazooClient, an HTTP API `Session`, or an id given as an int or in hex."""
    session_id = _next_session_id(client) if _is_kazoo(client) else getattr(client, "id", client)
    if isinstance(session_id, str):
        return int(session_id, 16)
    if isinstance(session_id, int):
        return session_id
    if _is_kazoo(client):
        raise ValueError("the client has no session; call its start() first")
    raise TypeError(f"expected a KazooClient, a znoded.client.Session or a session id, not {type(client).__name__}")


def _is_kazoo(client: object) -> TypeGuard[KazooLike]:
    return hasattr(client, "client_id")


def _next_session_id(client: KazooLike, old_id: int | None = None) -> int | None:
    """Wait for a KazooClient to have a session other than `old_id`. Return its id, or None if the client closes."""
    deadline_s = time.monotonic() + START_TIMEOUT_S
    while client.client_state != "CLOSED":
        session = client.client_id
        if session and session[0] != old_id and client.state == "CONNECTED":
            return int(session[0])
        if time.monotonic() > deadline_s:
            raise RuntimeError(f"the client has not reconnected after {START_TIMEOUT_S:.0f} s")
        time.sleep(POLL_INTERVAL_S)  # Kazoo's own `sleep` may predate a late monkey-patch, and not yield
        client.handler.sleep_func(0)  # lets gevent and eventlet handlers run without a monkey-patch
    return None


def _end_session(session_id: int, leader: Callable[[], Process]) -> bool:
    """Expire a session, retrying through reconnects and elections. Return False if the session did not exist."""
    deadline_s = time.monotonic() + START_TIMEOUT_S
    is_retry = False
    while True:
        status, body = _post(leader(), f"/sessions/expire?id={session_id % 2**64:#x}")
        if status in (http.client.OK, http.client.NOT_FOUND):
            return status == http.client.OK or is_retry
        if status < http.client.INTERNAL_SERVER_ERROR or time.monotonic() > deadline_s:
            raise RuntimeError(f"cannot expire session {session_id:#x}: {body}")
        is_retry = True
        time.sleep(POLL_INTERVAL_S)


def _post(server: Process, path: str) -> tuple[int, str]:
    if not server.running or server.paused:
        raise RuntimeError(f"znoded at {server.address} is stopped or paused, so it cannot expire a session")
    token = (server.data_dir / "operator-token").read_text().strip()
    with closing(http.client.HTTPConnection(HOST, server.admin_port, timeout=START_TIMEOUT_S)) as connection:
        connection.request("POST", path, headers={"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        return response.status, response.read().decode(errors="replace")
