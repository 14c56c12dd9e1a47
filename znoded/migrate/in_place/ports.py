"""Chooses the extra ports that a migration needs, by a fixed scheme so that the other machines can find them."""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection
from typing import NamedTuple

from znoded.migrate.errors import MigrationError

LOOPBACK = "127.0.0.1"
FIRST_PORT = 7800
#: How many sets of ports a server tries.
ATTEMPTS = 4


class Ports(NamedTuple):
    """The ports that a migration opens on a machine. All but `rendezvous` (for discovery) and `peer` use loopback."""

    rendezvous: int
    peer: int
    admin: int
    #: ZooKeeper's client port after the member has taken the real ones.
    private: int


def port_count(server_count: int) -> int:
    """Return the size of the port range, starting at --first-port, that an ensemble may use."""
    return ATTEMPTS * server_count * len(Ports._fields)


def candidates(first_port: int, servers: Collection[int], server: int) -> list[Ports]:
    """Return the sets of ports that `server` may try, in order. They differ by server, so servers can share a host."""
    size = len(Ports._fields)
    starts = range(first_port, first_port + port_count(len(servers)), size)[
        sorted(servers).index(server) :: len(servers)
    ]
    return [Ports(*range(start, start + size)) for start in starts]


def first_free(choices: list[Ports], interface: str, reserved: Collection[int]) -> Ports:
    """Return the first port set with no port in use or `reserved` for ZooKeeper. Raises MigrationError."""
    for ports in choices:
        addresses = zip((interface, interface, LOOPBACK, LOOPBACK), ports, strict=True)
        if all(port not in reserved and _is_free(host, port) for host, port in addresses):
            return ports
    ranges = ", ".join(f"{ports[0]}-{ports[-1]}" for ports in choices)
    raise MigrationError(f"each of the port ranges {ranges} has a port in use; give every machine another --first-port")


def listen_at(interface: str, port: int) -> socket.socket:
    """Open a listening TCP socket. An empty `interface` means all interfaces. Raises OSError."""
    if not interface and socket.has_dualstack_ipv6():
        return socket.create_server(("", port), family=socket.AF_INET6, dualstack_ipv6=True)
    return socket.create_server((interface, port), family=socket.AF_INET6 if ":" in interface else socket.AF_INET)


def _is_free(interface: str, port: int) -> bool:
    try:
        listen_at(interface, port).close()
    except OSError as error:
        if error.errno != errno.EADDRINUSE:
            raise MigrationError(
                f"cannot listen on {interface or '*'}:{port}: {error.strerror}; is this the zoo.cfg of this machine?"
            ) from error
        return False
    return True
