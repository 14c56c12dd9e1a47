"""What the libraries need to survive a fork. Threads, sockets, sessions and locks stay with the parent."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress


class ForkError(RuntimeError):
    """An object is used in a forked process, and works only in the process that made it."""


class Origin:
    """The process in which an object was made.

    It compares process ids, because some servers, such as uWSGI, fork without running Python's hooks.
    """

    def __init__(self) -> None:
        self._pid = os.getpid()

    @property
    def is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def check(self, what: str, remedy: str = "make a new one after the fork") -> None:
        """Raises ForkError in any other process."""
        if self.is_inherited:
            raise ForkError(f"{what} belongs to process {self._pid}, from which this one was forked: {remedy}")


def disown_sockets(filenos: Iterable[Callable[[], int]]) -> None:
    """Replace the parent's sockets, each given by its `fileno`, with dead ones.

    The server must see the connection close when the parent closes it. And an event loop that closed the real socket
    here would shut it down for the parent, or remove it from the poller that they share.
    """
    dead, peer = socket.socketpair()
    with dead, peer:
        for fileno in filenos:
            with suppress(OSError):  # closed already
                os.dup2(dead.fileno(), fileno(), inheritable=False)


def after_fork(hook: Callable[[], object]) -> None:
    """Call `hook` in each forked child, for good. It must not block: another thread may have held any lock."""
    if register := getattr(os, "register_at_fork", None):  # Windows does not fork
        register(after_in_child=hook)
