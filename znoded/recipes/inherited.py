"""Detects and disables the Kazoo clients that a forked child inherits, since their sessions belong to the parent."""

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

from znoded.common.kazoo_types import KazooLike
from znoded.library_core.forks import ForkError, Origin, after_fork, disown_sockets

_used: WeakSet[KazooLike] = WeakSet()
_inherited: WeakSet[KazooLike] = WeakSet()
#: The process that owns each client's connection thread. This detects forks that run no at-fork hooks.
_origins: WeakKeyDictionary[Any, Origin] = WeakKeyDictionary()
_SILENT = logging.Logger("inherited", logging.CRITICAL)


def note_use(client: KazooLike) -> None:
    """Register a client that a recipe uses, so that a forked child can neither use its session nor keep it alive."""
    if isinstance(client, KazooClient):
        _used.add(client)
        if (thread := client._connection._connection_routine) is not None:
            _origins.setdefault(thread, Origin())


def is_inherited(client: KazooLike) -> bool:
    """Return whether the client was started in an ancestor of this process, before a fork."""
    if not isinstance(client, KazooClient):
        return False
    thread = client._connection._connection_routine
    if client in _inherited or (thread in _origins and _origins[thread].is_inherited):
        return True
    # The client was not registered before any fork. A fork kills a connection thread, but a greenlet survives it.
    if thread is None or client._connection.connection_stopped.is_set():
        return False
    if isinstance(thread, threading.Thread):
        return not thread.is_alive()
    return _creator_of(client._connection._read_sock) not in (0, os.getpid())


def refuse() -> NoReturn:
    """Raise ForkError, for an attempt to use a client that was started before a fork."""
    raise ForkError(
        "this KazooClient was started before a fork, and its session belongs to the parent process: "
        'make a new KazooClient after the fork, or give the recipe "HOST:PORT"'
    )


def _creator_of(pair_end: Any) -> int:
    """Return the pid of the process that created a socket pair, or 0 if the OS does not report it."""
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
        # gevent and eventlet keep the parent's epoll object. The child's events would hang the parent's client.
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
    """Stop a forked child's copy of a client without contacting the server. Its greenlets would otherwise run on."""
    client._state, client.state = KeeperState.CLOSED, KazooState.LOST
    client.state_listeners = set()
    # The original methods would wait for the parent's connection thread to end.
    client.start_async, client.close = refuse, lambda: None
    client._reset_session()
    client._live, client._stopped = client.handler.event_object(), client.handler.event_object()
    client._stopped.set()
    client._queue.appendleft((_CONNECTION_DROP, None))  # ends a connection that is being opened
    connection = client._connection
    connection.logger = _SILENT
    disown_sockets(each.fileno for each in (connection._socket, connection._read_sock, connection._write_sock) if each)


after_fork(_detach_all)
