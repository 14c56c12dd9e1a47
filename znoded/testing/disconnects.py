"""The server's end of `disconnect_clients()`: a thread that `znoded serve --test-control` starts."""

from __future__ import annotations

import os
import socket
import threading
from collections.abc import Collection, Iterator
from contextlib import suppress

from znoded.testing.control import commands


def disconnect_on_request() -> None:
    """Drop this process's client connections at each request from the socket on standard input."""
    threading.Thread(target=_take_commands, args=[socket.socket(fileno=os.dup(0))], daemon=True).start()


def _take_commands(control: socket.socket) -> None:
    with suppress(OSError):  # the parent is gone
        for spared_ports in commands(control):
            _drop_connections(spared_ports)


def _drop_connections(spared_ports: Collection[int]) -> None:
    """Shut down this process's accepted connections, except on `spared_ports`, as if the clients had hung up.

    An accepted socket shares its port with a listener. Listeners are found by having no peer, because macOS does not
    support SO_ACCEPTCONN.
    """
    unconnected = set()
    for each in _tcp_sockets():
        with suppress(OSError):
            if not _has_peer(each):
                unconnected.add((each.fileno(), each.getsockname()[1]))
    ports = {port for _, port in unconnected}.difference(spared_ports)
    for each in _tcp_sockets():
        with suppress(OSError):
            port = each.getsockname()[1]
            if port in ports and (each.fileno(), port) not in unconnected and _has_peer(each):
                each.shutdown(socket.SHUT_RDWR)


def _has_peer(tcp: socket.socket) -> bool:
    try:
        return bool(tcp.getpeername())
    except OSError:
        return False


def _tcp_sockets() -> Iterator[socket.socket]:
    """Yield this process's IP sockets. Do not close them: closing even a duplicate descriptor can free a file lock."""
    for name in os.listdir("/dev/fd"):
        try:
            borrowed = socket.socket(fileno=int(name))
        except OSError:
            continue
        try:
            if borrowed.family in (socket.AF_INET, socket.AF_INET6):
                yield borrowed
        finally:
            borrowed.detach()
