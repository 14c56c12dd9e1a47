"""Reserves free loopback ports, so that no other test process takes them even while nothing listens on them."""

from __future__ import annotations

import itertools
import os
import socket
import sys
from collections.abc import Iterable
from functools import cache

from znoded.common.platforms import IS_POSIX, lock_byte, needs_posix

HOST = "127.0.0.1"
#: The ports to reserve from. They lie below the ephemeral range, so that no outgoing connection takes one first.
PORTS = range(15_000, 25_000)

#: Each process starts at a different port, so that it seldom has to skip other processes' reservations.
_indexes = itertools.count(os.getpid() * 997)
#: The ports that this process has reserved. File locks only exclude other processes.
_reserved: set[int] = set()


@cache
def _lock_file() -> int:
    """Open the shared file in which a lock on byte N reserves port N. It is not in TMPDIR, which varies by test run."""
    if sys.platform == "win32" or not IS_POSIX:
        raise needs_posix("a znoded server")
    return os.open(f"/tmp/znoded-test-ports-{os.getuid()}", os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW, 0o600)


def free_port() -> int:
    """Reserve and return an unused loopback port. It stays reserved until it is released or this process exits."""
    lock_file = _lock_file()
    for index in itertools.islice(_indexes, len(PORTS)):
        port = PORTS[index % len(PORTS)]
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
    """Return the endpoint string that configures a listener on a loopback port."""
    return f"tcp:{port}:interface={HOST}"
