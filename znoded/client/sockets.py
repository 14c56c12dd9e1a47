"""Socket handling shared by all event loops: TCP keepalive, polling, and cleanup after a fork."""

from __future__ import annotations

import select
import socket
import sys
from collections.abc import Callable
from weakref import WeakSet

from znoded.library_core.forks import Origin, after_fork, disown_sockets

#: TCP keepalive options: after 10 s of silence, send three probes 5 s apart. So a long wait fails over if its member
#: vanishes without closing the connection. macOS calls the first option TCP_KEEPALIVE.
KEEP_ALIVE = {"TCP_KEEPIDLE": 10, "TCP_KEEPALIVE": 10, "TCP_KEEPINTVL": 5, "TCP_KEEPCNT": 3}

_descriptors: WeakSet[Descriptor] = WeakSet()


class Descriptor:
    """Enables TCP keepalive on a socket, and tracks it for cleanup after a fork. `fileno` returns -1 once closed."""

    def __init__(self, fileno: Callable[[], int]) -> None:
        self.fileno = fileno
        self.origin = Origin()
        _descriptors.add(self)
        connection = socket.socket(fileno=fileno())
        try:
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            for name, value in KEEP_ALIVE.items():
                if hasattr(socket, name):  # otherwise the system default applies
                    connection.setsockopt(socket.IPPROTO_TCP, getattr(socket, name), value)
        finally:
            connection.detach()

    def is_readable(self) -> bool:
        """Return whether the socket has data or EOF pending, even if the event loop has not noticed yet."""
        if sys.platform == "win32" or not hasattr(select, "poll"):  # some macOS builds lack poll too
            return bool(select.select([self.fileno()], [], [], 0)[0])
        poll = select.poll()
        poll.register(self.fileno(), select.POLLIN)
        return bool(poll.poll(0))


def drop_inherited() -> None:
    """In a forked child, drop the sockets inherited from the parent, without disturbing the parent's connections."""
    if inherited := [descriptor for descriptor in _descriptors if descriptor.origin.is_inherited]:
        _descriptors.difference_update(inherited)
        disown_sockets(descriptor.fileno for descriptor in inherited)


after_fork(drop_inherited)
