"""Kazoo clients that a forked process inherits: their session stays with the parent."""

from __future__ import annotations

import logging
import os
import socket
import struct
import sys
import threading
from contextlib import suppress
from typing import Any, NoReturn
from weakref import WeakKeyDictionary, WeakSet

from kazoo.client import KazooClient
from kazoo.protocol.connection import _CONNECTION_DROP
from kazoo.protocol.states import KazooState, KeeperState

from znoded.common.forks import ForkError, Origin, after_fork, disown_sockets
from znoded.common.kazoo_types import KazooLike

_used: WeakSet[KazooLike] = WeakSet()
_inherited: WeakSet[KazooLike] = WeakSet()
#: By the thread of a client's connection, for forks that run no hooks.
_origins: WeakKeyDictionary[Any, Origin] = WeakKeyDictionary()
_SILENT = logging.Logger("inherited", logging.CRITICAL)


def note_use(client: KazooLike) -> None:
    """A recipe relies on this client's session, so no forked child may use it or keep it alive."""
    if isinstance(client, KazooClient):
        _used.add(client)
        if (thread := client._connection._connection_routine) is not None:
            _origins.setdefault(thread, Origin())


def is_inherited(client: KazooLike) -> bool:
    """Whether the client was started in a process from which this one was forked."""
    if not isinstance(client, KazooClient):
        return False
    thread = client._connection._connection_routine
    if client in _inherited or (thread in _origins and _origins[thread].is_inherited):
        return True
    # No recipe used it before the fork. A thread has vanished since, but a greenlet runs on.
    if thread is None or client._connection.connection_stopped.is_set():
        return False
    if isinstance(thread, threading.Thread):
        return not thread.is_alive()
    return _creator_of(client._connection._read_sock) not in (0, os.getpid())


def refuse() -> NoReturn:
    """Raises the error for any use of an inherited client."""
    raise ForkError(
        "this KazooClient was started before a fork, and its session belongs to the parent process: "
        'make a new KazooClient after the fork, or give the recipe "HOST:PORT"'
    )


def _creator_of(pair_end: Any) -> int:
    """The id of the process that made a socket pair; 0 where the system does not tell."""
    if option := getattr(socket, "SO_PEERCRED", None):
        with suppress(OSError, struct.error):
            return int(struct.unpack_from("i", pair_end.getsockopt(socket.SOL_SOCKET, option, 12))[0])
    return 0


def _detach_all() -> None:
    for client in list(_used):
        if not client._stopped.is_set():
            _inherited.add(client)
            _detach(client)
    if _inherited:  # under gevent and eventlet, a thread of the parent that ends here would print a KeyError
        threads = set(getattr(threading, "_dangling", ())).difference(threading.enumerate())
        for thread in threads.union(getattr(sys.modules.get("eventlet.green.threading"), "_dangling", ())):
            vars(thread)["_delete"] = lambda: None
        # Both keep the parent's epoll object. The child's events would reach the parent, and hang its client.
        if any(getattr(client.handler, "name", "") == "sequential_gevent_handler" for client in _inherited):
            sys.modules["gevent"].reinit()  # only gevent's patched fork does this by itself
        if hubs := sys.modules.get("eventlet.hubs"):
            _unshare_epoll(hubs.get_hub())


def _unshare_epoll(hub: Any) -> None:
    kind: Any = type(getattr(hub, "poll", None))
    if kind.__name__ != "epoll":
        return
    hub.poll = kind()
    for descriptor in {each for listeners in hub.listeners.values() for each in listeners}:
        with suppress(OSError):  # closed already
            hub.register(descriptor, new=True)


def _detach(client: KazooLike) -> None:
    """Stop the child's copy without a word to the server. Under gevent and eventlet it would go on running."""
    client._state, client.state = KeeperState.CLOSED, KazooState.LOST
    client.state_listeners = set()
    # Both would wait for the parent's connection thread to end.
    client.start_async, client.close = refuse, lambda: None
    client._reset_session()
    client._live, client._stopped = client.handler.event_object(), client.handler.event_object()
    client._stopped.set()
    client._queue.appendleft((_CONNECTION_DROP, None))  # ends a connection that is being opened
    connection = client._connection
    connection.logger = _SILENT
    disown_sockets(each.fileno for each in (connection._socket, connection._read_sock, connection._write_sock) if each)


after_fork(_detach_all)
