"""Free loopback ports that no other test process takes, even while nothing listens on them."""

from __future__ import annotations

import itertools
import os
import socket
import sys
from collections.abc import Iterable
from functools import cache

from znoded.common.platforms import IS_POSIX, lock_byte, needs_posix

HOST = "127.0.0.1"
#: Below those that the system gives to connections: one of these would be taken again before a server listens on it.
PORTS = range(15_000, 25_000)

#: Each process begins at another port, so that it seldom has to skip those of others.
_places = itertools.count(os.getpid() * 997)
#: A lock does not exclude the process that holds it.
_reserved: set[int] = set()


@cache
def _lock_file() -> int:
    """Byte N is locked by the process that reserved port N. Not under TMPDIR, which differs between test runs."""
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a znoded server")
    return os.open(f"/tmp/znoded-test-ports-{os.getuid()}", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)


def free_port() -> int:
    """A loopback port that nothing listens on, reserved until it is released or this process ends."""
    lock_file = _lock_file()
    for place in itertools.islice(_places, len(PORTS)):
        port = PORTS[place % len(PORTS)]
        if port in _reserved:
            continue
        with socket.socket() as probe:
            try:
                lock_byte(lock_file, port)
                probe.bind((HOST, port))
            except OSError:
                lock_byte(lock_file, port, release=True)
                continue
        _reserved.add(port)
        return port
    raise RuntimeError(f"all ports from {PORTS[0]} to {PORTS[-1]} are in use or reserved")


def release_ports(ports: Iterable[int]) -> None:
    """End the reservation of ports from `free_port`."""
    for port in ports:
        lock_byte(_lock_file(), port, release=True)
        _reserved.discard(port)


def endpoint(port: int) -> str:
    """A listener on loopback, as the configuration names it."""
    return f"tcp:{port}:interface={HOST}"
