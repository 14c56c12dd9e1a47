"""Helps the client libraries to detect a fork, and keeps the child from using its parent's sockets and sessions."""

from __future__ import annotations

import os
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress


class ForkError(RuntimeError):
    """A forked child used an object that works only in the process that created it."""


class Origin:
    """Records which process created an object, to detect its use after a fork.

    It compares process ids, because some servers, such as uWSGI, fork without running Python's hooks.
    """

    def __init__(self) -> None:
        self._pid = os.getpid()

    @property
    def is_inherited(self) -> bool:
        return os.getpid() != self._pid

    def check(self, what: str, remedy: str = "make a new one after the fork") -> None:
        """Raise ForkError if called in a forked child. `what` names the object in the message."""
        if self.is_inherited:
            raise ForkError(f"{what} belongs to process {self._pid}, from which this one was forked: {remedy}")


def disown_sockets(filenos: Iterable[Callable[[], int]]) -> None:
    """In a forked child, point the descriptors of inherited sockets at a dead socket. Pass their `fileno` methods.

    The server must see the connection close when the parent closes it. And an event loop that closed the real socket in
    the child would shut it down for the parent, or remove it from their shared poller.
    """
    dead, peer = socket.socketpair()
    with dead, peer:
        for fileno in filenos:
            with suppress(OSError):  # closed already
                os.dup2(dead.fileno(), fileno(), inheritable=False)


def after_fork(hook: Callable[[], object]) -> None:
    """Register `hook` to run in every forked child. It must not block: another thread may have held any lock."""
    if register := getattr(os, "register_at_fork", None):  # Windows does not fork
        register(after_in_child=hook)
