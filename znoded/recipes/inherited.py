"""Kazoo clients that a forked process inherits: their session stays with the parent."""

from __future__ import annotations

import os
import socket
import threading
from contextlib import suppress
from typing import Any
from weakref import WeakSet

from kazoo.client import KazooClient
from kazoo.protocol.connection import _CONNECTION_DROP
from kazoo.protocol.states import KazooState, KeeperState

from znoded.forks import after_fork

_used: WeakSet[Any] = WeakSet()
_inherited: WeakSet[Any] = WeakSet()


def note_use(client: Any) -> None:
    """A recipe relies on this client's session, so no forked child may use it or keep it alive."""
    if isinstance(client, KazooClient):
        _used.add(client)


def is_inherited(client: Any) -> bool:
    """Whether the client was started in a process from which this one was forked."""
    if not isinstance(client, KazooClient):
        return False
    if client in _inherited:
        return True
    thread = client._connection._connection_routine  # of a client that no recipe had used before the fork
    has_vanished = isinstance(thread, threading.Thread) and not thread.is_alive()
    return has_vanished and not client._connection.connection_stopped.is_set()


def _detach_all() -> None:
    for client in list(_used):
        if not client._stopped.is_set():
            _inherited.add(client)
            _detach(client)


def _detach(client: Any) -> None:
    """Stop the child's copy without a word to the server. Under gevent and eventlet it would go on running."""
    client._state, client.state = KeeperState.CLOSED, KazooState.LOST
    client.state_listeners = set()
    client._reset_session()
    client._live, client._stopped = client.handler.event_object(), client.handler.event_object()
    client._stopped.set()
    client._queue.appendleft((_CONNECTION_DROP, None))  # ends a connection that is being opened
    connection = client._connection
    at_end, other_end = socket.socketpair()
    with at_end, other_end:
        for shared in filter(None, (connection._socket, connection._read_sock, connection._write_sock)):
            with suppress(OSError):  # closed already
                os.dup2(at_end.fileno(), shared.fileno(), inheritable=False)


after_fork(_detach_all)
