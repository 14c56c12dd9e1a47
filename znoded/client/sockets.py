"""What the connections of every event loop need from the operating system."""

from __future__ import annotations

import select
import socket
import sys
from collections.abc import Callable
from weakref import WeakSet

from znoded.common.forks import Origin, after_fork, disown_sockets

#: A connection on which nothing comes for 10 s is asked whether its other end is there, three times 5 s apart. So who
#: waits for long at a member that vanished without a word asks another one. macOS names the first TCP_KEEPALIVE.
KEEP_ALIVE = {"TCP_KEEPIDLE": 10, "TCP_KEEPALIVE": 10, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}

_descriptors: WeakSet[Descriptor] = WeakSet()


class Descriptor:
    """The socket of a connection. `fileno` gives its number, or -1 once it is closed."""

    def __init__(self, fileno: Callable[[], int]) -> None:
        self.fileno = fileno
        self.origin = Origin()
        _descriptors.add(self)
        connection = socket.socket(fileno=fileno())
        try:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for name, value in KEEP_ALIVE.items():
                if hasattr(socket, name):  # elsewhere it is the system's own time
                    connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        finally:
            connection.detach()

    def is_readable(self) -> bool:
        """Whether bytes or the end are there to be read. The event loop may not have looked yet."""
        if sys.platform == "win32" or not hasattr(select, "poll"):  # nor have all builds for macOS
            return bool(select.select([self.fileno()], [], [], 0)[0])
        poll = select.poll()
        poll.register(self.fileno(), select.POLLIN)
        return bool(poll.poll(0))


def drop_inherited() -> None:
    """Disown the sockets that belong to the parent process."""
    if inherited := [descriptor for descriptor in _descriptors if descriptor.origin.is_inherited]:
        _descriptors.difference_update(inherited)
        disown_sockets(descriptor.fileno for descriptor in inherited)


after_fork(drop_inherited)
