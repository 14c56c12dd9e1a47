"""Free loopback ports that no other test process takes, even while nothing listens on them."""

from __future__ import annotations

import fcntl
import itertools
import os
import socket
from collections.abc import Iterable
from functools import cache

HOST = "127.0.0.1"
#: Below those that Linux gives to connections: one of these would be taken again before a server listens on it.
PORTS = range(15_000, 25_000)

#: Each process begins at another port, so that it seldom has to skip those of others.
_places = itertools.count(os.getpid() * 997)
#: A lock does not exclude the process that holds it.
_reserved: set[int] = set()


@cache
def _lock_file() -> int:
    """Byte N is locked by the process that reserved port N. Not under TMPDIR, which differs between test runs."""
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
                fcntl.lockf(lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
                probe.bind((HOST, port))
            except OSError:
                fcntl.lockf(lock_file, fcntl.LOCK_UN, 1, port)
                continue
        _reserved.add(port)
        return port
    raise RuntimeError(f"all ports from {PORTS[0]} to {PORTS[-1]} are in use or reserved")


def release_ports(ports: Iterable[int]) -> None:
    """End the reservation of ports from `free_port`."""
    for port in ports:
        fcntl.lockf(_lock_file(), fcntl.LOCK_UN, 1, port)
        _reserved.discard(port)


def endpoint(port: int) -> str:
    """A listener on loopback, as the configuration names it."""
    return f"tcp:{port}:interface={HOST}"
